package state

import (
	"bytes"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// history changes the rows of the volume, those of package meta, and keeps for snapshots what they
// were.
type history struct {
	chunkSet
	// the newest snapshot that can use what belongs to an inode, as found by the present command
	users map[lcfs.Ino]uint64
}

func newHistory(m *Machine) history {
	return history{chunkSet: chunkSet{writer: writer{reader: reader{m: m}}, loaded: map[lcfs.ChunkID]*Chunk{},
		lives: map[lcfs.ServerID]*ServerTransition{}},
		users: map[lcfs.Ino]uint64{}}
}

// replace puts a row of the volume in the place of the one before, or with gone removes that.
func (h *history) replace(key, val []byte) {
	if h.m.sys.Snapshots == 0 {
		h.put(key, val)
		return
	}
	notes := h.notes(key)
	if latest := h.m.sys.Latest; latest > newest(notes) {
		notes = h.keep(latest, key, notes)
	}
	h.put(key, val)
	if len(val) == 0 && len(notes) > 0 {
		h.settle(key, notes)
	}
}

// keep puts a row aside for the newest snapshot, which has no row of its own for the key yet. It
// returns the key's notes.
func (h *history) keep(latest uint64, key []byte, notes []uint64) []uint64 {
	user := latest
	if table(key[0]) != meta.Inodes {
		ino := inodeIn(key)
		known := false
		if user, known = h.users[ino]; !known {
			user = h.newestSnapshotWithName(latest, ino)
			h.users[ino] = user
		}
	}
	if newest(notes) >= user {
		return notes
	}
	old := h.get(key)
	if table(key[0]) == meta.Inodes && old != nil && !isNamed(key, old) {
		old = nil // nobody finds it there
	}
	h.saveOldRow(user, key, old)
	notes = append(notes, user)
	h.putNotes(key, notes)
	return notes
}

// newest returns the last of a key's notes, or 0.
func newest(notes []uint64) uint64 {
	if len(notes) == 0 {
		return 0
	}
	return notes[len(notes)-1]
}

// user returns the newest snapshot, from s backwards, at which an inode had a name, or 0. Others
// have no use for what belongs to it. At the last before a name went, the inode's row changed.
func (h *history) newestSnapshotWithName(s uint64, ino lcfs.Ino) uint64 {
	key := meta.Inodes.Key(ino)
	notes := h.notes(key)
	if row := h.noted(s, key, notes); row != nil && isNamed(key, row) {
		return s
	}
	for _, n := range slices.Backward(notes) {
		if n < s && !isNothing(h.get(asideKey(n, key))) {
			return n
		}
	}
	return 0
}

// aside writes what a snapshot has for a key, nil for nothing.
func (h *history) saveOldRow(s uint64, key, val []byte) {
	if val == nil {
		val = present
	}
	h.put(asideKey(s, key), val)
	h.keptBytes(key, val, 1)
}

// keptBytes adds an extent that a snapshot has to what its chunk is kept for, or with by = -1 takes
// it away.
func (h *history) keptBytes(key, val []byte, by int64) {
	if table(key[0]) != meta.Extents || isNothing(val) {
		return
	}
	e := parsed(key, val, meta.ParseExtent)
	if c := h.load(e.Chunk); c != nil {
		c.Kept += by * int64(e.Len)
	}
}

func isNamed(key, row []byte) bool { return parsed(key, row, meta.ParseInode).Nlink > 0 }

// settle writes the notes of a key after a change. That the last snapshots had no row is forgotten
// if there is none now: so what does not live from one snapshot to the next leaves nothing.
func (h *history) settle(key []byte, notes []uint64) {
	for ; len(notes) > 0; notes = notes[:len(notes)-1] {
		last := asideKey(notes[len(notes)-1], key)
		if !isNothing(h.get(last)) || h.get(key) != nil {
			break
		}
		h.del(last)
	}
	h.putNotes(key, notes)
}

// putNotes writes which snapshots have a row of their own for a key.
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

// free lets the snapshot before s, or nobody, have what was put aside for s. It reports whether
// anything is left of it after limit rows.
func (h *history) free(s, before uint64, limit int) (more bool) {
	prefix := idKey(tAside, s)
	type row struct{ key, val []byte }
	var rows []row
	h.scan(prefix, nil, func(key, val []byte) bool {
		if more = len(rows) == limit; !more {
			rows = append(rows, row{slices.Clone(key[len(prefix):]), val})
		}
		return !more
	})
	for _, r := range rows {
		notes := h.notes(r.key)
		at := slices.Index(notes, s)
		heir := before
		if heir != 0 && table(r.key[0]) != meta.Inodes {
			heir = h.newestSnapshotWithName(heir, inodeIn(r.key))
		}
		h.del(asideKey(s, r.key))
		if heir != 0 && (at == 0 || notes[at-1] < heir) {
			notes[at] = heir
			h.put(asideKey(heir, r.key), r.val)
		} else {
			notes = slices.Delete(notes, at, at+1)
			h.keptBytes(r.key, r.val, -1)
		}
		h.settle(r.key, notes)
	}
	return more
}

// ofVolume reports whether a key is one of package meta.
func ofVolume(key []byte) bool {
	switch table(key[0]) {
	case meta.Inodes, meta.Dentries, meta.Extents, meta.Windows, meta.Xattrs:
		return true
	}
	return false
}

// inodeIn returns the inode to which a row of the volume belongs; a name is its directory's.
func inodeIn(key []byte) lcfs.Ino { return lcfs.Ino(be.Uint64(key[5:])) }

func asideKey(s uint64, key []byte) []byte {
	return append(be.AppendUint64(append(make([]byte, 0, 9+len(key)), byte(tAside)), s), key...)
}

func notesKey(key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), byte(tNotes)), key...)
}

