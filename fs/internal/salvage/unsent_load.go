package salvage

import (
	"context"
	"maps"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/unsent"
	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// lookEvery is the pause between two looks for files of unsent changes.
const lookEvery = time.Minute

// SaveUnsent saves the files of unsent changes that other mounts leave in Config.Unsent, one at a
// time, until ctx ends. It calls tried once the first files are saved or have to wait.
func (k *Salvager) SaveUnsent(ctx context.Context, tried func()) {
	defer tried()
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
		if tried(); wait.Sleep(ctx, lookEvery) != nil {
			return
		}
	}
}

// saveUnsentFile saves the incidents of a file, and then removes it. It waits for room without a
// limit, and calls waits before each pause.
func (k *Salvager) saveUnsentFile(ctx context.Context, path string, waits func()) (err error) {
	file, incidents, err := k.cfg.Unsent.Claim(path)
	if file == nil {
		return err
	}
	k.beginTry(nil, &loadTry{over: make(chan struct{})})
	defer func() { k.beginTry(err, nil) }()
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
		k.beginTry(err, &loadTry{over: make(chan struct{})})
		waits()
		select {
		case <-time.After(pause):
		case <-k.hurry:
		case <-ctx.Done():
			return err
		}
	}
}

// loadTry is one try to save a file of unsent changes, with the pause before it.
type loadTry struct {
	over chan struct{}
	err  error // valid once over is closed
}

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

// HurryUnsent has SaveUnsent try the file that it is saving at once, and waits for the result. It
// also fails while a file remains that this mount could not save.
func (k *Salvager) HurryUnsent(ctx context.Context) error {
	if err := k.hurryTry(ctx); err != nil {
		return err
	}
	k.mu.Lock()
	problems := maps.Clone(k.problems)
	k.mu.Unlock()
	if len(problems) == 0 {
		return nil
	}
	return unsent.AwaitDisk(func() error {
		paths, err := k.cfg.Unsent.ListPaths()
		for _, path := range paths {
			if why, stays := problems[path]; stays {
				return lcfs.Errorf(saving, lcfs.IO, "the unsent changes in %s are not saved: %s", path, why).
					WithRemedy("follow the line 'unsent' of 'lcfs status', or move that file away to give them up")
			}
		}
		return err
	})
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
	k.mu.Lock()
	k.problems[path] = why
	k.mu.Unlock()
	k.cfg.Log.Warn("unsent changes of an earlier mount are not saved yet; "+remedy, "file", path, "err", err)
	k.cfg.Unsent.NoteProblem(path, why+"; "+remedy)
}
