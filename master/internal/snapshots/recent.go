package snapshots

import (
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	maxRecent = 120 // that the schedule may keep
	// An expired snapshot stays until no mount has read it for so many minutes.
	graceMinutes = 10
	// maxWithExpired leaves places for the snapshots that are being freed.
	maxWithExpired = state.MaxRecent - 10
)

// selectRecent returns the recent snapshots that are not dropped.
func selectRecent(all []state.Snapshot) []state.Snapshot {
	return slices.DeleteFunc(slices.Clone(all), func(s state.Snapshot) bool { return !s.Recent || s.Going })
}

// recentWish is what the state says about recent snapshots.
type recentWish struct {
	keep      int
	isOn      bool
	base      time.Time // of the newest recent snapshot, or else the newest scheduled one, or zero
	isChanged bool      // since then
	recent    []state.Snapshot
}

func (m *Manager) readRecentWish() (w recentWish) {
	m.Term.View(func(v *state.View) {
		all := v.Snapshots()
		w.keep, w.recent = v.RecentToKeep(), selectRecent(all)
		w.isOn = w.keep > 0 && !v.Schedule().IsOff()
		// Other snapshots may go at any moment, so they spare no recent one.
		bases := append(selectScheduled(all), w.recent...)
		if n := len(bases); n > 0 {
			w.base, w.isChanged = time.Unix(0, bases[n-1].Taken), v.HasChangedSince(bases[n-1].Number)
		} else {
			w.isChanged = v.Counters().Inodes > 1
		}
	})
	return w
}

// followRecent takes a recent snapshot if one is due, and drops those that no command needs.
func (m *Manager) followRecent(now time.Time) error {
	w := m.readRecentWish()
	isDue := m.isRecentDue(w, now) && !m.crowded.Load()
	if isDue {
		m.flushBriefly()
	}
	m.requests.Lock() // so that none is taken after recent=0 has dropped all
	defer m.requests.Unlock()
	w = m.readRecentWish()
	for _, s := range listUnneeded(w.recent, w.keep, now, graceMinutes*m.Minute, m.reads.findLast) {
		if err := m.dropSnapshot(s); err != nil {
			return err
		}
	}
	if !isDue || !w.isOn {
		return nil
	}
	m.minute, m.filled = now.Truncate(m.Minute), time.Time{} // if it has to yield, the next one waits
	return m.takeRecent(now)
}

// TakeLastRecent takes the snapshot that the next minute would bring, for a master that stops. So
// it has the right time, and comes before the changes of the next mount. A minute gets at most two,
// or short mounts would push out the last hour.
func (m *Manager) TakeLastRecent() error {
	m.requests.Lock()
	defer m.requests.Unlock()
	w, now := m.readRecentWish(), time.Now()
	hasTwo := len(w.recent) > 1 && w.recent[len(w.recent)-2].Taken >= now.Truncate(m.Minute).UnixNano()
	isWanted := w.isOn && w.isChanged && !w.base.IsZero()
	if !isWanted || hasTwo || m.crowded.Load() {
		return nil
	}
	return m.takeRecent(now)
}

func (m *Manager) takeRecent(now time.Time) error {
	_, err := m.takeNamed(lcfs.RecentPrefix+now.Format(bySecond), true, state.AllVolumes,
		func(name string) state.Command { return &state.TakeRecent{Name: name} })
	return err
}

// isRecentDue says yes at the beginning of a minute that follows changes. The very first snapshot
// waits until the files are nearly a minute old, so that a short-lived volume gets none.
func (m *Manager) isRecentDue(w recentWish, now time.Time) bool {
	minute := now.Truncate(m.Minute)
	if !w.isOn || !w.isChanged {
		m.minute = minute
		return false
	}
	if w.base.IsZero() {
		if m.filled.IsZero() {
			m.filled = now
		}
		return now.Sub(m.filled) >= m.Minute-min(2*lookEvery, m.Minute/2)
	}
	if m.minute.IsZero() { // an earlier leader has taken it
		m.minute = w.base.Truncate(m.Minute)
	}
	return !minute.Equal(m.minute)
}

// listUnneeded returns the recent snapshots that go. All but the newest keep are expired: no
// command chooses them. They stay until they have been neither listed nor read for the time grace.
func listUnneeded(recent []state.Snapshot, keep int, now time.Time, grace time.Duration,
	lastRead func(snapshot uint64) time.Time) (unneeded []state.Snapshot) {
	isPast := func(t time.Time) bool { return now.Sub(t).Abs() >= grace } // the clock may be set back
	var waiting []state.Snapshot
	for i, s := range recent[:max(0, len(recent)-keep)] {
		isUnused := isPast(time.Unix(0, recent[i+keep].Taken)) && isPast(lastRead(s.Number))
		if keep == 0 || isUnused {
			unneeded = append(unneeded, s)
		} else {
			waiting = append(waiting, s)
		}
	}
	slices.SortStableFunc(waiting, func(a, b state.Snapshot) int {
		return lastRead(a.Number).Compare(lastRead(b.Number))
	})
	return append(unneeded, waiting[:max(0, len(waiting)+keep-maxWithExpired)]...)
}

// dropAllRecent drops the recent snapshots. It reports whether there are any, also among those that
// are being freed.
func (m *Manager) dropAllRecent() (found bool, _ error) {
	_, all := m.readScheduleAndSnapshots()
	for _, s := range selectRecent(all) {
		if err := m.dropRecentEarly(s); err != nil {
			return true, err
		}
	}
	return hasRecent(all), nil
}

func hasRecent(all []state.Snapshot) bool {
	return slices.ContainsFunc(all, func(s state.Snapshot) bool { return s.Recent })
}

// NoteRead records that a mount has read a snapshot that exists.
func (m *Manager) NoteRead(snapshot uint64) { m.reads.note(snapshot) }

// readTimes remembers when mounts have last read each snapshot.
type readTimes struct {
	began time.Time // an earlier leader may have served any snapshot until then

	mu   sync.Mutex
	last map[uint64]time.Time
}

func (r *readTimes) note(snapshot uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last[snapshot] = time.Now()
}

func (r *readTimes) forget(snapshot uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.last, snapshot)
}

func (r *readTimes) findLast(snapshot uint64) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, ok := r.last[snapshot]; ok {
		return at
	}
	return r.began
}
