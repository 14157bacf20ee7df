package state

import (
	"bytes"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// history changes the rows of the volume (package meta), and saves their old values for snapshots.
type history struct {
	chunkSet
	// caches newestSnapshotWithKey for the current command
	users map[inodePart]uint64
}

func newHistory(m *Machine) history {
	return history{chunkSet: chunkSet{writer: writer{reader: reader{m: m}}, loaded: map[lcfs.ChunkID]*Chunk{},
		lives: map[lcfs.ServerID]*ServerTransition{}, kept: map[keptOrigin]int64{}},
		users: map[inodePart]uint64{}}
}

// replaceRow overwrites a row of the volume. The value gone deletes the row.
func (h *history) replaceRow(key, val []byte) {
	if h.m.totals.Snapshots == 0 {
		h.put(key, val)
		return
	}
	notes := h.snapshotsWithOldRow(key)
	if latest := h.latestSnapshotFor(key); latest > newestNote(notes) {
		notes = h.saveBeforeChange(latest, key, val, notes)
	}
	h.put(key, val)
	if len(val) == 0 && len(notes) > 0 {
		h.pruneAndPutNotes(key, notes)
	}
	if len(val) == 0 && table(key[0]) == meta.Inodes && h.m.totals.format >= projectFormat {
		h.deleteFormerProjects(inodeOfKey(key))
	}
}

// saveRowForSnapshots saves a row as if it were about to change.
func (h *history) saveRowForSnapshots(key []byte) {
	if notes, latest := h.snapshotsWithOldRow(key), h.latestSnapshotFor(key); latest > newestNote(notes) {
		h.saveBeforeChange(latest, key, nil, notes)
	}
}

// saveBeforeChange saves a key's current row for the newest snapshot that can reach it, unless that
// snapshot has an old row already. val is the new row. The result is the key's notes.
func (h *history) saveBeforeChange(latest uint64, key, val []byte, notes []uint64) []uint64 {
	p := inodePartOf(key)
	user, known := h.users[p]
	if table(key[0]) == meta.Inodes {
		user = h.newestSnapshotWithPart(latest, p, val)
	} else if !known {
		user = h.newestSnapshotWithKey(latest, key)
		h.users[p] = user
	}
	if newestNote(notes) >= user {
		return notes
	}
	old := h.get(key)
	if table(key[0]) == meta.Inodes && old != nil && !inodeHasName(key, old) {
		old = nil // an inode without a name cannot be found in the snapshot
	}
	h.saveOldRow(user, key, old)
	notes = append(notes, user)
	h.putNotes(key, notes)
	return notes
}

// newestNote returns the last of a key's notes, or 0.
func newestNote(notes []uint64) uint64 {
	if len(notes) == 0 {
		return 0
	}
	return notes[len(notes)-1]
}

// newestSnapshotWithKey returns the newest snapshot up to s that can reach a key, or 0. s
// includes the key's volume, or is 0.
func (h *history) newestSnapshotWithKey(s uint64, key []byte) uint64 {
	p := inodePartOf(key)
	if table(key[0]) == tFormer { // the snapshots that lack the inode need this row, too
		if !h.hasCurrentOrOldInode(p.ino) {
			return 0
		}
		return s
	}
	if s = h.newestSnapshotWithPart(s, p, nil); s == 0 || table(key[0]) == meta.Inodes {
		return s
	}
	return h.newestSnapshotWithName(s, p.ino)
}

// newestSnapshotWithName returns the newest snapshot up to s at which an inode had a name, or 0.
// Later snapshots cannot reach the inode's rows. Removing the last name changes the inode's record,
// so the snapshot before the removal is in the record's notes.
func (h *history) newestSnapshotWithName(s uint64, ino lcfs.Ino) uint64 {
	key := meta.Inodes.Key(ino)
	notes := h.snapshotsWithOldRow(key)
	if row := h.getAtSnapshotWithNotes(s, key, notes); row != nil && inodeHasName(key, row) {
		return s
	}
	for _, n := range slices.Backward(notes) {
		if n < s && !isAbsentRow(h.get(oldRowKey(n, key))) {
			return n
		}
	}
	return 0
}

// saveOldRow stores a snapshot's row for a key. A nil val says that the key had no row.
func (h *history) saveOldRow(s uint64, key, val []byte) {
	if val == nil {
		val = present
	}
	h.put(oldRowKey(s, key), val)
	h.countKeptBytes(s, key, val, 1)
}

// countKeptBytes adds an old extent of snapshot s to its chunk's Kept; by = -1 subtracts the
// extent.
func (h *history) countKeptBytes(s uint64, key, val []byte, by int64) {
	if table(key[0]) != meta.Extents || isAbsentRow(val) {
		return
	}
	e := mustParse(key, val, meta.ParseExtent)
	if c := h.loadChunk(e.Chunk); c != nil {
		c.Kept += by * h.weigh(&e)
		stakes{&h.chunkSet}.countSnapshotExtent(s, key, &e, by)
	}
}

func inodeHasName(key, row []byte) bool { return mustParse(key, row, meta.ParseInode).Nlink > 0 }

// pruneAndPutNotes writes the notes of a key after a change. If the key has no row now, it deletes
// the trailing old rows that say "no row". So a row that comes and goes between two snapshots
// leaves nothing behind.
func (h *history) pruneAndPutNotes(key []byte, notes []uint64) {
	for ; len(notes) > 0; notes = notes[:len(notes)-1] {
		last := oldRowKey(notes[len(notes)-1], key)
		if !isAbsentRow(h.get(last)) || h.get(key) != nil {
			break
		}
		h.del(last)
	}
	h.putNotes(key, notes)
}

// putNotes stores the list of snapshots that have an old row for a key.
func (h *history) putNotes(key []byte, notes []uint64) {
	row := notesKey(key)
	if len(notes) == 0 {
		h.del(row)
		return
	}
	val := append(make([]byte, 0, 1+8*len(notes)), version)
	for _, n := range notes {
		val = be.AppendUint64(val, n)
	}
	h.put(row, val)
}

// freeOldRows passes at most limit old rows of snapshot s on to the previous snapshot of their
// volume, and deletes those that no older snapshot needs. It reports whether s has more old rows.
func (h *history) freeOldRows(s uint64, limit int) (more bool) {
	prefix := idKey(tOldRow, s)
	type row struct{ key, val []byte }
	var rows []row
	h.scan(prefix, nil, func(key, val []byte) bool {
		if more = len(rows) == limit; !more {
			rows = append(rows, row{slices.Clone(key[len(prefix):]), val})
		}
		return !more
	})
	for _, r := range rows {
		notes := h.snapshotsWithOldRow(r.key)
		at := slices.Index(notes, s)
		heir := h.newestSnapshotWithKey(h.previousSnapshot(s, inodeOfKey(r.key)), r.key)
		h.del(oldRowKey(s, r.key))
		if heir != 0 && (at == 0 || notes[at-1] < heir) {
			notes[at] = heir
			h.put(oldRowKey(heir, r.key), r.val)
			stakes{&h.chunkSet}.passOldRowOn(s, heir, r.key)
		} else {
			notes = slices.Delete(notes, at, at+1)
			h.countKeptBytes(s, r.key, r.val, -1)
		}
		h.pruneAndPutNotes(r.key, notes)
	}
	return more
}

// isVolumeKey reports whether a key is in a table of package meta.
func isVolumeKey(key []byte) bool {
	switch table(key[0]) {
	case meta.Inodes, meta.Dentries, meta.Extents, meta.Windows, meta.Xattrs:
		return true
	}
	return false
}

// inodeOfKey returns the inode that owns a row of the volume. A directory owns its names.
func inodeOfKey(key []byte) lcfs.Ino { return lcfs.Ino(be.Uint64(key[5:])) }

func oldRowKey(s uint64, key []byte) []byte {
	return append(be.AppendUint64(append(make([]byte, 0, 9+len(key)), byte(tOldRow)), s), key...)
}

func notesKey(key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), byte(tNotes)), key...)
}

