package ops_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// fewNames makes directories of more than 64 names vast, with pages of 4.
func fewNames(c *metadata.Config) { c.MaxNames = 128 }

// createFilledDir makes a directory with files that stay.
func (w *world) createFilledDir(t testing.TB, count int) lcfs.Ino {
	m := w.mount(t, false)
	m.grantVolumeLease()
	dir := m.create(t, root, fmt.Sprint(count), meta.TypeDir|0o755)
	for i := range count {
		m.create(t, dir, fmt.Sprint("stays-", i), meta.TypeFile|0o644)
	}
	must(t, m.names.Flush(bg))
	m.recallVolumeLease(t)
	return dir
}

// walkDir reads a directory from a position on and calls between after each page. It returns how
// often each name came.
func (m *mount) walkDir(t testing.TB, dir lcfs.Ino, from uint64, between func([]metadata.Entry)) map[string]int {
	t.Helper()
	came := map[string]int{}
	for w := (metadata.DirCursor{From: from}); !w.End; between(w.Page) {
		must(t, m.Next(bg, dir, &w))
		for _, e := range w.Page {
			came[e.Name]++
		}
	}
	return came
}

// TestVastDirectory lists a directory in pages while names come and go, here and in another mount:
// those that are there all the time come once, from the beginning on and from any other position.
func TestVastDirectory(t *testing.T) { harness.RunInVirtualTime(t, testVastDirectory) }

func testVastDirectory(t *testing.T) {
	const count = 500
	for _, alone := range []bool{true, false} {
		w := newWorld(t)
		dir := w.createFilledDir(t, count)
		m := w.mount(t, false, fewNames)
		other := m
		if alone {
			m.grantVolumeLease()
		} else {
			other = w.mount(t, false, fewNames)
		}
		var order []metadata.Entry
		made := 0
		came := m.walkDir(t, dir, 0, func(page []metadata.Entry) {
			if len(page) > 4 {
				t.Fatalf("a page of %d names", len(page))
			}
			order = append(order, page...)
			other.create(t, dir, fmt.Sprint("comes-", made), meta.TypeFile|0o644)
			if made++; made%3 == 0 {
				must(t, other.Unlink(bg, dir, fmt.Sprint("comes-", made-2)))
			}
		})
		for i := range count {
			if n := came[fmt.Sprint("stays-", i)]; n != 1 {
				t.Fatalf("alone %v: a name came %d times", alone, n)
			}
		}
		at := rand.IntN(len(order))
		came = m.walkDir(t, dir, order[at].Cookie, func([]metadata.Entry) {})
		for i, e := range order {
			if strings.HasPrefix(e.Name, "stays-") && (came[e.Name] == 1) != (i > at) {
				t.Fatalf("alone %v: name %d came %d times from position %d on", alone, i, came[e.Name], at)
			}
		}
		end := metadata.DirCursor{From: math.MaxInt64}
		if must(t, m.Next(bg, dir, &end)); !end.End || len(end.Page) > 0 {
			t.Fatalf("behind the last position are %d names, and the end: %v", len(end.Page), end.End)
		}
	}
}

// TestVastRemoved removes all names of a vast directory as rm does, and looks after each whether it
// is gone: what masters do not know yet has to be remembered.
func TestVastRemoved(t *testing.T) { harness.RunInVirtualTime(t, testVastRemoved) }

func testVastRemoved(t *testing.T) {
	w := newWorld(t)
	dir := w.createFilledDir(t, 500)
	m := w.mount(t, false, fewNames)
	m.grantVolumeLease()
	m.walkDir(t, dir, 0, func(page []metadata.Entry) {
		wantKind(t, "remove the directory", m.Rmdir(bg, root, "500"), lcfs.NotEmpty)
		for _, e := range page {
			must(t, m.Unlink(bg, dir, e.Name))
		}
		for _, e := range page {
			_, err := m.Lookup(bg, dir, e.Name)
			wantKind(t, "look up what was removed", err, lcfs.NotFound)
		}
	})
	must(t, m.Rmdir(bg, root, "500"))
}

// TestVastRemovedInOrder removes names as rm does: it reads many, and removes them in the order of
// their inodes. The masters are asked for many at a time, however many have been removed before.
func TestVastRemovedInOrder(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) { visitVastInOrder(t, true) })
}

// TestVastSummedInOrder does the same for du, which leaves the names in the cache.
func TestVastSummedInOrder(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) { visitVastInOrder(t, false) })
}

func visitVastInOrder(t *testing.T, remove bool) {
	if testing.Short() {
		t.Skip("slow")
	}
	const count, most = 20_000, 4000
	w := newWorld(t)
	dir := w.createFilledDir(t, count)
	m := w.mount(t, false, func(c *metadata.Config) { c.MaxNames, c.MaxNodes = most, 2*most })
	m.grantVolumeLease()
	var asked atomic.Int64 // also beside the program
	w.Answer = func(*wire.Get, *wire.Rows) { asked.Add(1) }
	var read []metadata.Entry
	m.walkDir(t, dir, 0, func(page []metadata.Entry) {
		read = append(read, page...)
		if len(read) < most*3/4 && len(page) > 0 {
			return
		}
		slices.SortFunc(read, func(a, b metadata.Entry) int { return cmp.Compare(a.Ino, b.Ino) })
		for _, e := range read {
			_, err := m.Lookup(bg, dir, e.Name)
			must(t, err)
			if remove {
				must(t, m.Unlink(bg, dir, e.Name))
			}
		}
		read = nil
	})
	if n := asked.Load(); n > count/20 {
		t.Errorf("the masters were asked %d times while %d names were visited", n, count)
	}
}

