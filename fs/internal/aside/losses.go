package aside

import (
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/pkg/lcfs"
)

// harm is the culprit's last write to a file, or its last removal of a name, after one snapshot.
type harm struct {
	order   uint64
	isWrite bool
}

// findLosses reports whether the culprit has destroyed a version that no snapshot has, anywhere in
// the volume: a program can carry bytes to any directory. It asks the edits, and not the plan of
// undo, which changes with all later work on the names.
func (j *judge) findLosses() (bool, error) {
	harms, written := map[inodeAt]harm{}, map[inodeAt]uint64{} // of the others: the first write
	err := j.Edits.Scan(j.ctx, j.Snapshots[j.base].Number, 0, func(list []edits.Edit) {
		for _, e := range list {
			at, isWrite := inodeAt{j.findSnapshot(e.Snapshot), e.Ino}, e.Kind == edits.Content && !e.OnlyTimes
			switch old := harms[at]; {
			case e.IsDir || at.snapshot == none:
			case !slices.Contains(j.culprit, e.Machine):
				if isWrite && (written[at] == 0 || e.Order < written[at]) {
					written[at] = e.Order
				}
			case isWrite || e.Kind == edits.Unlink:
				harms[at] = harm{max(old.order, e.Order), old.isWrite || isWrite}
			}
		}
	})
	harmed := make([][]lcfs.Ino, len(j.Snapshots))
	for at := range harms {
		harmed[at.snapshot] = append(harmed[at.snapshot], at.ino)
	}
	for snapshot, inos := range harmed {
		slices.Sort(inos)
		for part := range slices.Chunk(inos, pageSize) {
			if err != nil {
				return false, err
			}
			var unsaved []lcfs.Ino
			if unsaved, err = j.listUnsaved(snapshot, part, func(at inodeAt) bool {
				return written[at] != 0 && written[at] < harms[at].order
			}); err != nil || len(unsaved) == 0 {
				continue
			}
			if slices.ContainsFunc(unsaved, func(ino lcfs.Ino) bool { return harms[inodeAt{snapshot, ino}].isWrite }) {
				return true, nil
			}
			if alive, err := j.readAttrs(j.findNext(snapshot), unsaved); err != nil || len(alive) < len(unsaved) {
				return true, err
			}
		}
	}
	return false, err
}

// listUnsaved returns the inodes in which another machine has done work after a snapshot.
func (j *judge) listUnsaved(snapshot int, inos []lcfs.Ino, isWritten func(inodeAt) bool) (list []lcfs.Ino, _ error) {
	saved, err := j.readAttrs(snapshot, inos)
	for i := 0; i < len(inos) && err == nil; i++ {
		var creator edits.MachineID
		_, isSaved := saved[inos[i]]
		if !isSaved {
			creator, err = j.Edits.FindCreator(j.ctx, inos[i])
		}
		if isWritten(inodeAt{snapshot, inos[i]}) || !isSaved && !slices.Contains(j.culprit, creator) {
			list = append(list, inos[i])
		}
	}
	return list, err
}

// findNext returns the snapshot after another one, or none for the present.
func (j *judge) findNext(snapshot int) int {
	if snapshot+1 == len(j.Snapshots) {
		return none
	}
	return snapshot + 1
}
