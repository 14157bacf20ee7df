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
	// recentEventEvery is the least time between two events about recent snapshots that give way. A
	// busy cluster may drop one each minute.
	recentEventEvery = time.Hour
)

// Room reports on the chunkservers' disk space.
type Room interface {
	// LowOnSpace reports whether the chunkservers are nearly full.
	LowOnSpace() bool
	// IsCrowded is LowOnSpace with a wider margin.
	IsCrowded() bool
	// RoomAboveSpare returns the bytes that programs can write until LowOnSpace.
	RoomAboveSpare() int64
	// Erasing reports whether chunkservers still have replicas to erase.
	Erasing() bool
	// IsRecovering reports whether full chunkservers may yet get room after an outage.
	IsRecovering() bool
	// Unrepaired returns the bytes that repair will copy as soon as it finds room.
	Unrepaired() int64
	// Refilling reports whether lost chunks are coming back, or wait for that. They take more room
	// at first, and dropping a snapshot does not free its lost bytes.
	Refilling() bool
	// Pinned returns the bytes of garbage in chunks that scheduled snapshots keep from compaction.
	Pinned() int64
	// RecentGarbage returns the bytes of garbage that go with the recent snapshots.
	RecentGarbage() int64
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

// RecentYield is a recent snapshot that has given way.
type RecentYield struct {
	Name string
	At   time.Time
}

// RecentYield returns the snapshot for the latest event about recent snapshots that give way. It is
// zero if none has gone early in this term.
func (m *Manager) RecentYield() RecentYield {
	if y := m.recentYield.Load(); y != nil {
		return *y
	}
	return RecentYield{}
}

// dropRecentEarly drops a recent snapshot because room is short.
func (m *Manager) dropRecentEarly(s state.Snapshot) error {
	err := m.dropSnapshot(s)
	if err == nil && time.Since(m.RecentYield().At) >= recentEventEvery {
		m.recentYield.Store(&RecentYield{s.Name, time.Now()})
	}
	return err
}

// Yield is called when an allocation fails for lack of space. It arranges for the oldest scheduled
// snapshots to be dropped early, and reports whether space may become free soon.
func (m *Manager) Yield() bool {
	_, all := m.readScheduleAndSnapshots()
	if !hasRecent(all) && !m.wouldDroppingFreeEnough(all) && m.sinceFreed() > tellEvery {
		return false
	}
	m.refused.Store(true)
	return true
}

// YieldRecent is Yield for a volume that has used up its share. Only the recent snapshots go.
func (m *Manager) YieldRecent() bool {
	_, all := m.readScheduleAndSnapshots()
	if !m.isRecentWorthDropping(all) {
		return false
	}
	m.pressed.Store(true)
	return true
}

// isRecentWorthDropping reports whether the recent snapshots take the room of a chunk.
func (m *Manager) isRecentWorthDropping(all []state.Snapshot) bool {
	return hasRecent(all) && m.sumRecentBytes(all) >= worthwhile
}

// sumRecentBytes returns the space that becomes free when all recent snapshots go, about.
func (m *Manager) sumRecentBytes(all []state.Snapshot) int64 {
	bytes := m.Room.RecentGarbage()
	for _, s := range all {
		if s.Recent {
			bytes += s.Bytes
		}
	}
	return bytes
}

// IsCrowded reports whether the recent snapshots give way, as room is short.
func (m *Manager) IsCrowded() bool { return m.crowded.Load() }

// sinceFreed returns the time since a snapshot was last freed, at most since the Manager was
// created.
func (m *Manager) sinceFreed() time.Duration {
	return time.Since(m.began) - time.Duration(m.freed.Load())
}

// wouldDroppingFreeEnough reports whether dropping snapshots gives programs the room of a chunk.
// Repairs take their room before programs get any.
func (m *Manager) wouldDroppingFreeEnough(all []state.Snapshot) bool {
	return m.sumYieldingBytes(all)-m.Room.Unrepaired() >= worthwhile
}

// sumYieldingBytes returns the space that becomes free when all snapshots go that may yield and are
// not protected, or are already dropped. Bytes are charged to the newest snapshot that holds them,
// so bytes charged to the other snapshots stay.
func (m *Manager) sumYieldingBytes(all []state.Snapshot) int64 {
	bytes, some, protected := int64(0), false, m.listProtected()
	if len(protected) == 0 { // the newest snapshot pins this garbage, too
		bytes = m.Room.Pinned()
	}
	for _, s := range all {
		yields := s.MayYield() && !isAmong(s, protected)
		if yields || s.Going {
			bytes, some = bytes+s.Bytes, true
		}
	}
	if !some {
		return 0
	}
	return bytes
}

// CountYielding counts the scheduled snapshots that may be dropped if the chunkservers run full,
// and the restored ones among them.
func (m *Manager) CountYielding() (n, restored int) {
	_, all := m.readScheduleAndSnapshots()
	if m.sumYieldingBytes(all) < worthwhile {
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

// makeRoom drops snapshots if space is low: all recent ones at once, and then one other at a time.
// That includes the masters' own disks, where the names that only snapshots hold take space.
func (m *Manager) makeRoom(now time.Time) error {
	refused, full := m.refused.Swap(false), m.Term.State.IsFull()
	pressed := m.pressed.Swap(false) || m.IsMasterShort()
	isUrgent := refused || full
	isLow := m.Room.LowOnSpace() && !m.Room.Refilling()
	if !isUrgent && !isLow && !pressed {
		m.short = time.Time{}
		return m.thinRecent(now)
	}
	m.crowded.Store(true)
	m.thinned = now
	found, err := m.dropAllRecent()
	if found || m.short.IsZero() { // their room must arrive before another snapshot goes
		m.short = now
	}
	isNeeded := isUrgent || isLow
	if found || !isNeeded {
		return err
	}
	_, all := m.readScheduleAndSnapshots()
	isLongFull := full && now.Sub(m.short) >= fullFor
	mustWait := m.Room.IsRecovering() || m.isRoomComing(now.Sub(m.short))
	isWorthwhile := m.wouldDroppingFreeEnough(all) && !mustWait
	if !isLongFull && !isWorthwhile {
		return nil
	}
	return m.dropOldest(all, isUrgent, now)
}

// isRoomComing reports whether the room of the last dropped snapshot may be yet to arrive.
func (m *Manager) isRoomComing(waited time.Duration) bool {
	isErasing := waited < eraseFor && m.Room.Erasing()
	return m.sinceFreed() < tellEvery || isErasing
}

// thinRecent drops the oldest recent snapshot while room is short, and the recent snapshots hold
// more than is free above the spare room. The more they hold, the earlier before LowOnSpace that
// begins, so that programs need not wait. A few bytes may stay until then.
func (m *Manager) thinRecent(now time.Time) error {
	_, all := m.readScheduleAndSnapshots()
	isFreeing := slices.ContainsFunc(all, func(s state.Snapshot) bool { return s.Recent && s.Going })
	isShort := m.isRecentWorthDropping(all) && m.Room.IsCrowded() && !m.Room.Refilling()
	costsRoom := isShort && m.sumRecentBytes(all) > m.Room.RoomAboveSpare()
	isCrowded := costsRoom || m.IsMasterCrowded()
	m.crowded.Store(isCrowded)
	recent := selectRecent(all)
	if !isCrowded || len(recent) == 0 {
		return nil
	}
	awaitsErasures := costsRoom && m.isRoomComing(now.Sub(m.thinned))
	if isFreeing || awaitsErasures {
		return nil
	}
	m.thinned = now
	return m.dropRecentEarly(recent[0])
}

// dropOldest drops the oldest temporary snapshot, or else the oldest scheduled one, unless one is
// being freed. Protected snapshots stay. A restored snapshot goes only if a program or a master
// finds no room: it may be the reason for the restore.
func (m *Manager) dropOldest(all []state.Snapshot, isUrgent bool, now time.Time) error {
	if slices.ContainsFunc(all, func(s state.Snapshot) bool { return s.Going }) {
		return nil
	}
	protected := m.listProtected()
	all = slices.DeleteFunc(all, func(s state.Snapshot) bool { return !s.MayYield() || isAmong(s, protected) })
	if len(all) == 0 {
		return nil
	}
	oldest := all[max(0, slices.IndexFunc(all, func(s state.Snapshot) bool { return s.IsTemporary() }))]
	if !isUrgent && oldest.Scheduled && oldest.Predates(m.Term.Cluster().Incarnation) {
		m.short = time.Time{} // so that a refusal waits for erasures first
		return nil
	}
	m.log.Warn("disks run full: a snapshot goes before its time", "name", oldest.Name)
	m.short = now
	if oldest.Scheduled {
		m.yielded.Store(&Yielded{m.Yielded().Count + 1, now})
	}
	return m.dropSnapshot(oldest)
}
