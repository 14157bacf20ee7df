package fs

import (
	"context"
	"fmt"
	"reflect"
	"testing"

	"lcfs/fs/internal/changelog"
	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
)

// measureLog returns the cost of a log, which must have so many entries.
func (r *searchRig) measureLog(since, path string, entries int) searchCost {
	r.t.Helper()
	v := openVolume(r.t, r.counted)
	defer func() { must(r.t, v.Close(bg)) }()
	r.requests.Store(0)
	r.bytes.Store(0)
	log, err := v.Log(bg, LogQuery{Path: []byte(path), Since: since})
	if must(r.t, err); len(log.Entries) != entries {
		r.t.Errorf("the log of %q since %s has %d entries, want %d", path, since, len(log.Entries), entries)
	}
	return searchCost{r.requests.Load(), r.bytes.Load()}
}

// TestSpanCosts counts the requests and the bytes that each further snapshot adds to a log, and the
// requests that it adds to a plan.
func TestSpanCosts(t *testing.T) { memnet.Run(t, testSpanCosts) }

func testSpanCosts(t *testing.T) {
	const spans = 10 // that are measured; two further ones bear the fixed costs
	r := newSearchRig(t)
	defer func() { must(t, r.v.Close(bg)) }()
	work := r.makeDir(lcfs.RootIno, "work", 200)
	r.makeDir(lcfs.RootIno, "idle", 2)
	for n := -1; n < spans+2; n++ {
		for i := range 10 {
			_, err := r.v.ops.Create(bg, work, fmt.Sprint("new", n, "-", i), meta.TypeFile|0o644, 0, Caller{})
			if must(t, err); n >= 0 {
				r.changeFile(work, fmt.Sprint(i*(spans+2)+n))
				must(t, r.v.ops.Unlink(bg, work, fmt.Sprint("new", n-1, "-", i)))
			}
		}
		if n <= spans {
			takeSnapshot(t, r.v, fmt.Sprint("s", n+1))
		}
	}
	must(t, r.v.Sync(bg))
	late := fmt.Sprint("s", spans)
	for _, c := range []struct {
		path    string
		entries int // of a span
		most    searchCost
	}{{"work", 30, searchCost{8, 20_000}}, {"work/199", 0, searchCost{3, 10_000}}, {"idle", 0, searchCost{4, 3000}}} {
		few, all := r.measureLog(late, c.path, 2*c.entries), r.measureLog("s0", c.path, (spans+2)*c.entries)
		each := searchCost{(all.requests - few.requests) / spans, (all.bytes - few.bytes) / spans}
		if each.requests > c.most.requests || each.bytes > c.most.bytes {
			t.Errorf("a span of %q costs %+v, want at most %+v", c.path, each, c.most)
		}
	}
	few, all := r.measureUndo(late, "work", 40), r.measureUndo("s0", "work", 140)
	if each := (all[0].requests - few[0].requests) / spans; each > 8 {
		t.Errorf("a span costs a plan %d requests", each)
	}
}

// TestBorrowedNamesChangeNoLog compares logs with those of a reader that lists each directory.
func TestBorrowedNamesChangeNoLog(t *testing.T) { memnet.Run(t, testBorrowedNamesChangeNoLog) }

func testBorrowedNamesChangeNoLog(t *testing.T) {
	t.Log("seed", *seed)
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	r := &searchRig{t: t, v: v}
	_, err := v.CreateProject(bg, lcfs.RootIno, "project", 0o755, Caller{}, ProjectChange{})
	must(t, err)
	project, err := v.ops.Lookup(bg, lcfs.RootIno, "project")
	must(t, err)
	r.makeDir(project.Ino, "dir", 2)
	w := opstest.New(*seed, 0, []lcfs.Ino{r.makeDir(lcfs.RootIno, "work", 0)}, v.ops)
	for i := range 7 {
		must(t, v.SetProject(bg, project.Project(), ProjectChange{Snapshots: new(i != 2)}))
		takeSnapshot(t, v, fmt.Sprint("s", i))
		for range 40 {
			must(t, w.Step())
		}
	}
	must(t, v.Close(bg))
	for _, path := range []string{"", "work", "project", "project/dir/1"} {
		if got, want := readLog(t, cfg, path, true), readLog(t, cfg, path, false); !reflect.DeepEqual(got, want) {
			t.Errorf("the log of %q is\n%+v, want\n%+v", path, got, want)
		}
	}
}

// readLog reads a log with empty caches.
func readLog(t *testing.T, cfg Config, path string, borrows bool) Log {
	v := openVolume(t, cfg)
	defer func() { must(t, v.Close(bg)) }()
	all, err := v.Snapshots(bg)
	must(t, err)
	open := func(ctx context.Context, names [2]string) ([2]changelog.Moment, diff.SameBytes, error) {
		ends, same, err := v.openMoments(ctx, names)
		if !borrows {
			ends[0] = struct{ changelog.Moment }{ends[0]} // no longer a *Snapshot
		}
		return ends, same, err
	}
	log, err := changelog.Read(bg, changelog.Volume{Top: v.top, Snapshots: all, Edits: v.newEditReader(),
		Open: open, PlanSearch: v.planSearch}, LogQuery{Path: []byte(path)})
	must(t, err)
	return log
}
