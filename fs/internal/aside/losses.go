package aside

import (
	"cmp"
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// findLoss returns the Loss of the page.
func (j *judge) findLoss() (loss string, err error) {
	if len(j.replaced) > 0 && !j.SkipsSearch {
		loss, err = j.searchEdits()
	}
	if loss != "" || err != nil || j.SkipsReading {
		return loss, err
	}
	isDamaged, err := checkInParts(j, j.replaced, func(snapshot int, inos []lcfs.Ino) (bool, error) {
		saved, err := j.readAttrs(snapshot, inos)
		var files []ops.Attr
		for _, ino := range inos {
			if a, ok := saved[ino]; ok && a.IsFile() {
				files = append(files, a)
			} else if j.faulty[inodeAt{snapshot, ino}] {
				return true, nil
			}
		}
		if err != nil {
			return false, err
		}
		isIntact, err := j.CanRead(j.ctx, snapshot, files)
		return !isIntact, err
	})
	if isDamaged && err == nil {
		loss = "a version that the damage has replaced cannot be read from its snapshot"
	}
	return loss, err
}

// fate has the orders of some edits of one file after one snapshot, or 0.
type fate struct {
	work, write  uint64 // the first write of the others, and the culprit's last one
	link, unlink uint64 // the last name that the culprit has given, and removed
}

// isRemoved reports whether the culprit has removed a name, and not just renamed it. The order of
// the removal is unknown: a machine's Unlink cancels its own Link.
func (f fate) isRemoved() bool { return f.unlink > f.link }

// add applies an edit of a file. The write of an unknown machine marks a file that any machine has
// moved out of a project without snapshots, and may have removed without an edit.
func (f fate) add(e *edits.Edit, isCulprit bool) fate {
	switch isWrite := e.Kind == edits.Content && !e.OnlyTimes; {
	case isWrite && isCulprit:
		f.write = max(f.write, e.Order)
	case isWrite:
		if f.work = min(cmp.Or(f.work, e.Order), e.Order); e.Machine == 0 {
			f.unlink = max(f.unlink, e.Order)
		}
	case isCulprit && e.Kind == edits.Unlink:
		f.unlink = max(f.unlink, e.Order)
	case isCulprit && e.Kind == edits.Link:
		f.link = max(f.link, e.Order)
	}
	return f
}

// searchEdits looks for good work that no snapshot has, and that the culprit may have destroyed.
// It searches the whole volume, because a program can carry bytes to any directory. It asks the
// edits, and not the plan of undo, which changes with all later work on the names.
func (j *judge) searchEdits() (string, error) {
	fates := map[inodeAt]fate{}
	list, err := j.Edits.Scan(j.ctx, j.Snapshots[j.base].Number, 0, func(list []edits.Edit) {
		for _, e := range list {
			at := inodeAt{j.findSnapshot(e.Snapshot), e.Ino}
			if f := fates[at].add(&e, slices.Contains(j.culprit, e.Machine)); !e.IsDir && f != (fate{}) {
				fates[at] = f
			}
		}
	})
	if loss := j.explainWriters(list.Writers); loss != "" || err != nil {
		return loss, err
	}
	for at, f := range fates {
		if f.write == 0 && !f.isRemoved() {
			delete(fates, at)
		}
	}
	found, err := checkInParts(j, fates, func(snapshot int, inos []lcfs.Ino) (bool, error) {
		return j.hasDestroyed(snapshot, inos, fates)
	})
	if !found {
		return "", err
	}
	return j.Machine + " has destroyed a version that no snapshot has, perhaps outside this path; " +
		"'lcfs undo --dry-run' lists such versions as lost", err
}

// explainWriters returns the reason for which work without edits may be lost, or "".
func (j *judge) explainWriters(writers map[edits.MachineID]edits.Writer) string {
	for _, machine := range append(slices.Clone(j.culprit), 0) {
		switch w, ok := writers[machine]; {
		case !ok:
		case w.First.UnixNano() == 0 && machine == 0:
			return "the masters have not recorded all work since the snapshot"
		case w.First.UnixNano() == 0:
			return j.Machine + " has changed or deleted files in a project without snapshots"
		case w.First.Before(j.Begin):
			return j.Machine + " has worked before --since, and the snapshot lacks that work"
		}
	}
	return ""
}

// checkInParts reports whether check holds for some of the inodes of one snapshot.
func checkInParts[T any](j *judge, all map[inodeAt]T, check func(int, []lcfs.Ino) (bool, error)) (bool, error) {
	inos := make([][]lcfs.Ino, len(j.Snapshots))
	for at := range all {
		if at.snapshot != none {
			inos[at.snapshot] = append(inos[at.snapshot], at.ino)
		}
	}
	for snapshot := range inos {
		slices.Sort(inos[snapshot])
		for part := range slices.Chunk(inos[snapshot], pageSize) {
			if found, err := check(snapshot, part); found || err != nil {
				return found, err
			}
		}
	}
	return false, nil
}

// hasDestroyed reports whether the culprit has overwritten or deleted one of the inodes after
// another machine has worked in it, both between a snapshot and the next one.
func (j *judge) hasDestroyed(snapshot int, inos []lcfs.Ino, fates map[inodeAt]fate) (bool, error) {
	saved, err := j.readAttrs(snapshot, inos)
	if err != nil {
		return false, err
	}
	var unlinked []lcfs.Ino
	for _, ino := range inos {
		at := inodeAt{snapshot, ino}
		isForeign, f := j.faulty[at], fates[at] // any machine may have written that version
		if _, isSaved := saved[ino]; !isSaved && !isForeign {
			creator, err := j.Edits.FindCreator(j.ctx, ino)
			if err != nil {
				return false, err
			}
			isForeign = !slices.Contains(j.culprit, creator)
		}
		switch {
		case !isForeign && f.work == 0:
		case f.write != 0 && (isForeign || f.work < f.write):
			return true, nil
		case f.isRemoved():
			unlinked = append(unlinked, ino)
		}
	}
	if len(unlinked) == 0 {
		return false, nil
	}
	next := snapshot + 1
	if next == len(j.Snapshots) {
		next = none
	}
	alive, err := j.readAttrs(next, unlinked)
	return len(alive) < len(unlinked), err
}
