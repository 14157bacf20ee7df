package fs

import (
	"fmt"
	"testing"
	"time"

	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// measureUndo returns the cost of a plan, which must have so many items.
func (r *searchRig) measureUndo(since, path string, items int) [2]searchCost {
	r.t.Helper()
	must(r.t, r.v.Sync(bg))
	v := openVolume(r.t, r.counted)
	defer func() { must(r.t, v.Close(bg)) }()
	r.requests.Store(0)
	r.bytes.Store(0)
	plan, err := v.PlanUndo(bg, undoplan.Request{Machine: "creator", Since: since, Path: undoplan.Path(path),
		Now: time.Now()})
	if must(r.t, err); len(plan.Items) != items {
		r.t.Errorf("the plan for %q has %d items, want %d", path, len(plan.Items), items)
	}
	cost := searchCost{r.requests.Load(), r.bytes.Load()}
	r.t.Logf("%q since %s: %+v", path, since, cost)
	return [2]searchCost{cost}
}

// damageFiles changes and renames the first files of a directory, as ransomware does.
func (r *searchRig) damageFiles(dir lcfs.Ino, count int) {
	for i := range count {
		r.changeFile(dir, fmt.Sprint(i))
	}
	r.renameFiles(dir, 0, count)
}

// TestUndoCosts counts the requests and the bytes of plans. The masters' system calls are no
// measure: the masters still write the damage to their state file while a plan runs.
func TestUndoCosts(t *testing.T) { memnet.Run(t, testUndoCosts) }

func testUndoCosts(t *testing.T) {
	const files, snapshots = 1000, 20
	r := newSearchRig(t)
	defer func() { must(t, r.v.Close(bg)) }()
	mine := r.makeDir(lcfs.RootIno, "mine", 100)
	flat := r.makeDir(lcfs.RootIno, "flat", files)

	takeSnapshot(t, r.v, "base")
	takeSnapshot(t, r.v, "source")
	r.damageFiles(mine, 100)
	quiet, single := r.measureUndo("base", "mine", 200), r.measureUndo("base", "mine/7.locked", 2)
	r.damageFiles(flat, files)
	r.wantAtMost("a folder beside other damage", r.measureUndo("base", "mine", 200), quiet, 1.2)
	r.wantAtMost("a file beside other damage", r.measureUndo("base", "mine/7.locked", 2), single, 1.2)

	for i := range snapshots {
		takeSnapshot(t, r.v, fmt.Sprint("s", i))
		r.changeFile(flat, fmt.Sprint(i, ".locked"))
	}
	one, all := r.measureUndo(fmt.Sprint("s", snapshots-1), "flat", 1), r.measureUndo("s0", "flat", snapshots)
	if all[0].bytes > 2*one[0].bytes {
		t.Errorf("a source in each of %d snapshots costs %+v, and one source %+v", snapshots, all[0], one[0])
	}
}
