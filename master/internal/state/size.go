package state

import (
	"io"
	"math"
	"path/filepath"
	"slices"
	"syscall"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const (
	rowOverhead = 64 // estimated bytes of a row's key and of its place in a page
	// A deletion needs new pages before it frees old ones. So the state counts as full while its
	// disk still has this many bytes, or one part in headroomShare of a smaller state.
	mostHeadroom  = 16 << 20
	headroomShare = 8
)

var _ consensus.Trimmable = (*Machine)(nil)

// Size returns the bytes of the store's pages that are in use, and an estimate for the rows that
// the store lacks. These rows may replace stored ones.
func (m *Machine) Size() (stored, unsaved int64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.stored, m.estimateOverlay()
}

// estimateOverlay returns the bytes that the overlay would add to the store. The caller holds mu.
func (m *Machine) estimateOverlay() int64 {
	rows, size := m.measureOverlay()
	return int64(rows*rowOverhead + size + size/4)
}

// FileSize returns the bytes of the store's file, which never shrinks. The hole that bbolt may
// leave at the end takes no room, and does not count.
func (m *Machine) FileSize() int64 {
	var st syscall.Stat_t
	if syscall.Stat(filepath.Join(m.cfg.Dir, fileName), &st) != nil {
		return 0
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	return min(st.Size, max(st.Blocks*512, m.store.Size())) // a filesystem may compress
}

// measureDisk finds out how large the store could get.
func (m *Machine) measureDisk() {
	most := int64(math.MaxInt64)
	if st := m.disk.Of(m.cfg.Dir); st.Blocks > 0 {
		most = disk.SpaceOf(st).Free + m.FileSize()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mostStored = most
	m.checkHeadroom()
}

// checkHeadroom updates noHeadroom. The caller holds mu.
func (m *Machine) checkHeadroom() {
	m.noHeadroom.Store(m.stored+m.estimateOverlay()+min(mostHeadroom, m.stored/headroomShare) > m.mostStored)
}

// SavedIndex implements consensus.Trimmable.
func (m *Machine) SavedIndex() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.saved
}

// Rehearse implements consensus.Trimmable. It copies the newest generation instead of freezing it:
// see flush.
func (m *Machine) Rehearse(w io.Writer) error {
	m.mu.RLock()
	base, err := m.store.Read()
	gens, newest := slices.Clone(m.gens), mergeGenerations(m.gens[len(m.gens)-1:])
	m.mu.RUnlock()
	if err != nil {
		return lcfs.E("snapshot", lcfs.IO, err)
	}
	gens[len(gens)-1] = newest
	s := &stateSnapshot{gens, base}
	defer s.Release()
	return s.Stream(w)
}

// AddKeptMetadata adds to sums the bytes of the rows that exist only for snapshots, by further
// volume. It reads one page of rows from a key on; nil is the start. It returns the key of the next
// page, or nil.
func (v *View) AddKeptMetadata(sums map[lcfs.VolumeNumber]int64, from []byte, page int) (next []byte) {
	if v.r.m.totals.format < volumeFormat {
		return nil
	}
	for _, t := range []table{tEdits, tOldRow, tNotes} { // in the order of their keys
		if next != nil || from != nil && table(from[0]) > t {
			continue
		}
		v.r.scan(tableKey(t), from, func(key, val []byte) bool {
			if page--; page < 0 {
				next = slices.Clone(key)
			} else if n := v.r.volumeOfKeptRow(key); n != lcfs.FirstVolume {
				sums[n] += int64(len(key) + len(val))
			}
			return next == nil
		})
	}
	return next
}

func (r *reader) volumeOfKeptRow(key []byte) lcfs.VolumeNumber {
	switch table(key[0]) {
	case tEdits:
		return lcfs.VolumeNumber(be.Uint32(key[1:]))
	case tOldRow:
		return r.volumeOfInode(inodeOfKey(key[1+8:]))
	}
	return r.volumeOfInode(inodeOfKey(key[1:]))
}
