package fs

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/internal/undoplan"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestUndoKeepsLaterChanges has one machine damage files. Another machine then changes some of them
// again, which the plan must leave alone.
func TestUndoKeepsLaterChanges(t *testing.T) { memnet.Run(t, testUndoKeepsLaterChanges) }

func testUndoKeepsLaterChanges(t *testing.T) {
	enrol := startCluster(t, t.TempDir())
	cfg := enrol()
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	v := openVolume(t, cfg)
	laptop := openVolume(t, addMember(t, v, enrol(), "laptop"))
	files := map[string]lcfs.Ino{}
	for _, name := range []string{"cut", "cut again", "deleted", "deleted again", "made again"} {
		files[name] = storeFile(t, v, name, "good")
	}
	truncate := func(by *Volume, name string, size int64) {
		_, err := by.ops.SetAttr(bg, files[name], ops.Change{Size: &size})
		must(t, err)
	}
	takeSnapshot(t, v, "s")
	truncate(laptop, "cut", 2)
	truncate(laptop, "cut again", 2)
	must(t, laptop.ops.Unlink(bg, lcfs.RootIno, "deleted"))
	must(t, laptop.ops.Unlink(bg, lcfs.RootIno, "made again"))
	must(t, laptop.ops.Unlink(bg, lcfs.RootIno, "deleted again"))
	storeFile(t, laptop, "deleted again", "noise")
	must(t, laptop.Close(bg))
	must(t, v.ops.Unlink(bg, lcfs.RootIno, "deleted again"))
	truncate(v, "cut again", 1)
	storeFile(t, v, "made again", "later")

	plan, err := v.PlanUndo(bg, undoplan.Request{Machine: "laptop", Since: "s", Now: time.Now()})
	must(t, err)
	var got []string
	for _, item := range plan.Items {
		got = append(got, fmt.Sprintf("%s:%s:%s", item.Path, item.Outcome, item.Machine))
	}
	want := []string{"cut:replace:", "cut again:conflict:creator", "deleted:restore:",
		"deleted again:conflict:creator", "made again:conflict:creator"}
	if !slices.Equal(got, want) {
		t.Errorf("the plan lists %q, want %q", got, want)
	}
	for _, step := range slices.Concat(plan.Stages...) {
		if step.To.Path != "cut" && step.To.Path != "deleted" {
			t.Errorf("a step changes %q", step.To.Path)
		}
	}
	must(t, v.Close(bg))
}

// TestUndoManyLinks renames and deletes many names of one file. The allocated bytes stand in
// for the time, which must not grow with the square of the names.
func TestUndoManyLinks(t *testing.T) { memnet.Run(t, testUndoManyLinks) }

func testUndoManyLinks(t *testing.T) {
	const links = 3000
	cfg := startCluster(t, t.TempDir())()
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	v := openVolume(t, cfg)
	file := storeFile(t, v, "file", "good")
	link := func(name string) {
		_, err := v.ops.Link(bg, file, lcfs.RootIno, name)
		must(t, err)
	}
	for i := range links {
		link(fmt.Sprint("old", i))
	}
	takeSnapshot(t, v, "s")
	for i := range links {
		must(t, v.ops.Unlink(bg, lcfs.RootIno, fmt.Sprint("old", i)))
		if i%2 == 0 {
			link(fmt.Sprint("new", i))
		}
	}
	must(t, v.Sync(bg))

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	began := time.Now()
	plan, err := v.PlanUndo(bg, undoplan.Request{Machine: "creator", Since: "s", Now: began})
	must(t, err)
	runtime.ReadMemStats(&after)
	each := (after.TotalAlloc - before.TotalAlloc) / links
	t.Logf("the plan takes %v, and %d bytes for each link", time.Since(began), each)
	if len(plan.Items) != links || each > 64<<10 {
		t.Errorf("the plan has %d items, and allocates %d bytes for each", len(plan.Items), each)
	}
	must(t, v.Close(bg))
}

// TestUndoBaseWithNewFile gives a minute in which the culprit has made a file, which has no edit.
func TestUndoBaseWithNewFile(t *testing.T) {
	withLaptop(t, nil, func(l *laptop) {
		takeSnapshot(l.T, l.v, "early")
		for _, want := range []string{"early", "idle"} {
			minute := time.Now().Truncate(time.Minute).Add(time.Minute)
			time.Sleep(time.Until(minute) + time.Second)
			if want == "early" {
				l.save(map[string]string{"new": "bad"})
				takeSnapshot(l.T, l.v, "late")
				l.save(map[string]string{"other": "good"})
			} else {
				takeSnapshot(l.T, l.v, want)
			}
			plan, err := l.v.PlanUndo(bg, undoplan.Request{Machine: "creator", Since: minute.Format("15:04"),
				SinceTime: minute, Now: time.Now()})
			if must(l, err); plan.Snapshot != want {
				l.Errorf("the plan begins at %s, want %s", plan.Snapshot, want)
			}
			time.Sleep(time.Minute) // so that the next minute needs no recent snapshot
		}
	})
}

// TestUndoBase gives a minute whose first snapshot has the damage already. The culprit's mount is
// then cut off, which the plan must say.
func TestUndoBase(t *testing.T) {
	withLaptop(t, map[string]string{"a": "good"}, func(l *laptop) {
		office := openVolume(l, l.office)
		defer func() { must(l, office.Close(bg)) }()
		takeSnapshot(l.T, office, "early")
		minute := time.Now().Truncate(time.Minute).Add(time.Minute)
		time.Sleep(time.Until(minute) + time.Second)
		l.save(map[string]string{"a": "bad"})
		takeSnapshot(l.T, office, "late")
		for _, cut := range []bool{false, true} {
			if cut { // each call closes the connections
				l.setCut(true)
			}
			plan, err := office.PlanUndo(bg, undoplan.Request{Machine: "creator", Since: minute.Format("15:04"),
				SinceTime: minute, Now: time.Now()})
			must(l, err)
			isEarly := plan.Snapshot == "early" || strings.HasPrefix(plan.Snapshot, lcfs.RecentPrefix)
			if !isEarly || len(plan.Items) != 1 || plan.Active != cut {
				l.Errorf("cut off: %v; the plan is %+v", cut, plan)
			}
		}
	})
}
