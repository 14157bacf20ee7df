package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// omission is the row which says that a snapshot lacks the inodes with a project's number. It never
// changes, and lives as long as the snapshot. So it repeats what it needs of the project's row.
type omission struct {
	Top   lcfs.Ino
	Outer lcfs.ProjectID
	Since uint64 // all snapshots from this number up to the row's own lack the project
}

func (o *omission) fields(c *codec) {
	u64Field(c, &o.Top)
	u64Field(c, &o.Outer)
	u64Field(c, &o.Since)
}

func omissionKey(s uint64, id lcfs.ProjectID) []byte {
	return be.AppendUint64(idKey(tOmission, s), uint64(id))
}

// omitProjects records the projects in its scope that the new snapshot s lacks.
func (h *history) omitProjects(s uint64, scope Scope) {
	if h.m.totals.Projects == 0 {
		return
	}
	earlier := h.timeline().before(s)
	for _, p := range readAllRows(&h.reader, tableKey(tProject), parseRecord[Project]) {
		if p.Top == 0 || !scope.Includes(p.Volume) || !h.effectiveRules(p.ID).NoSnapshots {
			continue
		}
		o, ok := readRow(&h.reader, omissionKey(earlier.newest(p.Volume), p.ID), parseRecord[omission])
		if !ok {
			o.Since = s
		}
		o.Top, o.Outer = p.Top, p.Outer
		h.putRecord(omissionKey(s, p.ID), &o)
	}
}

// inodePart is the rows of an inode that a snapshot has or lacks together: its names, or all
// others.
type inodePart struct {
	ino   lcfs.Ino
	names bool
}

func inodePartOf(key []byte) inodePart {
	return inodePart{inodeOfKey(key), table(key[0]) == meta.Dentries}
}

// findOmission returns the row by which snapshot s lacks a part of an inode of a project. Only the
// names in the top directory belong to the project; its other rows belong to the outer one.
func (r *reader) findOmission(s uint64, id lcfs.ProjectID, p inodePart) (o omission, ok bool) {
	if id != 0 {
		o, ok = readRow(r, omissionKey(s, id), parseRecord[omission])
	}
	if ok && o.Top == p.ino && !p.names {
		return readRow(r, omissionKey(s, o.Outer), parseRecord[omission])
	}
	return o, ok
}

// newestSnapshotWithPart returns the newest snapshot up to s that does not lack a part of an inode,
// or 0. projectOf explains created.
func (h *history) newestSnapshotWithPart(s uint64, p inodePart, created []byte) uint64 {
	if h.m.totals.format < projectFormat {
		return s
	}
	last, moves := h.projectOf(p.ino, created), h.snapshotsWithOldRow(tFormer.Key(p.ino))
	for {
		id, moved := h.formerProject(s, p.ino, moves)
		if !moved {
			id = last
		}
		o, lacks := h.findOmission(s, id, p)
		if !lacks {
			return s
		}
		if at, _ := slices.BinarySearch(moves, s); at > 0 { // earlier snapshots have the inode elsewhere
			o.Since = max(o.Since, moves[at-1]+1)
		}
		if s = h.previousSnapshot(min(o.Since, s), p.ino); s == 0 { // a restored row may be forged
			return 0
		}
	}
}

// projectOf returns the project in the newest record of an inode. An inode that has no record, not
// even an old one, is new or in no snapshot: then the project comes from created, a record that may
// be empty.
func (r *reader) projectOf(ino lcfs.Ino, created []byte) lcfs.ProjectID {
	key := meta.Inodes.Key(ino)
	record := r.getCurrent(key)
	if record == nil {
		record = created
		for _, n := range slices.Backward(r.snapshotsWithOldRow(key)) {
			if old := r.getCurrent(oldRowKey(n, key)); !isAbsentRow(old) {
				record = old
				break
			}
		}
	}
	if len(record) == 0 {
		return 0
	}
	return projectOfRecord(key, record)
}

func projectOfRecord(key, record []byte) lcfs.ProjectID {
	n := mustParse(key, record, meta.ParseInode)
	return n.Project()
}

// snapshotOmits reports whether the reader's snapshot lacks a part of an inode, and whether the
// inode is known at all. The record that it finds may be of a later time, so a former project comes
// first.
func (r *reader) snapshotOmits(p inodePart) (lacks, known bool) {
	key := meta.Inodes.Key(p.ino)
	record := r.getAtSnapshot(r.snapshotNumber, key)
	if record == nil {
		return false, false
	}
	id, moved := r.formerProject(r.snapshotNumber, p.ino, r.snapshotsWithOldRow(tFormer.Key(p.ino)))
	if !moved {
		id = projectOfRecord(key, record)
	}
	_, lacks = r.findOmission(r.snapshotNumber, id, p)
	return lacks, true
}

// isHiddenInSnapshot reports whether the rows that begin with prefix must not be read: nothing has
// saved them for the reader's snapshot, so they would be those of a later time.
func (r *reader) isHiddenInSnapshot(prefix []byte) bool {
	if !r.omitsProjects {
		return false
	}
	if len(prefix) < inodeKeySize { // of all inodes
		return true
	}
	lacks, known := r.snapshotOmits(inodePartOf(prefix))
	return lacks || !known
}

// LacksInode reports whether the view is of a snapshot that lacks an inode, because the snapshots
// of the inode's project were off. The view shows no row of such an inode.
func (v *View) LacksInode(ino lcfs.Ino) bool { return v.snapshotOmits(inodePart{ino: ino}) }

// LacksNames is Lacks for the names in a directory. The two differ for the top of a project.
func (v *View) LacksNames(dir lcfs.Ino) bool { return v.snapshotOmits(inodePart{dir, true}) }

func (v *View) snapshotOmits(p inodePart) (lacks bool) {
	if v.r.omitsProjects && !v.r.hidesInode(p.ino) {
		lacks, _ = v.r.snapshotOmits(p)
	}
	return lacks
}

// omittedProjectDirs returns the top directories of the projects that the view's snapshot lacks.
func (v *View) omittedProjectDirs() (tops []lcfs.Ino) {
	if v.r.omitsProjects {
		for _, o := range readAllRows(v.r, idKey(tOmission, v.r.snapshotNumber), parseRecord[omission]) {
			tops = append(tops, o.Top)
		}
	}
	return tops
}
