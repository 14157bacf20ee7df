package fs

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// searchRig has a volume that changes files, and measures what a fresh mount of it fetches.
type searchRig struct {
	t               *testing.T
	v               *Volume
	counted         Config
	requests, bytes atomic.Int64
}

type searchCost struct{ requests, bytes int64 }

func newSearchRig(t *testing.T) *searchRig {
	dir := t.TempDir()
	cfg := clusterIn(t, dir)
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	r := &searchRig{t: t, v: openVolume(t, cfg)}
	r.counted = startHostileProxy(t, cfg, dir, func(up *wire.Up) {
		if up.GetKeepAlive() == nil {
			r.requests.Add(1)
		}
	}, func(d *wire.Down) { r.bytes.Add(int64(proto.Size(d))) })
	return r
}

// makeDir creates a directory with the files 0, 1, ….
func (r *searchRig) makeDir(parent lcfs.Ino, name string, files int) lcfs.Ino {
	dir, err := r.v.ops.Create(bg, parent, name, meta.TypeDir|0o755, 0, Caller{})
	must(r.t, err)
	for i := range files {
		_, err := r.v.ops.Create(bg, dir.Ino, fmt.Sprint(i), meta.TypeFile|0o644, 0, Caller{})
		must(r.t, err)
	}
	return dir.Ino
}

func (r *searchRig) changeFile(dir lcfs.Ino, name string) {
	a, err := r.v.ops.Lookup(bg, dir, name)
	must(r.t, err)
	_, err = r.v.ops.SetAttr(bg, a.Ino, ops.Change{Mtime: new(a.Mtime + 1)})
	must(r.t, err)
}

func (r *searchRig) renameFiles(dir lcfs.Ino, from, to int) {
	for i := from; i < to; i++ {
		must(r.t, r.v.ops.Rename(bg, dir, fmt.Sprint(i), dir, fmt.Sprint(i, ".locked"), 0))
	}
}

// measure returns the costs of a diff and of a log, each of which must have so many entries.
func (r *searchRig) measure(since, path string, entries int) (costs [2]searchCost) {
	r.t.Helper()
	must(r.t, r.v.Sync(bg))
	for i := range costs {
		v := openVolume(r.t, r.counted)
		r.requests.Store(0)
		r.bytes.Store(0)
		var list []Difference
		var log Log
		var err error
		if i == 0 {
			list, err = v.Diff(bg, since, "", path)
		} else {
			log, err = v.Log(bg, LogQuery{Path: []byte(path), Since: since})
		}
		if got := len(list) + len(log.Entries); err != nil || got != entries {
			r.t.Errorf("command %d has %d entries for %q, want %d: %v", i, got, path, entries, err)
		}
		costs[i] = searchCost{r.requests.Load(), r.bytes.Load()}
		must(r.t, v.Close(bg))
	}
	r.t.Logf("%q since %s: %+v", path, since, costs)
	return costs
}

func (r *searchRig) wantAtMost(what string, got, base [2]searchCost, times float64) {
	r.t.Helper()
	for i := range got {
		if float64(got[i].requests) > times*float64(base[i].requests) ||
			float64(got[i].bytes) > times*float64(base[i].bytes) {
			r.t.Errorf("%s: command %d costs %+v, which is more than %v times %+v", what, i, got[i], times, base[i])
		}
	}
}

// TestSearchCosts counts the requests and the bytes of a diff and of a log.
func TestSearchCosts(t *testing.T) { memnet.Run(t, testSearchCosts) }

func testSearchCosts(t *testing.T) {
	r := newSearchRig(t)
	defer func() { must(t, r.v.Close(bg)) }()
	mine, archive := r.makeDir(lcfs.RootIno, "mine", 110), r.makeDir(lcfs.RootIno, "archive", 0)
	flat, home := r.makeDir(lcfs.RootIno, "flat", 5000), r.makeDir(lcfs.RootIno, "home", 2)
	for i := range 100 {
		r.makeDir(archive, fmt.Sprint(i), 1)
	}
	must(t, r.v.ops.Rename(bg, home, "0", mine, "moved", 0))
	linked, err := r.v.ops.Lookup(bg, home, "1")
	must(t, err)
	_, err = r.v.ops.Link(bg, linked.Ino, mine, "linked")
	must(t, err)
	changeOne := func(dir lcfs.Ino, name string, entries int) [2]searchCost {
		takeSnapshot(t, r.v, "before-"+name)
		r.changeFile(dir, name)
		return r.measure("before-"+name, "", entries)
	}

	plain := changeOne(mine, "0", 1)
	r.wantAtMost("a file that was moved", changeOne(mine, "moved", 1), plain, 2)
	r.wantAtMost("a hard link", changeOne(mine, "linked", 2), plain, 2)
	r.wantDirs(linked.Ino, mine, home)
	for i, cost := range changeOne(flat, "1", 1) {
		if perName := cost.bytes / 5000; perName > 450 { // two names take 200 bytes, two inodes 500
			t.Errorf("command %d fetches %d bytes for each name of a large directory", i, perName)
		}
	}

	takeSnapshot(t, r.v, "base")
	r.renameFiles(mine, 0, 100)
	must(t, r.v.ops.Rename(bg, mine, "100", archive, "left", 0))
	must(t, r.v.ops.Unlink(bg, mine, "101"))
	quiet := r.measure("base", "mine", 102)
	r.counted.MemoryLimit = 16 << 20 // a snapshot caches less than a thousand inodes
	r.renameFiles(flat, 0, 300)
	few := r.measure("base", "flat", 300)
	r.renameFiles(flat, 300, 3000)
	r.wantAtMost("ten times the changes", r.measure("base", "flat", 3000), few, 2) // both list 5,000 names
	r.counted.MemoryLimit = 0
	r.wantAtMost("changes elsewhere", r.measure("base", "mine", 102), quiet, 1.5)
}

func (r *searchRig) wantDirs(ino lcfs.Ino, want ...lcfs.Ino) {
	r.t.Helper()
	v := openVolume(r.t, r.counted)
	defer func() { must(r.t, v.Close(bg)) }()
	all, err := v.Snapshots(bg)
	must(r.t, err)
	for _, snapshot := range []uint64{all[0].Number, 0} {
		dirs, err := v.findDirs(bg, snapshot, []lcfs.Ino{ino})
		if slices.Sort(dirs[ino]); err != nil || !slices.Equal(dirs[ino], slices.Sorted(slices.Values(want))) {
			r.t.Errorf("snapshot %d has the names in %v, want %v: %v", snapshot, dirs, want, err)
		}
	}
}
