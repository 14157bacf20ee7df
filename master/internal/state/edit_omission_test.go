package state

import (
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

func (w *editors) createProjectIn(dir lcfs.Ino, name string) (id lcfs.ProjectID, top lcfs.Ino) {
	a := w.machines[0]
	w.created++
	w.do(a, &CreateProject{ID: w.created})
	w.mustChange(a, func(c *meta.Commit) {
		top = w.addInode(c, &a.tenant, dir, meta.TypeDir, w.created)
		w.giveName(c, dir, name, top)
	})
	return w.created, top
}

func (w *editors) setSnapshots(id lcfs.ProjectID, off bool) {
	w.do(w.machines[0], &SetProject{ID: id, Parts: PartSnapshots, Rules: Rules{NoSnapshots: off}})
}

// moveInto renames an inode as the first machine. Its new name is "moved".
func (w *editors) moveInto(dir, ino lcfs.Ino) {
	w.mustChange(w.machines[0], func(c *meta.Commit) {
		d := w.now.names[slices.IndexFunc(w.now.names, func(d meta.Dentry) bool { return d.Ino == ino })]
		w.removeName(c, d)
		w.addName(c, dir, ino)
		c.Dentries[0].Name = []byte("moved")
		w.markCrossing(c, ino)
	})
}

func (w *editors) expectGap(since uint64, want bool) {
	w.t.Helper()
	if _, forgotten := w.listEdits(since); forgotten[0] > 0 != want {
		w.t.Errorf("forgotten: %v; want a gap: %v", forgotten, want)
	}
}

func TestLeavingProjectWithoutSnapshots(t *testing.T) {
	for _, touches := range []bool{false, true} {
		w := newEditors(t, 0)
		w.m.totals.touches = touches
		a, b := w.machines[0], w.machines[1]
		id, top := w.createProjectIn(w.root, "off")
		w.setSnapshots(id, true)
		_, inner := w.createProjectIn(top, "inner")
		out := w.create(a, w.root, "out", meta.TypeDir)
		expect := func(since uint64, file lcfs.Ino, old, want string) {
			t.Helper()
			w.expectEdits(since, map[bool]string{false: old, true: want}[touches])
			if list, _ := w.listEdits(since, file); touches && (len(list) != 1 || list[0].Machine != 0) {
				t.Errorf("the file has the edits %+v", list)
			}
		}

		s := w.takeSnapshot(AllVolumes)
		own := w.create(a, top, "own", meta.TypeFile)
		w.mustChange(b, func(c *meta.Commit) { w.putExtent(c, own, 0, 10) })
		w.moveInto(inner, own)
		w.expectEdits(s, "")
		w.moveInto(out, own)
		expect(s, own, "", "+moved content")

		s = w.takeSnapshot(AllVolumes)
		foreign := w.create(b, w.root, "foreign", meta.TypeFile)
		w.moveInto(top, foreign)
		w.mustChange(a, func(c *meta.Commit) { w.putExtent(c, foreign, 0, 10) })
		w.moveInto(w.root, foreign)
		expect(s, foreign, "+moved -foreign", "+moved -foreign content")

		s = w.takeSnapshot(AllVolumes)
		w.moveInto(top, own) // a snapshot has it, so its edits are complete
		w.moveInto(w.create(a, w.root, "new", meta.TypeDir), own)
		if list, _ := w.listEdits(s, own); len(list) > 0 {
			t.Errorf("a file of the snapshot has the edits %+v", list)
		}
		w.moveInto(out, top)
		w.expectGap(s, false)
		w.moveInto(w.create(a, w.root, "other", meta.TypeDir), inner)
		w.expectGap(s, touches)
		checkState(t, w.m)
	}
}

func TestDroppedSnapshotLeavesGap(t *testing.T) {
	for _, touches := range []bool{false, true} {
		w := newEditors(t, 0)
		w.m.totals.touches = touches
		id, _ := w.createProjectIn(w.root, "project")
		first := w.takeSnapshot(AllVolumes)
		w.setSnapshots(id, true)
		var off []uint64
		for range 4 {
			off = append(off, w.takeSnapshot(AllVolumes))
		}
		for _, i := range []int{1, 0, 3} { // a remaining snapshot shows the gap
			w.mustApply(&DropSnapshot{off[i]})
			w.expectGap(first, false)
		}
		w.setSnapshots(id, false)
		last := w.takeSnapshot(AllVolumes)
		w.mustApply(&DropSnapshot{off[2]})
		w.expectGap(first, touches)
		for _, s := range off {
			for w.mustApply(&FreeSnapshot{s}).More {
			}
		}
		w.expectGap(first, touches)
		w.expectGap(last, false)
		checkState(t, w.m)
	}
}

func TestTemporarySnapshotIsGap(t *testing.T) {
	w := newEditors(t, 0)
	id, _ := w.createProjectIn(w.root, "project")
	first := w.takeSnapshot(AllVolumes)
	w.setSnapshots(id, true)
	w.mustApply(&TakeSnapshot{Name: TemporaryPrefix + "a"})
	w.expectGap(first, true)

	second := w.takeSnapshot(AllVolumes)
	w.mustApply(&TakeSnapshot{Name: TemporaryPrefix + "b"})
	w.expectGap(second, false)

	w.setSnapshots(id, false)
	third := w.takeSnapshot(AllVolumes)
	w.setSnapshots(id, true)
	dropped := w.takeSnapshot(AllVolumes)
	w.mustApply(&TakeSnapshot{Name: TemporaryPrefix + "c"})
	w.mustApply(&DropSnapshot{dropped})
	w.expectGap(third, true)
}

// TestTemporarySnapshotBeforeTouches: older masters count no gap, and all masters must have the
// same rows.
func TestTemporarySnapshotBeforeTouches(t *testing.T) {
	w := newEditors(t, 0)
	w.m.totals.touches = false
	id, _ := w.createProjectIn(w.root, "project")
	first := w.takeSnapshot(AllVolumes)
	w.setSnapshots(id, true)
	w.mustApply(&TakeSnapshot{Name: TemporaryPrefix + "a"})
	w.expectGap(first, false)
}

func TestShortLivedProjectLeavesNoGap(t *testing.T) {
	w := newEditors(t, 0)
	first := w.takeSnapshot(AllVolumes)
	id, top := w.createProjectIn(w.root, "project")
	w.setSnapshots(id, true)
	s := w.takeSnapshot(AllVolumes)
	w.removeAllNames(w.machines[0])
	w.apply(&FreeOrphan{top})
	w.mustApply(&DropSnapshot{s})
	w.expectGap(first, false)
}

func TestHiddenSnapshotIsGap(t *testing.T) {
	w := newEditors(t, 1)
	takeSnapshot := func(off bool) uint64 {
		w.mustApply(&SetVolume{Number: w.machines[0].Number, Parts: PartSnapshots, Rules: Rules{NoSnapshots: off}})
		return w.takeSnapshot(AllVolumes)
	}
	first, _, last := takeSnapshot(false), takeSnapshot(true), takeSnapshot(false)
	w.expectGap(first, true)
	w.expectGap(last, false)
}
