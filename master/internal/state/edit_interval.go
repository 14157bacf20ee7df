package state

import (
	"bytes"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// The limits of an interval. The last two apply in a further volume with a quota.
const (
	maxTransientRows = 50_000
	// Each transient row needs so many bytes of the volume's allowance.
	allowancePerTransientRow = 2 << 10
	// All rows together take at most so many times the allowance. That stops a changed program,
	// which could pass new names off as resealed ones.
	allowancesForEdits = 4
)

// An interval holds a volume's edits from one readable snapshot to the next one, or to the present.
// It is valid during one command, which must end with saveTotals.
type interval struct {
	h       *history
	volume  lcfs.VolumeNumber
	base    uint64   // the snapshot at its beginning
	dropped []uint64 // the snapshots within it, oldest first: they may still have rows

	// loadTotals sets these fields.
	totals *editTotals
	limits editTotals
}

// findInterval returns the interval that begins with the last readable snapshot before s. ok is
// false if there is none, or if that snapshot is older than WithEdits.
func (h *history) findInterval(n lcfs.VolumeNumber, s uint64) (v interval, ok bool) {
	all := h.timeline()
	v = interval{h: h, volume: n, base: all.before(s).newestReadable(n)}
	for _, e := range all[len(all.before(v.base+1)):] {
		if !e.scope.Includes(n) {
			continue
		}
		if !e.going {
			break
		}
		v.dropped = append(v.dropped, e.number)
	}
	return v, v.base != 0 && v.base >= h.m.totals.EditsFrom
}

func (v *interval) hasRow(s EditSubject) bool {
	has := func(snapshot uint64) bool { return v.h.get(s.key(v.volume, snapshot)) != nil }
	return has(v.base) || slices.ContainsFunc(v.dropped, has)
}

// isInSnapshots reports whether the base or an older snapshot has an inode.
func (v *interval) isInSnapshots(ino lcfs.Ino) bool {
	s := v.h.newestSnapshotWithPart(v.base, inodePart{ino: ino}, nil)
	return s != 0 && v.h.newestSnapshotWithName(s, ino) != 0
}

func (v *interval) loadTotals() {
	if v.totals != nil {
		return
	}
	totals, _ := readRow(&v.h.reader, editTotalsKey(v.base, v.volume), parseRecord[editTotals])
	v.totals, v.limits = &totals, editTotals{Bytes: math.MaxInt64, Transient: maxTransientRows}
	if row, further := v.h.furtherVolume(v.volume); further {
		if p, _ := v.h.project(row.Project); p.Quota != (lcfs.Amount{}) {
			allowance := min(max(p.metadataAllowance(), row.Tolerated), math.MaxInt64/allowancesForEdits)
			v.limits.Bytes = allowancesForEdits * allowance
			v.limits.Transient = min(maxTransientRows, allowance/allowancePerTransientRow)
		}
	}
}

func (v *interval) saveTotals() {
	if v.totals == nil {
		return
	}
	if key, val := editTotalsKey(v.base, v.volume), encodeRecord(nil, v.totals); !bytes.Equal(v.h.get(key), val) {
		v.h.put(key, val)
	}
}

// extendRow appends new edits, which may be nil, to a subject's row. It first moves the subject's
// rows of the dropped snapshots there, so that the edits stay in order.
func (v *interval) extendRow(s EditSubject, added *EditRow) {
	v.loadTotals()
	var row EditRow
	key := s.key(v.volume, v.base)
	old := v.h.get(key)
	if old != nil {
		row = mustParse(key, old, parseRecord[EditRow])
		v.totals.countRow(&row, len(key)+len(old), -1)
	}
	for _, snapshot := range v.dropped {
		from := s.key(v.volume, snapshot)
		if later, ok := readRow(&v.h.reader, from, parseRecord[EditRow]); ok {
			row.extend(&later, v.h.m.totals.touches)
			v.h.del(from)
		}
	}
	if added != nil {
		row.extend(added, v.h.m.totals.touches)
	}
	if val := v.admitRow(s, &row, len(key)); !bytes.Equal(val, old) {
		v.h.put(key, val)
	}
}

// admitRow counts a row and returns its value. It returns gone for a row that says nothing, or that
// finds no room.
func (v *interval) admitRow(s EditSubject, row *EditRow, keySize int) []byte {
	row.transient = row.removed && !v.beganWith(s, row)
	if row.transient && (len(row.Edits) == 0 || v.isCreatorsOwn(row)) {
		return gone
	}
	v.h.buf = encodeRecord(v.h.buf[:0], row)
	size := keySize + len(v.h.buf)
	if v.totals.Bytes+int64(size) <= v.limits.Bytes && (!row.transient || v.totals.Transient < v.limits.Transient) {
		v.totals.countRow(row, size, 1)
		return bytes.Clone(v.h.buf)
	}
	for _, e := range row.Edits {
		if e.Kind == EditUnlink {
			v.totals.countForgotten(e.Machine, 1)
		}
	}
	if !row.transient { // this gap can mislead an undo for any machine
		v.totals.countForgotten(0, 1)
	}
	return gone
}

// isCreatorsOwn reports whether a transient row is only about files that would have stayed private
// without the dropped snapshots. Recent snapshots would otherwise fill the interval with the rows
// of all files that have lived for a minute.
func (v *interval) isCreatorsOwn(row *EditRow) bool {
	mayLackRows := v.totals.Transient >= v.limits.Transient || len(v.totals.Forgotten) > 0
	if !v.h.m.totals.recent || len(v.dropped) == 0 || mayLackRows {
		return false
	}
	left := maxOwnSearch
	return v.hasOnlyOwnEdits(row, row.Edits[0].Machine, &left)
}

// maxOwnSearch is the number of inodes after which the row of a large directory simply stays.
const maxOwnSearch = 64

// hasOnlyOwnEdits reports whether a row is only about inodes that m has created in the interval,
// and that no other machine has changed. That includes all below a directory, whose row may lead to
// the work of others. It takes one from left for each inode.
func (v *interval) hasOnlyOwnEdits(row *EditRow, m MachineID, left *int) bool {
	return !slices.ContainsFunc(row.Edits, func(e Edit) bool {
		*left--
		isOwn := e.Machine == m && v.h.creatorOf(e.Ino) == m && !v.isInSnapshots(e.Ino)
		return *left < 0 || !isOwn || !v.isUntouchedByOthers(e.Ino, m, left)
	})
}

// isUntouchedByOthers is hasOnlyOwnEdits for the rows of an inode and of the names in it.
func (v *interval) isUntouchedByOthers(ino lcfs.Ino, m MachineID, left *int) bool {
	for _, snapshot := range append([]uint64{v.base}, v.dropped...) {
		keys := v.h.keysWithPrefix(EditSubject{Ino: ino}.key(v.volume, snapshot), maxOwnSearch+1)
		if len(keys) > maxOwnSearch {
			return false
		}
		for _, key := range keys {
			row, _ := readRow(&v.h.reader, key, parseRecord[EditRow])
			isForeign := slices.ContainsFunc(row.Edits, func(e Edit) bool { return e.Machine != m })
			hidesOthers := subjectOfKey(key).Name != "" && !v.hasOnlyOwnEdits(&row, m, left)
			if isForeign || hidesOthers {
				return false
			}
		}
	}
	return true
}

// beganWith reports whether a snapshot has the subject. It cannot look a name up, because the
// snapshot may have the name under an older key.
func (v *interval) beganWith(s EditSubject, row *EditRow) bool {
	if s.Name == "" {
		return v.isInSnapshots(s.Ino)
	}
	return len(row.Edits) > 0 && row.Edits[0].Kind == EditUnlink && v.isInSnapshots(row.Edits[0].Ino)
}

// countHiddenGaps counts a forgotten change for each project that s lacks; s is dropped or
// temporary. Edits are missing there, and mounts learn that only from a snapshot that they see. No
// count is needed if such a neighbour of s lacks the project, too, or if it has come and gone.
func (h *history) countHiddenGaps(s uint64) {
	all := slices.DeleteFunc(slices.Clone(h.timeline()), func(e timelineEntry) bool { return e.going || e.temporary })
	later := all[len(all.before(s)):]
	for _, key := range h.keysWithPrefix(idKey(tOmission, s), lcfs.MaxProjects) {
		top := mustParse(key, h.get(key), parseRecord[omission]).Top
		id, n := lcfs.ProjectID(be.Uint64(key[len(key)-8:])), h.volumeOfInode(top)
		lacks := func(snapshot uint64) bool { return h.get(omissionKey(snapshot, id)) != nil }
		next := slices.IndexFunc(later, func(e timelineEntry) bool { return e.scope.Includes(n) })
		if lacks(all.before(s).newest(n)) || next >= 0 && lacks(later[next].number) {
			continue
		}
		v, ok := h.findInterval(n, s)
		if ok && h.hasVolume(n) && (h.getCurrent(meta.Inodes.Key(top)) != nil || v.isInSnapshots(top)) {
			v.loadTotals()
			v.totals.countForgotten(0, 1)
			v.saveTotals()
		}
	}
}

// markOlderEdits runs when the cluster gets WithTouches: any machine may have destroyed work since
// the newest snapshots, without the edits that show it.
func (h *history) markOlderEdits() {
	for _, row := range append(h.volumes(), Volume{}) {
		if v, ok := h.findInterval(row.Number, math.MaxUint64); ok {
			v.loadTotals()
			v.totals.addWriter(Writer{})
			v.saveTotals()
		}
	}
}

// freeEdits moves about limit edit rows of the dropped snapshot s to the bases of their intervals,
// or deletes them if there is none. It reports whether s may have more.
func (h *history) freeEdits(s uint64, limit int) (more bool) {
	for limit > 0 {
		key, val := h.firstRowFrom(idKey(tEditTotals, s), nil)
		if key == nil {
			return false
		}
		n := lcfs.VolumeNumber(be.Uint32(key[len(key)-4:]))
		v, inherits := h.findInterval(n, s)
		inherits = inherits && h.hasVolume(n)
		cost := max(1, len(v.dropped)) // of one row
		most := max(1, limit/cost)
		rows := h.keysWithPrefix(editsPrefix(n, s), most)
		if inherits {
			v.loadTotals()
			for _, row := range rows {
				v.extendRow(subjectOfKey(row), nil)
			}
		} else {
			h.delAll(rows)
		}
		if len(rows) < most {
			if h.del(key); inherits {
				v.totals.inherit(new(mustParse(key, val, parseRecord[editTotals])))
			}
		}
		v.saveTotals()
		limit -= 1 + cost*len(rows)
	}
	return true
}