// TestVastInOrder has a program read many names of a vast directory and look at some, in the order
// of their inodes. These come with few questions, and few others with them.
func TestVastInOrder(t *testing.T) { harness.RunInVirtualTime(t, testVastInOrder) }

func testVastInOrder(t *testing.T) {
	const count, most, wanted = 10_000, 4000, 500
	w := newWorld(t)
	dir := w.createFilledDir(t, count)
	m := w.mount(t, false, func(c *metadata.Config) { c.MaxNames = most })
	m.grantVolumeLease()
	var read []metadata.Entry
	for at := (metadata.DirCursor{}); len(read) < most*3/4; read = append(read, at.Page...) {
		must(t, m.Next(bg, dir, &at))
	}
	slices.SortFunc(read, func(a, b metadata.Entry) int { return cmp.Compare(a.Ino, b.Ino) })
	var asked, came atomic.Int64
	w.Answer = func(_ *wire.Get, rows *wire.Rows) {
		asked.Add(1)
		came.Add(int64(len(rows.Inodes)))
	}
	for _, e := range read[len(read)-wanted:] {
		_, err := m.Lookup(bg, dir, e.Name)
		must(t, err)
	}
	if asked.Load() > wanted/20 || came.Load() > 2*wanted {
		t.Errorf("%d questions brought %d inodes, of which %d were wanted", asked.Load(), came.Load(), wanted)
	}
}

// TestVastLie has the masters leave out a name of a vast directory.
func TestVastLie(t *testing.T) { harness.RunInVirtualTime(t, testVastLie) }

func testVastLie(t *testing.T) {
	w := newWorld(t)
	dir := w.createFilledDir(t, 500)
	m := w.mount(t, false, fewNames)
	m.walkDir(t, dir, 0, func([]metadata.Entry) {})
	asked := 0
	w.Answer = func(g *wire.Get, rows *wire.Rows) {
		if asked++; asked == 50 {
			rows.Dentries = rows.Dentries[1:]
		}
	}
	_, _, err := m.List(bg, dir)
	wantKind(t, "list a directory of which a name is missing", err, lcfs.Corrupt)
}

// TestVastMade makes many files in one directory: the masters are asked for few of the names.
func TestVastMade(t *testing.T) { harness.RunInVirtualTime(t, testVastMade) }

func testVastMade(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false, fewNames)
	m.grantVolumeLease()
	dir := m.create(t, root, "d", meta.TypeDir|0o755)
	asked := 0
	w.Answer = func(*wire.Get, *wire.Rows) { asked++ }
	for i := range 2000 {
		m.create(t, dir, fmt.Sprint(i), meta.TypeFile|0o644)
	}
	if asked > 20 {
		t.Errorf("the masters were asked %d times whether a name is free", asked)
	}
	wantKind(t, "make what is there", tryCreate(m, dir, "7"), lcfs.Exist)
}

func tryCreate(m *mount, dir lcfs.Ino, name string) error {
	_, err := m.Create(bg, dir, name, meta.TypeFile|0o644, 0, ops.Caller{})
	return err
}

// TestVastListingCounted lists directories, one with ten times the names of the
// other. For each name that takes as many bytes of memory.
func TestVastListingCounted(t *testing.T) { harness.RunInVirtualTime(t, testVastListingCounted) }

func testVastListingCounted(t *testing.T) {
	w := newWorld(t)
	var cost [2]uint64
	for i, count := range []int{500, 5000} {
		dir := w.createFilledDir(t, count)
		m := w.mount(t, false, fewNames)
		m.grantVolumeLease()
		m.walkDir(t, dir, 0, func([]metadata.Entry) {})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for w := (metadata.DirCursor{}); !w.End; {
			must(t, m.Next(bg, dir, &w))
		}
		runtime.ReadMemStats(&after)
		cost[i] = (after.TotalAlloc - before.TotalAlloc) / uint64(count)
	}
	if t.Log(cost); cost[1]*5 > cost[0]*6 {
		t.Errorf("%d bytes for each of 500 names, %d for each of 5,000", cost[0], cost[1])
	}
}

// TestVastMemory lists directories, one with ten times the names of the other: the mount keeps as
// much of either in memory.
func TestVastMemory(t *testing.T) { harness.RunInVirtualTime(t, testVastMemory) }

func testVastMemory(t *testing.T) {
	w := newWorld(t)
	var kept [2]int64
	for i, count := range []int{1000, 10000} {
		dir := w.createFilledDir(t, count)
		m := w.mount(t, false, fewNames, func(c *metadata.Config) { c.MaxNodes = 200 })
		m.grantVolumeLease()
		before, pages := heapBytes(), 0
		for w := (metadata.DirCursor{}); !w.End; pages++ {
			must(t, m.Next(bg, dir, &w))
			if pages%(count/16) == 0 {
				kept[i] = max(kept[i], heapBytes()-before)
			}
		}
		runtime.KeepAlive(m)
	}
	if t.Log(kept); kept[1] > kept[0]+kept[0]/5+1<<17 {
		t.Errorf("%d bytes for 1,000 names, %d for 10,000", kept[0], kept[1])
	}
}

func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// BenchmarkGrowthListing lists a directory in pages. A unit is a name.
func BenchmarkGrowthListing(b *testing.B) {
	for _, count := range []int{1000, 10000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			w := newWorld(b)
			dir := w.createFilledDir(b, count)
			m := w.mount(b, false, func(c *metadata.Config) { c.MaxNames = 1000 })
			m.grantVolumeLease()
			for b.Loop() {
				for w := (metadata.DirCursor{}); !w.End; {
					must(b, m.Next(bg, dir, &w))
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*count), "ns/unit")
		})
	}
}
