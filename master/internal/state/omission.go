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
	u64(c, &o.Top)
	u64(c, &o.Outer)
	u64(c, &o.Since)
}

func omissionKey(s uint64, id lcfs.ProjectID) []byte {
	return be.AppendUint64(idKey(tOmission, s), uint64(id))
}

// omitProjects records the projects that the new snapshot s lacks. earlier are all other snapshots.
func (h *history) omitProjects(s uint64, earlier []Snapshot) {
	if h.m.sys.Projects == 0 {
		return
	}
	var before uint64
	if len(earlier) > 0 {
		before = earlier[len(earlier)-1].Number
	}
	for _, p := range all(&h.reader, key(tProject), parse[Project]) {
		if p.Top == 0 || !h.rules(p.ID).NoSnapshots {
			continue
		}
		o, ok := row(&h.reader, omissionKey(before, p.ID), parse[omission])
		if !ok {
			o.Since = s
		}
		o.Top, o.Outer = p.Top, p.Outer
		h.putRecord(omissionKey(s, p.ID), &o)
	}
}

// part is the rows of an inode that a snapshot has or lacks together: its names, or all others.
type part struct {
	ino   lcfs.Ino
	names bool
}

func partOf(key []byte) part { return part{inodeIn(key), table(key[0]) == meta.Dentries} }

// omission returns the row by which snapshot s lacks a part of an inode of a project. Only the
// names in the top directory belong to the project; its other rows belong to the outer one.
func (r *reader) omission(s uint64, id lcfs.ProjectID, p part) (o omission, ok bool) {
	if id != 0 {
		o, ok = row(r, omissionKey(s, id), parse[omission])
	}
	if ok && o.Top == p.ino && !p.names {
		return row(r, omissionKey(s, o.Outer), parse[omission])
	}
	return o, ok
}

// skipLacking returns the newest snapshot up to s that does not lack a part of an inode, or 0.
// projectOf explains created.
func (r *reader) skipLacking(s uint64, p part, created []byte) uint64 {
	if r.m.sys.format < projectSys {
		return s
	}
	last, moves := r.projectOf(p.ino, created), r.notes(tFormer.Key(p.ino))
	for {
		id, moved := r.formerProject(s, p.ino, moves)
		if !moved {
			id = last
		}
		o, lacks := r.omission(s, id, p)
		if !lacks {
			return s
		}
		if at, _ := slices.BinarySearch(moves, s); at > 0 { // earlier snapshots have the inode elsewhere
			o.Since = max(o.Since, moves[at-1]+1)
		}
		before, _ := r.last(key(tSnapshot), idKey(tSnapshot, o.Since), false)
		if before == nil {
			return 0
		}
		s = lastID(before)
	}
}

// projectOf returns the project in the newest record of an inode. An inode that has no record, not
// even an old one, is new or in no snapshot: then the project comes from created, a record that may
// be empty.
func (r *reader) projectOf(ino lcfs.Ino, created []byte) lcfs.ProjectID {
	key := meta.Inodes.Key(ino)
	record := r.now(key)
	if record == nil {
		record = created
		for _, n := range slices.Backward(r.notes(key)) {
			if old := r.now(oldRowKey(n, key)); !isNothing(old) {
				record = old
				break
			}
		}
	}
	if len(record) == 0 {
		return 0
	}
	return projectIn(key, record)
}

func projectIn(key, record []byte) lcfs.ProjectID {
	n := parsed(key, record, meta.ParseInode)
	return n.Project()
}

// lacks reports whether the reader's snapshot lacks a part of an inode, and whether the inode is
// known at all. The record that it finds may be of a later time, so a former project comes first.
func (r *reader) lacks(p part) (lacks, known bool) {
	key := meta.Inodes.Key(p.ino)
	record := r.at(r.past, key)
	if record == nil {
		return false, false
	}
	id, moved := r.formerProject(r.past, p.ino, r.notes(tFormer.Key(p.ino)))
	if !moved {
		id = projectIn(key, record)
	}
	_, lacks = r.omission(r.past, id, p)
	return lacks, true
}

// hides reports whether the rows that begin with prefix must not be read: nothing has saved them
// for the reader's snapshot, so they would be those of a later time.
func (r *reader) hides(prefix []byte) bool {
	if !r.partial {
		return false
	}
	if len(prefix) < len(meta.Inodes.Key(0)) { // of all inodes
		return true
	}
	lacks, known := r.lacks(partOf(prefix))
	return lacks || !known
}

// LacksInode reports whether the view is of a snapshot that lacks an inode, because the snapshots
// of the inode's project were off. The view shows no row of such an inode.
func (v *View) LacksInode(ino lcfs.Ino) bool { return v.lacks(part{ino: ino}) }

// LacksNames is Lacks for the names in a directory. The two differ for the top of a project.
func (v *View) LacksNames(dir lcfs.Ino) bool { return v.lacks(part{dir, true}) }

func (v *View) lacks(p part) (lacks bool) {
	if v.r.partial {
		lacks, _ = v.r.lacks(p)
	}
	return lacks
}

// lackingTops returns the top directories of the projects that the view's snapshot lacks.
func (v *View) lackingTops() (tops []lcfs.Ino) {
	if v.r.partial {
		for _, o := range all(v.r, idKey(tOmission, v.r.past), parse[omission]) {
			tops = append(tops, o.Top)
		}
	}
	return tops
}
