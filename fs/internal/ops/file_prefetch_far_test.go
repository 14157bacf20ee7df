package ops_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const fileTrip = 20 * time.Millisecond

// farFiles is a cold mount of directories with small files. Each request takes fileTrip.
type farFiles struct {
	*mount
	t       *testing.T
	w       *world
	size    int
	files   []lcfs.Ino   // in the order of their creation
	recalls atomic.Int32 // requests that could recall the lease on a file that no program reads
}

func withFarFiles(t *testing.T, dirs, each, size int, test func(*testing.T, *farFiles)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		var isFar atomic.Bool // the writer may still use the cluster after its flush
		w.cluster.Fail = func(chunktest.Op, lcfs.ChunkID) error {
			if isFar.Load() {
				time.Sleep(fileTrip)
			}
			return nil
		}
		f := &farFiles{mount: w.mount(t, false), t: t, w: w, size: size}
		f.grantVolumeLease()
		for d := range dirs {
			dir := f.create(t, lcfs.RootIno, fmt.Sprint(d), meta.TypeDir|0o755)
			for i := range each {
				ino := f.create(t, dir, fmt.Sprint(i), meta.TypeFile|0o644)
				h, err := f.Open(bg, ino, false)
				must(t, err)
				must(t, f.Write(bg, h, 0, f.content(ino)))
				f.Release(ino)
				f.files = append(f.files, ino)
			}
		}
		must(t, f.data.Flush(bg))
		f.recallVolumeLease(t)
		w.cluster.CloseAll()
		synctest.Wait()
		answer := w.Answer
		w.Answer = func(g *wire.Get, rows *wire.Rows) {
			if len(g.Inodes) > 1 && !g.IfFree {
				f.recalls.Add(1)
			}
			answer(g, rows)
			time.Sleep(fileTrip)
		}
		isFar.Store(true)
		w.line, w.memory = client.Line{RoundTrip: fileTrip, Rate: 2 << 20}, 16<<20
		f.mount = w.mount(t, false, func(c *metadata.Config) { c.RoundTrip = func() time.Duration { return fileTrip } })
		f.grantVolumeLease()
		test(t, f)
		if n := f.recalls.Load(); n > 0 {
			t.Errorf("%d prefetches could have recalled a lease", n)
		}
	})
}

func (f *farFiles) content(ino lcfs.Ino) []byte {
	return bytes.Repeat([]byte{byte(ino), byte(ino >> 8)}, f.size/2)
}

// list returns the files of a tree in the order in which grep -r meets them.
func (f *farFiles) list(dir lcfs.Ino) (files []lcfs.Ino) {
	entries, _, err := f.List(bg, dir)
	must(f.t, err)
	for _, e := range entries {
		if e.Type == meta.TypeDir>>12 {
			files = append(files, f.list(e.Ino)...)
		} else {
			files = append(files, e.Ino)
		}
	}
	return files
}

// read reads files within so many round trips, and fetches the bytes of at most so many files. It
// returns the number of requests to the chunkservers.
func (f *farFiles) read(files []lcfs.Ino, rounds, fetched int) int {
	f.t.Helper()
	began, before, got := time.Now(), f.w.cluster.Count(), make([]byte, f.size)
	for _, ino := range files {
		h, err := f.Open(bg, ino, false)
		must(f.t, err)
		_, err = f.Read(bg, h, 0, got)
		if must(f.t, err); !bytes.Equal(got, f.content(ino)) {
			f.t.Fatalf("inode %d has wrong bytes", ino)
		}
		f.Release(ino)
		synctest.Wait()
	}
	took := int(time.Since(began) / fileTrip)
	time.Sleep(time.Second) // the prefetch ends
	after := f.w.cluster.Count()
	came := (after.ReadBytes - before.ReadBytes) / (f.size + lcfs.BlockOverhead)
	f.t.Logf("%d round trips, %d requests, the bytes of %d files", took, after.Reads-before.Reads, came)
	if took > rounds || came > fetched {
		f.t.Errorf("want at most %d round trips and %d files", rounds, fetched)
	}
	return after.Reads - before.Reads
}

func shuffleInos(files []lcfs.Ino) []lcfs.Ino {
	files = slices.Clone(files)
	slices.Sort(files)
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
	return files
}

func TestPrefetchFilesOfWalk(t *testing.T) {
	withFarFiles(t, 60, 8, 1000, func(t *testing.T, f *farFiles) {
		files := f.list(lcfs.RootIno)
		for range 2 { // the second time, the kernel has dropped its pages
			if n := f.read(files, 50, len(files)+16); n > len(files)/3 {
				t.Errorf("%d requests: the files of a directory do not lie side by side", n)
			}
		}
	})
}

func TestPrefetchFilesNotForFewReads(t *testing.T) {
	withFarFiles(t, 20, 20, 1000, func(_ *testing.T, f *farFiles) {
		f.list(lcfs.RootIno)
		var one []lcfs.Ino // of each directory, as git reads .gitignore
		for dir := range slices.Chunk(f.files, 20) {
			one = append(one, dir[0])
		}
		f.read(one, len(one)+8, len(one)) // only the extents come ahead
	})
}

func TestPrefetchFilesInRandomOrder(t *testing.T) {
	withFarFiles(t, 3, 100, 1000, func(_ *testing.T, f *farFiles) {
		f.read(shuffleInos(f.list(lcfs.RootIno)), 40, 300)
	})
}

func TestPrefetchFilesInCreationOrder(t *testing.T) {
	withFarFiles(t, 300, 1, 1000, func(_ *testing.T, f *farFiles) { f.read(f.files, 90, 300) })
}

// The directory is four times as large as the cache, which holds 256 of its files.
func TestPrefetchFilesBeyondCache(t *testing.T) {
	withFarFiles(t, 1, 1000, 16000, func(_ *testing.T, f *farFiles) {
		f.read(shuffleInos(f.list(lcfs.RootIno))[:200], 210, 200+220)
	})
	withFarFiles(t, 1, 1000, 16000, func(_ *testing.T, f *farFiles) {
		f.read(f.list(lcfs.RootIno), 150, 1020)
	})
}

func TestPrefetchFilesWithWrongExtents(t *testing.T) {
	withFarFiles(t, 1, 20, 1000, func(_ *testing.T, f *farFiles) {
		files, answer := f.list(lcfs.RootIno), f.w.Answer
		f.w.Answer = func(g *wire.Get, rows *wire.Rows) {
			answer(g, rows)
			rows.Extents = slices.DeleteFunc(rows.Extents, func(r *wire.FileRow) bool {
				return !slices.Contains(g.Inodes, r.Ino)
			})
		}
		f.read(files, 2*len(files)+1, len(files))
	})
}