// isAbsentRow reports whether an old row says that the key had no row.
func isAbsentRow(val []byte) bool { return bytes.Equal(val, present) }

// snapshotsWithOldRow returns the snapshots that have an old row for a key, in ascending order.
func (r *reader) snapshotsWithOldRow(key []byte) (list []uint64) {
	val := r.get(notesKey(key))
	if val == nil {
		return nil
	}
	list = make([]uint64, 0, len(val)/8+1)
	for val = val[1:]; len(val) >= 8; val = val[8:] {
		list = append(list, be.Uint64(val))
	}
	return list
}

// getAtSnapshot returns a row of the volume as of a snapshot, or nil.
func (r *reader) getAtSnapshot(s uint64, key []byte) []byte {
	return r.getAtSnapshotWithNotes(s, key, r.snapshotsWithOldRow(key))
}

// getAtSnapshotWithNotes is getAtSnapshot for a caller that has the key's notes.
func (r *reader) getAtSnapshotWithNotes(s uint64, key []byte, notes []uint64) []byte {
	for _, n := range notes {
		if n >= s {
			if val := r.getCurrent(oldRowKey(n, key)); !isAbsentRow(val) {
				return val
			}
			return nil
		}
	}
	return r.getCurrent(key)
}

// changedInodes lists the inodes with old rows for the snapshots from..to-1; to = 0 means no upper
// limit. It examines at most MaxList rows behind after. Continue at next, which is nil at the end.
func (r *reader) changedInodes(from, to uint64, after []byte) (inos []lcfs.Ino, next []byte) {
	begin := idKey(tOldRow, from)
	if len(after) > 0 {
		begin = nextKey(tableKey(tOldRow, after))
	}
	looked := 0
	resume := r.scanOwnRows(tableKey(tOldRow), begin, len(oldRowKey(0, nil)), func(key, _ []byte) bool {
		if to != 0 && be.Uint64(key[1:]) >= to {
			next = nil
			return false
		}
		if looked == MaxList {
			return false
		}
		looked++
		next = append(next[:0], key[1:]...)
		if ino := inodeOfKey(key[9:]); len(inos) == 0 || inos[len(inos)-1] != ino {
			inos = append(inos, ino)
		}
		return true
	})
	if resume != nil { // it ends with the zero that nextKey appends
		return inos, resume[1 : len(resume)-1]
	}
	if looked < MaxList {
		next = nil
	}
	return inos, next
}

