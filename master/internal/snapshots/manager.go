package snapshots

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"lcfs/internal/wait"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
)

const (
	lookEvery = time.Second
	// pause of the schedule after a failure, as when a master is of an older release
	againAfter = time.Minute
)

// Config holds the parts of the leader that a Manager needs.
type Config struct {
	Term   *term.Term
	Mounts Mounts
	Room   Room
}

// Mounts is the interface to the mounts, which hold changes that the masters do not have yet.
type Mounts interface {
	// Flush asks the mounts in a scope to send their pending changes, and returns when they have or
	// ctx ends. It names the mounts that did not confirm.
	Flush(ctx context.Context, scope state.Scope) (without []string)
}

// Manager takes, drops and frees snapshots, by the schedule and on request.
type Manager struct {
	Config
	log   *slog.Logger
	began time.Time
	wake  chan struct{} // signals that a snapshot was dropped

	requests wait.Mutex // held while a request counts and takes snapshots, or drops a temporary one

	takers map[uint64]string // who has taken the manual snapshots of this term; guarded by requests

	refused atomic.Bool             // an allocation has failed for lack of space since the last check
	freed   atomic.Int64            // when a dropped snapshot was last freed, as time since began
	yielded atomic.Pointer[Yielded] // nil until a snapshot is dropped early

	// Only the goroutine of Start uses these.
	taken time.Time // time of the last scheduled snapshot, which may be gone
	first time.Time // earliest time of the very first snapshot
	later time.Time // the schedule pauses until then
	short time.Time // when space ran low, or a snapshot was last dropped for space; zero if space suffices
}

// New returns a Manager that is not started yet.
func New(c Config) *Manager {
	return &Manager{Config: c, log: c.Term.Log, began: time.Now(), wake: make(chan struct{}, 1),
		takers: map[uint64]string{}}
}

// Start follows the schedule and frees dropped snapshots until the term ends.
func (m *Manager) Start() {
	m.first = m.Term.Began.Add(firstAfter)
	if m.hasRoot(state.AllVolumes) {
		m.first = m.Term.Began.Add(firstAfterSoon)
	}
	m.Term.Go(func() {
		for pause, looked := lookEvery, (time.Time{}); ; {
			select {
			case <-m.Term.Done():
				return
			case <-m.wake:
			case <-time.After(pause):
			}
			pause = lookEvery
			if now := time.Now(); now.Sub(looked) >= lookEvery {
				looked = now
				m.makeRoomAndFollowSchedule(now)
			}
			if took := m.freeOneStep(); took > 0 {
				pause = 3 * took // leave time for other commands
			}
		}
	})
}

// makeRoomAndFollowSchedule makes room and follows the schedule. It makes room even while the
// schedule pauses: programs may be waiting for space.
func (m *Manager) makeRoomAndFollowSchedule(now time.Time) {
	if err := m.dropAbandoned(now); err != nil && !m.Term.Over() {
		m.log.Warn("an abandoned temporary snapshot stays", "err", err)
	}
	if err := m.makeRoom(now); err != nil && !m.Term.Over() {
		m.log.Warn("no snapshot goes to make room", "err", err)
	}
	if now.Before(m.later) {
		return
	}
	if err := m.followSchedule(now); err != nil && !m.Term.Over() {
		m.log.Warn("the schedule of snapshots is not kept", "err", err)
		m.later = now.Add(againAfter)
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
	m.log.Info("snapshot dropped", "name", m.qualifiedName(s), "by_itself", s.Scheduled)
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
			m.freed.Store(int64(time.Since(m.began)))
			m.Term.Wake() // chunks may be empty now
		}
		return time.Since(began)
	}
	return 0
}
