package snapshots

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"lcfs/internal/synclog"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/wait"
)

const (
	lookEvery  = time.Second
	againAfter = time.Minute // pause of the schedule after a failure
)

// Config holds the parts of the leader that a Manager needs.
type Config struct {
	Term   *term.Term
	Mounts Mounts
	Room   Room
	// IsMasterCrowded reports whether the masters' disks have little room for further rows.
	IsMasterCrowded func() bool
	// IsMasterShort reports whether a volume may soon be refused for those disks.
	IsMasterShort func() bool
	// SyncLog is empty at each snapshot; nil unless the volume is local.
	SyncLog *synclog.Log
	// Minute is the time between two recent snapshots; 0 = a minute.
	Minute time.Duration
}

// Mounts is the interface to the mounts, which hold changes that the masters do not have yet.
type Mounts interface {
	// Flush asks the mounts in a scope to send their pending changes, and returns when they have or
	// ctx ends. It names the mounts that did not confirm.
	Flush(ctx context.Context, scope state.Scope) (without []string)
	// FlushBriefly is a Flush of all volumes that is cheap enough for each minute.
	FlushBriefly(ctx context.Context)
}

// Manager takes, drops and frees snapshots, by the schedule and on request.
type Manager struct {
	Config
	log   *slog.Logger
	began time.Time
	wake  chan struct{} // signals that a snapshot was dropped

	requests wait.Mutex // held to count and take snapshots, or to drop a temporary one or the recent ones

	takers map[uint64]string // who has taken the manual snapshots of this term; guarded by requests

	refused atomic.Bool             // an allocation has failed for lack of space since the last check
	freed   atomic.Int64            // when a dropped snapshot was last freed, as time since began
	yielded atomic.Pointer[Yielded] // nil until a snapshot is dropped early

	reads   readTimes
	crowded atomic.Bool // the recent snapshots give way, as room is short
	pressed atomic.Bool // a volume has been refused for its share since the last check

	recentYield atomic.Pointer[RecentYield] // nil until a recent snapshot gives way

	// Only the goroutine of Start uses these.
	cleanUpsDue map[uint64]time.Time // when overdue ones go, by the monotonic clock

	minute  time.Time // the last minute that has got its recent snapshot, or needs none
	filled  time.Time // when a volume without snapshots was first seen with files
	thinned time.Time // when a recent snapshot has last given way
	taken   time.Time // time of the last scheduled snapshot, which may be gone
	first   time.Time // earliest time of the very first snapshot
	later   time.Time // the schedule pauses until then
	short   time.Time // when space ran low, or a snapshot was last dropped for space; zero if space suffices
}

// New returns a Manager that is not started yet.
func New(c Config) *Manager {
	c.Minute = cmp.Or(c.Minute, time.Minute)
	now := time.Now()
	return &Manager{Config: c, log: c.Term.Log, began: now, wake: make(chan struct{}, 1),
		takers: map[uint64]string{}, reads: readTimes{began: now, last: map[uint64]time.Time{}}}
}

// Start follows the schedule and frees dropped snapshots until the term ends.
func (m *Manager) Start() {
	m.first = m.Term.Began.Add(firstAfter)
	if m.hasRoot(state.AllVolumes) {
		m.first = m.Term.Began.Add(firstAfterSoon)
	}
	if w := m.readRecentWish(); w.isChanged && w.base.IsZero() {
		m.filled = m.began.Add(-time.Minute) // an earlier leader may have waited so long
	}
	m.Term.Go(func() {
		for pause, looked := lookEvery, time.Now(); ; {
			_, restChanged := m.Term.Loops().Watch()
			select {
			case <-m.Term.Done():
				return
			case <-m.wake:
			case <-restChanged:
				m.hastenFirstSnapshot()
			case <-m.Term.Loops().After(pause):
			case <-time.After(time.Until(looked.Truncate(m.Minute).Add(m.Minute))):
			}
			pause = lookEvery
			now := time.Now()
			if now.Sub(looked) >= lookEvery || !now.Truncate(m.Minute).Equal(looked.Truncate(m.Minute)) {
				looked = now
				m.makeRoomAndFollowSchedule(now)
			}
			if took := m.freeOneStep(); took > 0 {
				pause = 3 * took // leave time for other commands
			}
		}
	})
}