const oldRowPage = 1024 // changed rows that a scan of a snapshot takes at a time

// scanAtSnapshot scans the rows of the volume as of a snapshot: old rows replace the current ones.
func (r *reader) scanAtSnapshot(s uint64, prefix, from []byte, f func(key, val []byte) bool) {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	for goOn := true; goOn; {
		last := r.scanPageAtSnapshot(s, prefix, from, func(key, val []byte) bool {
			goOn = f(key, val)
			return goOn
		})
		if last == nil {
			return
		}
		from = nextKey(last)
	}
}

// scanPageAtSnapshot is scanAtSnapshot up to the next oldRowPage changed keys. f may see no row at
// all, because newer rows are not in the snapshot. Continue behind last, which is nil at the end.
func (r *reader) scanPageAtSnapshot(s uint64, prefix, from []byte, f func(key, val []byte) bool) (last []byte) {
	if r.hidesRows(prefix) || r.isHiddenInSnapshot(prefix) {
		return nil
	}
	changed, last := r.keysWithOldRows(prefix, from)
	goOn := true
	before := func(key []byte) { // calls f for the changed keys below key; nil: for all
		for goOn && len(changed) > 0 && (key == nil || bytes.Compare(changed[0], key) < 0) {
			if val := r.getAtSnapshot(s, changed[0]); val != nil {
				goOn = f(changed[0], val)
			}
			changed = changed[1:]
		}
	}
	r.scanCurrent(prefix, from, func(key, val []byte) bool {
		if last != nil && bytes.Compare(key, last) > 0 {
			return false
		}
		before(key)
		if goOn && len(changed) > 0 && bytes.Equal(changed[0], key) {
			before(nextKey(key))
		} else if goOn {
			goOn = f(key, val)
		}
		return goOn
	})
	before(nil)
	return last
}

// keysWithOldRows returns the next keys that have notes. If more follow, last is the last key
// returned.
func (r *reader) keysWithOldRows(prefix, from []byte) (keys [][]byte, last []byte) {
	r.scanCurrent(notesKey(prefix), notesKey(from), func(key, _ []byte) bool {
		if len(keys) == oldRowPage {
			last = keys[len(keys)-1]
			return false
		}
		keys = append(keys, slices.Clone(key[1:]))
		return true
	})
	return keys, last
}
