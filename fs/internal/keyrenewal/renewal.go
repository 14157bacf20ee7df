package keyrenewal

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	maxWorkers       = 2   // goroutines: each spends much of its time waiting for the masters
	inodesPerCommand = 128 // inodes in one command: programs that use them wait for it
	inodesPerRequest = 512 // inodes in one request to the masters
	longestRest      = time.Second
	// pause before the next pass after a failure; it doubles each time
	firstRest = 100 * time.Millisecond
	lastRest  = time.Minute
)

// errNoEffect is for passes whose inodes stay old without an error: Renew skips a removed file.
var errNoEffect = errors.New("as many inodes are left as before; a mount may have a removed file open")

// Config configures a Worker. All fields are required.
type Config struct {
	// Older lists inodes that are sealed under an earlier epoch; see package session.
	Older func(ctx context.Context, epoch uint32, after lcfs.Ino, limit int) (*wire.OlderReply, error)
	// Renew reseals one inode. Small reseals many small inodes and returns the rest. See package
	// metadata.
	Renew func(ctx context.Context, ino lcfs.Ino, epoch uint32) error
	Small func(ctx context.Context, inos []lcfs.Ino, epoch uint32) (left []lcfs.Ino, err error)
	// Epoch returns the target epoch. It may rise at any time.
	Epoch func() uint32
	Log   *slog.Logger
}

// Progress describes the current pass over all inodes.
type Progress struct {
	Epoch   uint32
	Looked  uint64 // inodes that the masters have scanned; StatFS gives the total
	Renewed uint64 // inodes resealed, in all passes
	Failed  int    // inodes that failed in the last complete pass; the next pass retries them
	Err     error  // the error of one failed inode
}

// Worker reseals inodes. Progress is safe for concurrent use; only one Run may be active.
type Worker struct {
	cfg Config

	mu  sync.Mutex
	now Progress
}

// New returns a Worker.
func New(cfg Config) *Worker { return &Worker{cfg: cfg} }

// Progress returns how far Run has come.
func (w *Worker) Progress() Progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

// Run reseals inodes until none is older than the current epoch. It returns an error if ctx ends
// first.
func (w *Worker) Run(ctx context.Context) error {
	lastEpoch, lastDone := uint32(0), 0
	for pause := firstRest; ; {
		epoch := w.cfg.Epoch()
		found, failed, err := w.runPass(ctx, epoch)
		done := found - failed
		if err == nil && failed == 0 && epoch == lastEpoch && found > 0 && found == lastDone {
			failed, err = found, errNoEffect
		}
		lastEpoch, lastDone = epoch, done
		switch {
		case found == 0 && err == nil && w.cfg.Epoch() == epoch:
			return nil
		case ctx.Err() != nil:
			return interruptedError(ctx)
		case err == nil && failed == 0:
			pause = firstRest
			continue
		}
		w.cfg.Log.Warn("a part of the volume is still sealed with its old key", "inodes", failed, "err",
			errors.Join(err, w.Progress().Err))
		if wait.Sleep(ctx, pause) != nil {
			return interruptedError(ctx)
		}
		pause = min(2*pause, lastRest)
	}
}

// runPass scans all inodes once. It returns how many were old, and how many of these still are.
func (w *Worker) runPass(ctx context.Context, epoch uint32) (found, failed int, err error) {
	w.updateProgress(func(p *Progress) { p.Epoch, p.Looked = epoch, 0 })
	t := &pass{w: w, ctx: ctx, epoch: epoch, slots: make(chan struct{}, maxWorkers)}
	for after, more := lcfs.Ino(0), true; more && err == nil; more = after > 0 {
		var r *wire.OlderReply
		if r, err = w.cfg.Older(ctx, epoch, after, inodesPerRequest); err != nil {
			break
		}
		w.updateProgress(func(p *Progress) { p.Looked += uint64(r.Looked) })
		found += len(r.Inodes)
		after = lcfs.Ino(r.Next)
		list := make([]lcfs.Ino, len(r.Inodes))
		for i, ino := range r.Inodes {
			list[i] = lcfs.Ino(ino)
		}
		for part := range slices.Chunk(list, inodesPerCommand) {
			if ctx.Err() != nil {
				err = interruptedError(ctx)
				break
			}
			t.startInSlot(func() { t.resealInodes(part) })
		}
	}
	t.working.Wait()
	if err == nil && ctx.Err() == nil {
		w.updateProgress(func(p *Progress) { p.Failed, p.Err = t.failed, t.why })
	}
	return found, t.failed, err
}

// pass is one scan of all inodes.
type pass struct {
	w       *Worker
	ctx     context.Context
	epoch   uint32
	slots   chan struct{}
	working sync.WaitGroup
	failed  int   // guarded by w.mu
	why     error // guarded by w.mu
}

// startInSlot runs f in a goroutine, as soon as one of the slots is free.
func (t *pass) startInSlot(f func()) {
	t.slots <- struct{}{}
	t.working.Go(func() {
		defer func() { <-t.slots }()
		f()
	})
}

// runThenRest runs f, and then rests as long as that took.
func (t *pass) runThenRest(f func() error) error {
	began := time.Now()
	err := f()
	_ = wait.Sleep(t.ctx, min(time.Since(began), longestRest)) // the callers check ctx
	return err
}

// resealInodes reseals the small inodes of list together, and the other inodes one by one.
func (t *pass) resealInodes(list []lcfs.Ino) {
	var left []lcfs.Ino
	err := t.runThenRest(func() (err error) {
		left, err = t.w.cfg.Small(t.ctx, list, t.epoch)
		return err
	})
	if err != nil { // a single inode may be the cause
		left = list
	}
	t.w.updateProgress(func(p *Progress) { p.Renewed += uint64(len(list) - len(left)) })
	for _, ino := range left {
		if t.ctx.Err() != nil {
			return
		}
		err := t.runThenRest(func() error { return t.w.cfg.Renew(t.ctx, ino, t.epoch) })
		t.w.updateProgress(func(p *Progress) {
			if err == nil {
				p.Renewed++
				return
			}
			t.failed++
			t.why = &lcfs.Error{Op: "seal again", Kind: lcfs.KindOf(err), Ino: ino, Err: err}
		})
	}
}

func (w *Worker) updateProgress(f func(*Progress)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.now)
}

func interruptedError(ctx context.Context) error {
	return lcfs.E("seal again", lcfs.Interrupted, ctx.Err())
}