// hastenFirstSnapshot makes the very first snapshot due as a rest begins, if it would otherwise
// wake the disk soon afterwards.
func (m *Manager) hastenFirstSnapshot() {
	if left := time.Until(m.first); m.Term.Loops().IsResting() && left > 0 && left < firstAfterSoon {
		m.first = time.Now()
		m.makeRoomAndFollowSchedule(m.first)
	}
}

// makeRoomAndFollowSchedule makes room and follows the schedule. It makes room even while the
// schedule pauses: programs may be waiting for space.
func (m *Manager) makeRoomAndFollowSchedule(now time.Time) {
	if err := m.dropAbandoned(now); err != nil && !m.Term.Over() {
		m.log.Warn("an abandoned temporary snapshot stays", "err", err)
	}
	if err := m.dropExpiredCleanUps(now); err != nil && !m.Term.Over() {
		m.log.Warn("the expired snapshot of a clean-up stays", "err", err)
	}
	if err := m.makeRoom(now); err != nil && !m.Term.Over() {
		m.log.Warn("no snapshot goes to make room", "err", err)
	}
	if now.Before(m.later) {
		return
	}
	// The scheduled snapshot comes first, so that 14:00 means that one.
	err := errors.Join(m.followSchedule(now), m.followRecent(now))
	if err != nil && !m.Term.Over() {
		m.log.Warn("the schedule of snapshots is not kept", "err", err)
		m.later = now.Add(min(againAfter, m.Minute))
	}
}

// followSchedule takes and drops snapshots as the schedule requires at the given time.
func (m *Manager) followSchedule(now time.Time) error {
	schedule, all := m.readScheduleAndSnapshots()
	scheduled := selectScheduled(all)
	if n := len(scheduled); n > 0 && m.taken.IsZero() {
		m.taken = time.Unix(0, scheduled[n-1].Taken)
	}
	if isSnapshotDue(schedule, m.taken.In(now.Location()), m.first, now) && m.hasRoot(state.AllVolumes) {
		m.flushBriefly()
		s, err := m.takeSnapshot(state.TakeSnapshot{Scheduled: true}, now)
		if err != nil {
			return err
		}
		m.taken, scheduled = now.Round(0), append(scheduled, s) // the clock may be set back
	}
	for _, s := range listDoomed(schedule, m.readProtect(), scheduled, now.Location()) {
		if err := m.dropSnapshot(s); err != nil {
			return err
		}
	}
	return nil
}

// readScheduleAndSnapshots returns the schedule and all snapshots, oldest first, including those
// that are being freed.
func (m *Manager) readScheduleAndSnapshots() (schedule state.Schedule, all []state.Snapshot) {
	m.Term.View(func(v *state.View) { schedule, all = v.Schedule(), v.Snapshots() })
	return schedule, all
}

// hasRoot reports whether a volume in a scope has its root directory.
func (m *Manager) hasRoot(scope state.Scope) (has bool) {
	m.Term.View(func(v *state.View) {
		_, has = v.Inode(scope.Owner().Root())
		has = has || scope == state.AllVolumes && v.Counters().Inodes > 0
	})
	return has
}

func (m *Manager) dropSnapshot(s state.Snapshot) error {
	if _, err := m.Term.Propose(&state.DropSnapshot{Number: s.Number}); err != nil {
		return err
	}
	m.logChange("snapshot dropped", s)
	wait.Wake(m.wake)
	return nil
}

// freeOneStep runs one step of freeing the oldest dropped snapshot, and returns how long that took.
// It returns 0 if there is none, or the step failed.
func (m *Manager) freeOneStep() time.Duration {
	_, all := m.readScheduleAndSnapshots()
	for _, s := range all {
		if !s.Going {
			continue
		}
		began := time.Now()
		r, err := m.Term.Propose(&state.FreeSnapshot{Number: s.Number})
		if err != nil {
			return 0 // the next round tries again
		}
		if !r.More {
			m.reads.forget(s.Number)
			m.freed.Store(int64(time.Since(m.began)))
			m.Term.Wake() // chunks may be empty now
		}
		return time.Since(began)
	}
	return 0
}
