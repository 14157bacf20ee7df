package salvage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/unsent"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	lookEvery = time.Minute // the pause between two looks for files of unsent changes
	// how long HurryUnsent waits for another mount that has locked a file, and how often it looks
	lockPatience, lockPoll = 10 * time.Second, 100 * time.Millisecond
)

// SaveUnsent saves the files of unsent changes that other mounts leave in Config.Unsent, one at a
// time, until ctx ends. It calls tried once the first files are saved or have to wait.
func (k *Salvager) SaveUnsent(ctx context.Context, tried func()) {
	defer tried()
	defer k.beginTry(lcfs.E(saving, lcfs.Interrupted, nil), nil)
	k.beginTry(nil, newTry())
	dir, failed := k.cfg.Unsent, map[string]bool{} // the next mount tries the failed ones again
	for {
		paths, err := dir.ListPaths()
		if err != nil && !failed[dir.Path] {
			failed[dir.Path] = true
			k.cfg.Log.Warn("cannot look for unsent changes of earlier mounts", "err", err)
		}
		for _, path := range paths {
			if failed[path] {
				continue
			}
			if err := k.saveUnsentFile(ctx, path, tried); ctx.Err() != nil {
				return
			} else if failed[path] = err != nil; err != nil {
				k.reportProblem(path, err, "mount again for another try")
			}
		}
		k.beginTry(nil, newTry())
		tried()
		if !k.pauseUnlessHurried(ctx, lookEvery) {
			return
		}
	}
}

// pauseUnlessHurried waits for a time or for HurryUnsent. It returns false if ctx ends.
func (k *Salvager) pauseUnlessHurried(ctx context.Context, pause time.Duration) bool {
	select {
	case <-wait.LoopsOf(ctx).After(pause):
	case <-k.hurry:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// saveUnsentFile saves the incidents of a file, and then removes it. It waits for room without a
// limit, and calls waits before each pause.
func (k *Salvager) saveUnsentFile(ctx context.Context, path string, waits func()) error {
	file, incidents, err := k.cfg.Unsent.Claim(path)
	if file == nil {
		return err
	}
	for _, in := range incidents {
		if err := k.saveUnsentIncident(ctx, path, in, waits); err != nil {
			file.Release()
			return err
		}
	}
	_ = k.cfg.Fault.At("unsent.saved")
	return file.Remove()
}

func (k *Salvager) saveUnsentIncident(ctx context.Context, path string, in unsent.Incident, waits func()) error {
	w := &incident{LostChanges: in.LostChanges, lost: in.Lost, at: in.At, fromDisk: true}
	defer func() { k.releaseDrafts(w.plan.listInodes()) }()
	for {
		err := k.saveIncident(ctx, w)
		pause := min(gatherDelay<<min(w.tries, 10), maxPause)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case !filedata.LacksRoom(err):
			if w.tries++; w.tries >= maxTries {
				return err
			}
		case w.waitsSince.IsZero():
			w.waitsSince = time.Now()
			k.reportProblem(path, err, "the mount tries again: "+makeRoom)
		default:
			pause = max(pause, w.pauseForRoom())
		}
		k.beginTry(err, newTry())
		waits()
		if !k.pauseUnlessHurried(ctx, pause) {
			return err
		}
	}
}

// loadTry is the work of SaveUnsent up to its next pause, with the pause before it.
type loadTry struct {
	over chan struct{}
	err  error // valid once over is closed
}

func newTry() *loadTry { return &loadTry{over: make(chan struct{})} }

// beginTry ends the current try, if there is one, with err. next may be nil.
func (k *Salvager) beginTry(err error, next *loadTry) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.loading != nil {
		k.loading.err = err
		close(k.loading.over)
	}
	k.loading = next
}

// HurryUnsent has SaveUnsent look and try at once, and waits for the result. It fails while
// Config.Unsent has any file other than own, even one that another mount has locked, and if that
// directory cannot be read.
func (k *Salvager) HurryUnsent(ctx context.Context, own string) error {
	left, unreadable := k.listUnsent(own)
	for polls := lockPatience / lockPoll; len(left) > 0; polls-- {
		err := k.hurryTry(ctx)
		if filedata.LacksRoom(err) || lcfs.KindOf(err) == lcfs.Interrupted {
			return err
		}
		if left, unreadable = k.listUnsent(own); len(left) == 0 {
			break
		}
		f := left[max(0, slices.IndexFunc(left, func(f unsent.Summary) bool { return f.Problem != "" }))]
		if f.Problem == "" && err != nil {
			f.Problem, _ = wire.Explain(err)
		}
		if f.Problem != "" || polls == 0 || wait.Sleep(ctx, lockPoll) != nil {
			return lcfs.Errorf(saving, lcfs.IO, "the unsent changes in %s are not saved (%s)", f.Path,
				cmp.Or(f.Problem, "another mount may be working on them")).
				WithRemedy("follow the line 'unsent' of 'lcfs status', or move that file away to give them up")
		}
	}
	return unreadable
}

// listUnsent lists the files in Config.Unsent, except own.
func (k *Salvager) listUnsent(own string) ([]unsent.Summary, error) {
	var list []unsent.Summary
	if err := unsent.AwaitDisk(func() (err error) {
		list, err = unsent.List(k.cfg.Unsent.Path)
		return err
	}); err != nil {
		return nil, lcfs.Errorf(saving, lcfs.IO, "%s may have unsent changes of an earlier mount, and cannot be read (%v)",
			k.cfg.Unsent.Path, err).WithRemedy("repair that directory or its disk")
	}
	return slices.DeleteFunc(list, func(f unsent.Summary) bool { return f.Path == own }), nil
}

func (k *Salvager) hurryTry(ctx context.Context) error {
	k.mu.Lock()
	try := k.loading
	k.mu.Unlock()
	if try == nil {
		return nil
	}
	wait.Wake(k.hurry)
	select {
	case <-try.over:
	case <-ctx.Done():
		return lcfs.E(saving, lcfs.Interrupted, ctx.Err())
	}
	if filedata.LacksRoom(try.err) {
		return lcfs.Errorf(saving, lcfs.KindOf(try.err), "unsent changes of an earlier mount wait for room in lost+found").
			WithRemedy(makeRoom)
	}
	return try.err
}

// checkDirExists fails if a user has removed the unfinished directory of an incident from the disk.
// The next try begins anew, as the file has the only complete copy.
func (k *Salvager) checkDirExists(ctx context.Context, w *incident) error {
	if !w.fromDisk {
		return nil
	}
	rec, err := ops.ReadRecord(ctx, k.db.View, w.plan.root.ino)
	if ignoreGone(err) == nil && (err != nil || rec.Nlink == 0) {
		w.plan = nil
		return lcfs.Errorf(saving, lcfs.Busy, "the unfinished directory in lost+found was removed")
	}
	return err
}

// reportProblem tells the log, the status and HurryUnsent why a file is not saved.
func (k *Salvager) reportProblem(path string, err error, remedy string) {
	why, own := wire.Explain(err)
	if own != "" && !filedata.LacksRoom(err) {
		remedy = own
	}
	k.cfg.Log.Warn("unsent changes of an earlier mount are not saved yet; "+remedy, "file", path, "err", err)
	k.cfg.Unsent.NoteProblem(path, why+"; "+remedy)
}