// isNothing reports whether a row that was put aside says that there was none.
func isNothing(val []byte) bool { return bytes.Equal(val, present) }

// notes returns the snapshots that have a row of their own for a key, ascending.
func (r *reader) notes(key []byte) (list []uint64) {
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

// at returns a row of the volume as a snapshot has it, or nil.
func (r *reader) at(s uint64, key []byte) []byte { return r.noted(s, key, r.notes(key)) }

// noted is at for who knows the key's notes.
func (r *reader) noted(s uint64, key []byte, notes []uint64) []byte {
	for _, n := range notes {
		if n >= s {
			if val := r.now(asideKey(n, key)); !isNothing(val) {
				return val
			}
			return nil
		}
	}
	return r.now(key)
}

// changedSince lists inodes of which something was put aside for the snapshots from..to-1, or
// with to = 0 for all from that one on. It looks at MaxList rows behind after at most; next is
// where to go on, nil at the end.
func (r *reader) changedSince(from, to uint64, after []byte) (inos []lcfs.Ino, next []byte) {
	begin := idKey(tAside, from)
	if len(after) > 0 {
		begin = nextKey(key(tAside, after))
	}
	looked := 0
	r.scan(key(tAside), begin, func(key, _ []byte) bool {
		if to != 0 && be.Uint64(key[1:]) >= to {
			next = nil
			return false
		}
		if looked == MaxList {
			return false
		}
		looked++
		next = append(next[:0], key[1:]...)
		if ino := inodeIn(key[9:]); len(inos) == 0 || inos[len(inos)-1] != ino {
			inos = append(inos, ino)
		}
		return true
	})
	if looked < MaxList {
		next = nil
	}
	return inos, next
}

const asidePage = 1024 // changed rows that a scan of a snapshot takes at a time

// scanAt is scan for the rows of the volume as a snapshot has them: those that were changed since
// take the places of those that stand.
func (r *reader) scanAt(s uint64, prefix, from []byte, f func(key, val []byte) bool) {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	for goOn := true; goOn; {
		last := r.scanPage(s, prefix, from, func(key, val []byte) bool {
			goOn = f(key, val)
			return goOn
		})
		if last == nil {
			return
		}
		from = nextKey(last)
	}
}

// scanPage is scanAt up to the next asidePage rows that were changed since. f may see none of them:
// those that came later are not in the snapshot. Go on behind last; nil: nothing follows.
func (r *reader) scanPage(s uint64, prefix, from []byte, f func(key, val []byte) bool) (last []byte) {
	changed, last := r.changed(prefix, from)
	goOn := true
	before := func(key []byte) { // calls f for those that come before key; nil: for all
		for goOn && len(changed) > 0 && (key == nil || bytes.Compare(changed[0], key) < 0) {
			if val := r.at(s, changed[0]); val != nil {
				goOn = f(changed[0], val)
			}
			changed = changed[1:]
		}
	}
	r.scanNow(prefix, from, func(key, val []byte) bool {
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

// changed returns the next keys with notes, and the last of them if there are others behind it.
func (r *reader) changed(prefix, from []byte) (keys [][]byte, last []byte) {
	r.scanNow(notesKey(prefix), notesKey(from), func(key, _ []byte) bool {
		if len(keys) == asidePage {
			last = keys[len(keys)-1]
			return false
		}
		keys = append(keys, slices.Clone(key[1:]))
		return true
	})
	return keys, last
}
