package state

import (
	"slices"

	"lcfs/pkg/lcfs"
)

// EditKind says which part of a file an Edit has changed.
type EditKind uint8

// The kinds of edits. Their numbers are on disk and, but for EditTouch, on the wire.
const (
	EditContent EditKind = iota + 1
	EditPermissions
	EditUnlink
	EditLink
	EditTouch // only the mtime; before WithTouches, that is EditContent
)

func (k EditKind) isOfName() bool { return k == EditUnlink || k == EditLink }

// Edit records that a machine has changed an inode, or one of its names.
type Edit struct {
	Kind    EditKind
	Machine MachineID
	Order   uint64 // the incarnation and the index of the log entry
	Time    int64
	Ino     lcfs.Ino
	IsDir   bool
}

func (e *Edit) fields(c *codec) {
	u8Field(c, &e.Kind)
	u64Field(c, &e.Machine)
	u64Field(c, &e.Order)
	u64Field(c, &e.Time)
	u64Field(c, &e.Ino)
	c.boolField(&e.IsDir)
}

// EditSubject is an inode, or a sealed name in the directory Ino.
type EditSubject struct {
	Ino  lcfs.Ino
	Name string
}

// editsPrefix returns the prefix of a volume's edits after a snapshot.
func editsPrefix(n lcfs.VolumeNumber, snapshot uint64) []byte {
	return be.AppendUint64(volumeKey(tEdits, n), snapshot)
}

const editsPrefixSize = 1 + 4 + 8

func (s EditSubject) key(n lcfs.VolumeNumber, snapshot uint64) []byte {
	return append(be.AppendUint64(editsPrefix(n, snapshot), uint64(s.Ino)), s.Name...)
}

func subjectOfKey(key []byte) EditSubject {
	return EditSubject{lcfs.Ino(be.Uint64(key[editsPrefixSize:])), string(key[editsPrefixSize+8:])}
}

// EditRow holds the edits of one subject between two snapshots. The row of an inode may have no
// edits: it then only says that the inode is not private.
type EditRow struct {
	Edits []Edit // oldest first
	// A mount needs these two fields of the directory to open a name.
	FID    lcfs.FID
	Domain uint32

	removed   bool // the name is gone, or the inode has lost its last name
	transient bool // the subject is removed, and the row's snapshot lacks it, too
}

func (r *EditRow) fields(c *codec) {
	c.boolField(&r.removed)
	c.boolField(&r.transient)
	c.arrayField(r.FID[:])
	u32Field(c, &r.Domain)
	listField(c, &r.Edits, func(e *Edit) { e.fields(c) })
}

// The greatest numbers of edits in a row.
const (
	maxInodeEdits = 256
	maxNameEdits  = 32
)

// extend appends the edits of a later time.
func (r *EditRow) extend(later *EditRow, keepsFirst bool) {
	r.FID, r.Domain, r.removed = later.FID, later.Domain, later.removed
	for _, e := range later.Edits {
		if e.Kind.isOfName() {
			r.addNameEdit(e)
		} else {
			r.addInodeEdit(e, keepsFirst)
		}
	}
}

// addInodeEdit keeps only the last edit of each machine and kind, and no touch before the machine's
// own write. With keepsFirst, a machine's first write stays, too, once another machine has written
// over it. In a full row, the oldest edits become those of machine 0.
func (r *EditRow) addInodeEdit(e Edit, keepsFirst bool) {
	if e.Kind == EditContent {
		r.Edits = slices.DeleteFunc(r.Edits, func(o Edit) bool { return o.Machine == e.Machine && o.Kind == EditTouch })
	}
	r.Edits = append(r.Edits, e)
	r.dropSupersededEdit(len(r.Edits)-1, keepsFirst)
	for i := 0; len(r.Edits) > maxInodeEdits && i < len(r.Edits); i++ {
		r.Edits[i].Machine = 0
		r.dropSupersededEdit(i, keepsFirst)
	}
}

