package keyrenewal

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	beside   = 2   // at once: much of the time each waits for the masters
	together = 128 // inodes of which one command may have all: whoever uses them waits for it
	page     = 512 // inodes that are asked for at a time
	longest  = time.Second
	// before the next pass, if something could not be sealed again; twice as long each time
	firstRest = 100 * time.Millisecond
	lastRest  = time.Minute
)

// Config of a Worker; all fields are needed.
type Config struct {
	// Older gives inodes that are sealed under an epoch before this one; see package session.
	Older func(ctx context.Context, epoch uint32, after lcfs.Ino, limit int) (*wire.OlderReply, error)
	// Renew seals one again, Small many that need little, and gives the others; see package names.
	Renew func(ctx context.Context, ino lcfs.Ino, epoch uint32) error
	Small func(ctx context.Context, inos []lcfs.Ino, epoch uint32) (left []lcfs.Ino, err error)
	// Epoch is the one to bring all to. It may rise at any time.
	Epoch func() uint32
	Log   *slog.Logger
}

// Progress is how far a pass over all inodes has come.
type Progress struct {
	Epoch   uint32
	Looked  uint64 // inodes that the masters have looked at; of how many, StatFS says
	Renewed uint64 // those that were sealed again, in all passes
	Failed  int    // those that could not be in the last whole pass; the next one tries again
	Err     error  // why one of them could not
}

// Worker is safe for concurrent use, but for Run.
type Worker struct {
	cfg Config

	mu  sync.Mutex
	now Progress
}

// New makes a Worker.
func New(cfg Config) *Worker { return &Worker{cfg: cfg} }

// Progress returns how far Run has come.
func (w *Worker) Progress() Progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

// Run returns when nothing older than the present epoch is left, or with an error when ctx ends.
// Kind Unsupported: the masters are of an older release.
func (w *Worker) Run(ctx context.Context) error {
	for pause := firstRest; ; {
		epoch := w.cfg.Epoch()
		found, failed, err := w.pass(ctx, epoch)
		switch {
		case found == 0 && err == nil && w.cfg.Epoch() == epoch:
			return nil
		case ctx.Err() != nil:
			return interrupted(ctx)
		case lcfs.KindOf(err) == lcfs.Unsupported:
			return err
		case err == nil && failed == 0:
			pause = firstRest
			continue
		}
		w.cfg.Log.Warn("a part of the volume is still sealed with its old key", "inodes", failed, "err",
			errors.Join(err, w.Progress().Err))
		if err := rest(ctx, pause); err != nil {
			return err
		}
		pause = min(2*pause, lastRest)
	}
}

// pass goes over all inodes once and tells how many were old, and how many of these still are.
func (w *Worker) pass(ctx context.Context, epoch uint32) (found, failed int, err error) {
	w.note(func(p *Progress) { p.Epoch, p.Looked = epoch, 0 })
	t := &turn{w: w, ctx: ctx, epoch: epoch, places: make(chan struct{}, beside)}
	for after, more := lcfs.Ino(0), true; more && err == nil; more = after > 0 {
		var r *wire.OlderReply
		if r, err = w.cfg.Older(ctx, epoch, after, page); err != nil {
			break
		}
		w.note(func(p *Progress) { p.Looked += uint64(r.Looked) })
		found += len(r.Inodes)
		after = lcfs.Ino(r.Next)
		list := make([]lcfs.Ino, len(r.Inodes))
		for i, ino := range r.Inodes {
			list[i] = lcfs.Ino(ino)
		}
		for part := range slices.Chunk(list, together) {
			if ctx.Err() != nil {
				err = interrupted(ctx)
				break
			}
			t.begin(func() { t.some(part) })
		}
	}
	t.working.Wait()
	if err == nil && ctx.Err() == nil {
		w.note(func(p *Progress) { p.Failed, p.Err = t.failed, t.why })
	}
	return found, t.failed, err
}

// turn is one pass.
type turn struct {
	w       *Worker
	ctx     context.Context
	epoch   uint32
	places  chan struct{}
	working sync.WaitGroup
	failed  int   // guarded by w.mu
	why     error // guarded by w.mu
}

// begin runs f beside others.
func (t *turn) begin(f func()) {
	t.places <- struct{}{}
	t.working.Go(func() {
		defer func() { <-t.places }()
		f()
	})
}

// work runs f, and then rests as long as that took.
func (t *turn) work(f func() error) error {
	began := time.Now()
	err := f()
	_ = rest(t.ctx, min(time.Since(began), longest)) // the end of ctx shows elsewhere
	return err
}

// some seals inodes again, those together that need little.
func (t *turn) some(list []lcfs.Ino) {
	var left []lcfs.Ino
	err := t.work(func() (err error) {
		left, err = t.w.cfg.Small(t.ctx, list, t.epoch)
		return err
	})
	if err != nil { // one of them may be to blame
		left = list
	}
	t.w.note(func(p *Progress) { p.Renewed += uint64(len(list) - len(left)) })
	for _, ino := range left {
		if t.ctx.Err() != nil {
			return
		}
		err := t.work(func() error { return t.w.cfg.Renew(t.ctx, ino, t.epoch) })
		t.w.note(func(p *Progress) {
			if err == nil {
				p.Renewed++
				return
			}
			t.failed++
			t.why = &lcfs.Error{Op: "seal again", Kind: lcfs.KindOf(err), Ino: ino, Err: err}
		})
	}
}

func (w *Worker) note(f func(*Progress)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.now)
}

func interrupted(ctx context.Context) error { return lcfs.E("seal again", lcfs.Interrupted, ctx.Err()) }

func rest(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return interrupted(ctx)
	}
}
