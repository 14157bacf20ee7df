package snapshots

import (
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	// tellEvery is more than the time that chunkservers need to erase replicas and report their new
	// free space.
	tellEvery = 3 * time.Second
	// eraseFor is the longest wait for erasing before another snapshot is dropped.
	eraseFor = 30 * time.Second
	// worthwhile is the least gain, in bytes, for which a snapshot is dropped: the space that one
	// new chunk needs.
	worthwhile = lcfs.MaxChunkSize
	// fullFor is how long the disk of this master's state must be full before a snapshot is
	// dropped. Another master with space may take the lead meanwhile, and freed space takes a
	// moment to become usable.
	fullFor = 5 * time.Second
)

// Room reports on the chunkservers' disk space.
type Room interface {
	// LowOnSpace reports whether the chunkservers are nearly full.
	LowOnSpace() bool
	// Erasing reports whether chunkservers still have replicas to erase.
	Erasing() bool
	// Refilling reports whether lost chunks are coming back, or wait for that. They take more room
	// at first, and dropping a snapshot does not free its lost bytes.
	Refilling() bool
	// Pinned returns the bytes of garbage in chunks that scheduled snapshots keep from compaction.
	Pinned() int64
}

// Yielded counts the snapshots that were dropped early in this term because disks were full, with
// the time of the last one.
type Yielded struct {
	Count int
	Last  time.Time
}

// Yielded returns the count of snapshots that were dropped early.
func (m *Manager) Yielded() Yielded {
	if y := m.yielded.Load(); y != nil {
		return *y
	}
	return Yielded{}
}

// Yield is called when an allocation fails for lack of space. It arranges for the oldest scheduled
// snapshots to be dropped early, and reports whether space may become free soon.
func (m *Manager) Yield() bool {
	_, all := m.readScheduleAndSnapshots()
	if !m.wouldDroppingFreeEnough(all) && m.sinceFreed() > tellEvery {
		return false
	}
	m.refused.Store(true)
	return true
}

// sinceFreed returns the time since a snapshot was last freed, at most since the Manager was
// created.
func (m *Manager) sinceFreed() time.Duration {
	return time.Since(m.began) - time.Duration(m.freed.Load())
}

// wouldDroppingFreeEnough reports whether enough space becomes free when all snapshots go that
// are neither manual nor protected, or are already dropped. Bytes are charged to the newest
// snapshot that holds them, so bytes charged to the other snapshots stay.
func (m *Manager) wouldDroppingFreeEnough(all []state.Snapshot) bool {
	bytes, some, protected := int64(0), false, m.listProtected()
	if len(protected) == 0 { // the newest snapshot pins this garbage, too
		bytes = m.Room.Pinned()
	}
	for _, s := range all {
		if !s.IsManual() && !isAmong(s, protected) || s.Going {
			bytes, some = bytes+s.Bytes, true
		}
	}
	return some && bytes >= worthwhile
}

// CountYielding counts the scheduled snapshots that may be dropped if the chunkservers run full,
// and the restored ones among them.
func (m *Manager) CountYielding() (n, restored int) {
	_, all := m.readScheduleAndSnapshots()
	if !m.wouldDroppingFreeEnough(all) {
		return 0, 0
	}
	protected := m.listProtected()
	for _, s := range selectScheduled(all) {
		if isAmong(s, protected) {
			continue
		}
		if n++; s.Predates(m.Term.Cluster().Incarnation) {
			restored++
		}
	}
	return n, restored
}

// makeRoom drops the oldest temporary snapshot, or else the oldest scheduled one, if space is low
// and none is about to become free anyway. That includes the masters' own disks, where the names
// that only snapshots hold take space. Protected snapshots stay. A restored snapshot goes only if a
// program or a master finds no room: it may be the reason for the restore.
func (m *Manager) makeRoom(now time.Time) error {
	refused, full := m.refused.Swap(false), m.Term.State.IsFull()
	if !refused && !full && (!m.Room.LowOnSpace() || m.Room.Refilling()) {
		m.short = time.Time{}
		return nil
	}
	if m.short.IsZero() {
		m.short = now
	}
	_, all := m.readScheduleAndSnapshots()
	if waited := now.Sub(m.short); !(full && waited >= fullFor) &&
		(!m.wouldDroppingFreeEnough(all) || m.sinceFreed() < tellEvery || m.Room.Erasing() && waited < eraseFor) {
		return nil
	}
	protected := m.listProtected()
	all = slices.DeleteFunc(all, func(s state.Snapshot) bool { return isAmong(s, protected) })
	var oldest *state.Snapshot
	for i := range all {
		if all[i].Going {
			return nil
		}
		if !all[i].IsManual() && (oldest == nil || all[i].IsTemporary() && !oldest.IsTemporary()) {
			oldest = &all[i]
		}
	}
	if oldest == nil {
		return nil
	}
	if !refused && !full && oldest.Scheduled && oldest.Predates(m.Term.Cluster().Incarnation) {
		m.short = time.Time{} // so that a refusal waits for erasures first
		return nil
	}
	m.log.Warn("disks run full: a snapshot goes before its time", "name", oldest.Name)
	m.short = now
	if oldest.Scheduled {
		m.yielded.Store(&Yielded{m.Yielded().Count + 1, now})
	}
	return m.dropSnapshot(*oldest)
}
