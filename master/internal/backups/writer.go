package backups

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	keep      = 3                             // backups in the directory
	nameOf    = "2006-01-02_15.04.05Z.backup" // the layout of their names, in UTC
	lookEvery = 5 * time.Second

	// A master writes no backup in its first minutes, as it may have to catch up. It waits longer
	// for its first one, which should have some files.
	afterStart, beforeFirst = 2 * time.Minute, 10 * time.Minute
	// Between two attempts lie at least retryAfter, and retryShare times as long as the last took.
	retryAfter, retryShare = 10 * time.Minute, 20

	mostReserve = 10 << 30 // bytes that backups leave free, or a tenth of the disk if that is less
	checkEvery  = 4 << 20  // bytes written between two looks at the free space
)

// Writer writes the automatic backups of one master.
type Writer struct {
	Self *local.Master
	// Save writes a backup through store, and tells the leader whether store has succeeded.
	Save func(ctx context.Context, store func(write func(io.Writer) error) error) error

	room disk.Room
}

// Run writes a backup whenever one is due, until ctx ends.
func (w *Writer) Run(ctx context.Context) {
	started := time.Now()
	var tried time.Time
	var took time.Duration
	asked := w.readSchedule().asked
	for wait.Sleep(ctx, lookEvery) == nil {
		times := w.list()
		if len(times) > 1 && w.lacksRoom() {
			w.remove(times[:len(times)-1])
		}
		s := w.readSchedule()
		isAsked := s.asked != asked && s.every > 0
		hasPaused := time.Since(tried) >= max(min(retryAfter, s.every), retryShare*took)
		isDue := hasPaused && s.isDue(times, time.Since(started), time.Now())
		asked = s.asked
		if !isAsked && !isDue {
			continue
		}
		tried = time.Now()
		if err := w.write(ctx, tried); err != nil && ctx.Err() == nil {
			w.Self.Log.Warn("no automatic backup written", "dir", w.dir(), "err", err)
		}
		took = time.Since(tried)
	}
}

// schedule has the facts of the state that decide when a backup is due.
type schedule struct {
	every, hold time.Duration
	unheld      bool   // the masters hold no chunks for a backup of this master
	asked       string // see state.View.BackupsAsked
}

func (w *Writer) readSchedule() (s schedule) {
	w.Self.State.View(func(v *state.View) {
		if _, formatted := v.Keyring(); !formatted {
			return
		}
		s.every = v.TimeSetting(clustersetting.BackupEvery)
		s.asked = v.BackupsAsked()
		s.hold = v.TimeSetting(clustersetting.BackupHold)
		s.unheld = !slices.ContainsFunc(v.Backups(),
			func(b state.Backup) bool { return b.Automatic && b.Master == w.Self.ID && b.Saved && !b.Lapsed })
	})
	return s
}

// isDue reports whether a master should write a backup. times are those of its backups, and up is
// how long it has run. A backup whose hold has ended early is replaced at once.
func (s schedule) isDue(times []time.Time, up time.Duration, now time.Time) bool {
	if s.every == 0 || len(times) == 0 {
		return s.every > 0 && up >= min(s.every, beforeFirst)
	}
	age := now.Sub(times[len(times)-1])
	return up >= min(s.every, afterStart) && (age >= s.every || age < 0 || s.unheld && age < s.hold)
}

func (w *Writer) dir() string { return w.Self.Dir.File(datadir.BackupDir) }

func (w *Writer) path(at time.Time) string { return filepath.Join(w.dir(), at.UTC().Format(nameOf)) }

// list returns the times of the backups, oldest first. It ignores files with other names.
func (w *Writer) list() (times []time.Time) {
	entries, _ := os.ReadDir(w.dir()) // write reports the error
	for _, e := range entries {
		if at, err := time.Parse(nameOf, e.Name()); err == nil {
			times = append(times, at)
		}
	}
	return times
}

func (w *Writer) remove(times []time.Time) {
	for _, at := range times {
		if err := os.Remove(w.path(at)); err != nil {
			w.Self.Log.Warn("an old backup stays", "err", err)
		}
	}
}

// write writes one backup, and then deletes the oldest ones.
func (w *Writer) write(ctx context.Context, now time.Time) error {
	if err := disk.MkdirAll(w.dir()); err != nil {
		return err
	}
	// Rewrite finds its leftovers by the name, so each backup begins under the same one.
	fresh := filepath.Join(w.dir(), ".new")
	err := w.Save(ctx, func(write func(io.Writer) error) error {
		err := disk.Rewrite(fresh, func(f io.Writer) error { return write(&spaceCheckedFile{ctx: ctx, w: w, to: f}) })
		if err == nil {
			err = os.Rename(fresh, w.path(now))
		}
		if err != nil {
			return err
		}
		return disk.SyncDir(w.dir())
	})
	// Names from the future are those of a clock that was wrong. They would count as the newest.
	times := w.list()
	if i := slices.IndexFunc(times, func(at time.Time) bool { return at.After(now) }); i >= 0 && err == nil {
		w.remove(times[i:])
		times = times[:i]
	}
	w.remove(times[:max(0, len(times)-keep)])
	return err
}

// lacksRoom reports whether the disk has no more than the room that backups leave free.
func (w *Writer) lacksRoom() bool {
	space := disk.SpaceOf(w.room.Of(w.dir()))
	return space.Free < min(space.Total/10, mostReserve)
}

// spaceCheckedFile is a file whose writes fail once the disk runs low, or ctx has ended.
type spaceCheckedFile struct {
	ctx  context.Context
	w    *Writer
	to   io.Writer
	left int // bytes until the next look at the disk
}

func (s *spaceCheckedFile) Write(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	if s.left -= len(p); s.left < 0 {
		if s.left = checkEvery; s.w.lacksRoom() {
			return 0, lcfs.Errorf("write backup", lcfs.NoSpace, "the master needs the room that is left on the disk")
		}
	}
	return s.to.Write(p)
}