// dropSupersededEdit drops an earlier edit with the same machine and kind as edit i.
func (r *EditRow) dropSupersededEdit(i int, keepsFirst bool) {
	e := r.Edits[i]
	isAlike := func(o Edit) bool { return o.Machine == e.Machine && o.Kind == e.Kind }
	isForeign := func(o Edit) bool { return o.Machine != e.Machine && o.Kind == EditContent }
	from := 0
	if first := slices.IndexFunc(r.Edits, isAlike); keepsFirst && e.Kind == EditContent &&
		slices.ContainsFunc(r.Edits[first:i], isForeign) {
		from = first + 1
	}
	if at := slices.IndexFunc(r.Edits[from:i], isAlike); at >= 0 {
		r.Edits = slices.Delete(r.Edits, from+at, from+at+1)
	}
}

// addNameEdit lets a machine's Unlink cancel its own Link. A full row keeps its first edit, which
// leads to the snapshot's file.
func (r *EditRow) addNameEdit(e Edit) {
	if n := len(r.Edits); n > 0 && e.Kind == EditUnlink {
		if last := r.Edits[n-1]; last.Kind == EditLink && last.Machine == e.Machine && last.Ino == e.Ino {
			r.Edits = r.Edits[:n-1]
			return
		}
	}
	if r.Edits = append(r.Edits, e); len(r.Edits) > maxNameEdits {
		r.Edits = slices.Delete(r.Edits, 1, 2)
	}
}

// editTotals sums a volume's edit rows after one snapshot. The row exists if one of those does. The
// sums of a dropped snapshot are not kept up to date.
type editTotals struct {
	Bytes     int64 // of keys and values
	Transient int64 // rows
	Forgotten []forgottenNames
	Writers   []Writer // from WithTouches on
}

// Writer says when a machine has created or written any file, also a private one.
type Writer struct {
	Machine MachineID
	First   int64 // 0: it may have destroyed the work of others without an edit
	// LastMinute is the beginning of the minute of its last write, so that few commits change it.
	LastMinute int64
}

// forgottenNames counts the names that a machine has removed, and whose rows found no room.
type forgottenNames struct {
	Machine MachineID
	Count   int64
}

const maxListedMachines = 256 // in each list of editTotals; further ones count as machine 0

func editTotalsKey(snapshot uint64, n lcfs.VolumeNumber) []byte {
	return be.AppendUint32(idKey(tEditTotals, snapshot), uint32(n))
}

func (s *editTotals) fields(c *codec) {
	u64Field(c, &s.Bytes)
	u64Field(c, &s.Transient)
	listField(c, &s.Forgotten, func(f *forgottenNames) {
		u64Field(c, &f.Machine)
		u64Field(c, &f.Count)
	})
	if c.hasOptionalField(len(s.Writers) > 0) {
		listField(c, &s.Writers, func(w *Writer) {
			u64Field(c, &w.Machine)
			u64Field(c, &w.First)
			u64Field(c, &w.LastMinute)
		})
	}
}

// countRow adds a row of some bytes; by = -1 subtracts the row.
func (s *editTotals) countRow(r *EditRow, bytes int, by int64) {
	if s.Bytes += by * int64(bytes); r.transient {
		s.Transient += by
	}
}

func (s *editTotals) countForgotten(m MachineID, count int64) {
	switch at := slices.IndexFunc(s.Forgotten, func(f forgottenNames) bool { return f.Machine == m }); {
	case at >= 0:
		s.Forgotten[at].Count += count
	case m == 0 || len(s.Forgotten) < maxListedMachines:
		s.Forgotten = append(s.Forgotten, forgottenNames{m, count})
	default:
		s.countForgotten(0, count)
	}
}

func (s *editTotals) addWriter(w Writer) {
	switch at := slices.IndexFunc(s.Writers, func(o Writer) bool { return o.Machine == w.Machine }); {
	case at >= 0:
		old := &s.Writers[at]
		old.First, old.LastMinute = min(old.First, w.First), max(old.LastMinute, w.LastMinute)
	case w.Machine == 0 || len(s.Writers) < maxListedMachines:
		s.Writers = append(s.Writers, w)
	default:
		s.addWriter(Writer{0, w.First, w.LastMinute})
	}
}

// inherit adds the lists of a later interval. The rows are counted as they move.
func (s *editTotals) inherit(later *editTotals) {
	for _, f := range later.Forgotten {
		s.countForgotten(f.Machine, f.Count)
	}
	for _, w := range later.Writers {
		s.addWriter(w)
	}
}
