package snapshots

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	lookEvery = time.Second
	// after something could not be done, as when a master is older
	againAfter = time.Minute
)

// Config is what a Keeper needs of the rest of a leader.
type Config struct {
	Term *term.Term
	// Understood reports whether the log may have a command, and asks the other masters if need be.
	Understood func(state.Command) bool
	Mounts     Mounts
	Room       Room
}

// Mounts have what programs have changed and the masters do not know yet.
type Mounts interface {
	// Flush has them send that, and returns when they have or ctx ends. It names those that have
	// not said so.
	Flush(ctx context.Context) (without []string)
}

// Keeper sees to it that there are the snapshots that somebody wants, and no others.
type Manager struct {
	Config
	log   *slog.Logger
	began time.Time
	wake  chan struct{} // something was dropped

	refused atomic.Bool             // something has found no room since the last look
	freed   atomic.Int64            // when the last one was that had been dropped, from began on
	yielded atomic.Pointer[Yielded] // nil: nothing

	// Of the goroutine that Start begins.
	taken time.Time // when the schedule's last one was, which may have gone since
	first time.Time // the first of all comes no sooner
	later time.Time // the schedule is left alone until then
	short time.Time // since when room has been short, or the last one has gone for that; zero: it is not
}

// New returns a keeper that has yet to be started.
func New(c Config) *Manager {
	return &Manager{Config: c, log: c.Term.Log, began: time.Now(), wake: make(chan struct{}, 1)}
}

// Start keeps the schedule and frees what was dropped, until the term ends.
func (k *Manager) Start() {
	k.first = k.Term.Began.Add(firstAfter)
	if k.isVolume() {
		k.first = k.Term.Began.Add(firstAfterSoon)
	}
	k.Term.Go(func() {
		for wait, looked := lookEvery, (time.Time{}); ; {
			select {
			case <-k.Term.Done():
				return
			case <-k.wake:
			case <-time.After(wait):
			}
			wait = lookEvery
			if now := time.Now(); now.Sub(looked) >= lookEvery {
				looked = now
				k.attend(now)
			}
			if took := k.free(); took > 0 {
				wait = 3 * took // so that others are served meanwhile
			}
		}
	})
}

// attend does what is to be done now. Room is made also where the schedule cannot be kept: programs
// may wait for it.
func (k *Manager) attend(now time.Time) {
	if err := k.makeRoom(now); err != nil && !k.Term.Over() {
		k.log.Warn("no snapshot goes to make room", "err", err)
	}
	if now.Before(k.later) {
		return
	}
	if err := k.round(now); err != nil && !k.Term.Over() {
		k.log.Warn("the schedule of snapshots is not kept", "err", err)
		k.later = now.Add(againAfter)
	}
}

// round does what the schedule wants at some moment.
func (k *Manager) round(now time.Time) error {
	schedule, all := k.look()
	var scheduled []state.Snapshot
	for _, s := range all {
		if s.Scheduled && !s.Going {
			scheduled = append(scheduled, s)
		}
	}
	if n := len(scheduled); n > 0 && k.taken.IsZero() {
		k.taken = time.Unix(0, scheduled[n-1].Taken)
	}
	if due(schedule, k.taken.In(now.Location()), k.first, now) && k.isVolume() {
		s, err := k.take("", true, now)
		if err != nil {
			return err
		}
		k.taken, scheduled = now.Round(0), append(scheduled, s) // the clock may be set back
	}
	for _, s := range surplus(schedule, scheduled, now.Location()) {
		if err := k.drop(s); err != nil {
			return err
		}
	}
	return nil
}

// look returns the schedule and all snapshots, the oldest first, also those that are going.
func (k *Manager) look() (schedule state.Schedule, all []state.Snapshot) {
	k.Term.View(func(v *state.View) { schedule, all = v.Schedule(), v.Snapshots() })
	return schedule, all
}

// isVolume reports whether there is anything to take a snapshot of.
func (k *Manager) isVolume() (is bool) {
	k.Term.View(func(v *state.View) { _, is = v.Inode(lcfs.RootIno) })
	return is
}

func (k *Manager) drop(s state.Snapshot) error {
	if _, err := k.Term.Propose(&state.DropSnapshot{Number: s.Number}); err != nil {
		return err
	}
	k.log.Info("snapshot dropped", "name", s.Name, "by_itself", s.Scheduled)
	select {
	case k.wake <- struct{}{}:
	default:
	}
	return nil
}

// free does a part of freeing the first snapshot that was dropped, and returns how long that took.
// 0: there is none.
func (k *Manager) free() time.Duration {
	_, all := k.look()
	for _, s := range all {
		if !s.Going {
			continue
		}
		began := time.Now()
		r, err := k.Term.Propose(&state.FreeSnapshot{Number: s.Number})
		if err != nil {
			return 0 // the next look finds it again
		}
		if !r.More {
			k.freed.Store(int64(time.Since(k.began)))
			k.Term.Wake() // chunks may be empty now
		}
		return time.Since(began)
	}
	return 0
}
