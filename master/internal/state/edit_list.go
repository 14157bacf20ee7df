package state

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
)

// ListedEdits is an EditRow with its key.
type ListedEdits struct {
	Snapshot uint64
	EditSubject
	EditRow
}

// EditPage is a result of View.ListEdits.
type EditPage struct {
	Rows []ListedEdits
	Next []byte // nil on the last page
	// Forgotten counts the removed names whose rows found no room; machine 0 counts other gaps.
	// Only the last page has it, so that no name counts twice.
	Forgotten map[MachineID]int64
	Writers   []Writer // only on the last page of all subjects

	left int // lookups, rows and edits that the page may still cost
}

// EditsFrom returns the number from which snapshots have edits, or 0 before WithEdits.
func (v *View) EditsFrom() uint64 { return v.r.m.totals.EditsFrom }

// ListEdits returns a page of the volume's edits between two snapshots; until = 0 is the present.
// If only is not empty, it has the inodes of the wanted subjects, sorted and without repeats. from
// is the Next of the previous page. The newest snapshot comes first, because rows move only to
// older ones.
func (v *View) ListEdits(since, until uint64, only []lcfs.Ino, from []byte) *EditPage {
	page, prefix := &EditPage{left: MaxList}, volumeKey(tEdits, v.r.volume)
	until = cmp.Or(until, math.MaxUint64)
	newest := until - 1
	if len(from) >= 8 {
		newest = be.Uint64(from)
	}
	for _, s := range slices.Backward(v.r.snapshotsWithEdits(since, newest)) {
		var begin []byte
		if s == newest {
			begin = slices.Concat(prefix, from)
		}
		if next := page.addSnapshot(v.r, s, only, begin); next != nil {
			page.Next = next[len(prefix):]
			return page
		}
	}
	page.Forgotten = map[MachineID]int64{}
	var sum editTotals
	if !v.r.m.totals.touches {
		sum.addWriter(Writer{})
	}
	row, further := v.r.furtherVolume(v.r.volume)
	isOutside := func(s Snapshot) bool { return s.Number < since || s.Number >= until }
	for _, s := range slices.DeleteFunc(v.r.snapshots(), isOutside) {
		totals, _ := readRow(v.r, editTotalsKey(s.Number, v.r.volume), parseRecord[editTotals])
		for _, f := range totals.Forgotten {
			page.Forgotten[f.Machine] += f.Count
		}
		for i := 0; i < len(totals.Writers) && len(only) == 0; i++ {
			sum.addWriter(totals.Writers[i])
		}
		// The mounts cannot see that a snapshot lacks their whole volume.
		if further && since != 0 && v.r.m.totals.touches && v.r.get(omissionKey(s.Number, row.Project)) != nil {
			page.Forgotten[0] = max(page.Forgotten[0], 1)
		}
	}
	page.Writers = sum.Writers
	return page
}

// snapshotsWithEdits returns the snapshots from..to under which the volume has rows, oldest first.
func (r *reader) snapshotsWithEdits(from, to uint64) (list []uint64) {
	prefix := volumeKey(tEdits, r.volume)
	key, _ := r.firstRowFrom(prefix, editsPrefix(r.volume, from))
	for key != nil && be.Uint64(key[len(prefix):]) <= to {
		list = append(list, be.Uint64(key[len(prefix):]))
		key, _ = r.firstRowFrom(prefix, keyBehindPrefix(key[:editsPrefixSize]))
	}
	return list
}

// addSnapshot adds the rows of a snapshot from a key on. If the page gets full, it returns the key
// at which to go on.
func (p *EditPage) addSnapshot(r *reader, snapshot uint64, only []lcfs.Ino, from []byte) (next []byte) {
	add := func(key, val []byte) bool {
		if p.left <= 0 {
			next = slices.Clone(key)
			return false
		}
		row := mustParse(key, val, parseRecord[EditRow])
		if p.left -= 1 + len(row.Edits); len(row.Edits) > 0 {
			p.Rows = append(p.Rows, ListedEdits{snapshot, subjectOfKey(key), row})
		}
		return true
	}
	if len(only) == 0 {
		r.scan(editsPrefix(r.volume, snapshot), from, add)
	}
	for _, ino := range only {
		prefix := EditSubject{Ino: ino}.key(r.volume, snapshot)
		if bytes.Compare(keyBehindPrefix(prefix), from) <= 0 {
			continue
		}
		if p.left--; p.left <= 0 {
			return prefix
		}
		if r.scan(prefix, from, add); next != nil {
			break
		}
	}
	return next
}
