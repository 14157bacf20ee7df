package metadata

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/losses"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	batchAge    = 20 * time.Millisecond // a change waits at most this long before it is sent
	maxInFlight = 256                   // batches without an answer; more changes wait
	maxSent     = 1 << 15               // inodes in them; likewise
	// of one operation; more means that the master answers nonsense
	maxTries  = 10_000
	turnPause = 5 * time.Millisecond // between two looks whether operations may go on
	// bytes that an extended attribute takes beside name and value, amply
	xattrCost = 512
	// bytes of all names, each with a 0: more the kernel does not list, XATTR_LIST_MAX
	xattrNames = 64 << 10
)

// Master is what this package needs of the session; see package session for the meaning of each.
type Master interface {
	Get(context.Context, *wire.Get) (*wire.Rows, error)
	Submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error))
	Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error))
	Send()
	Attend()
	Do(context.Context, *wire.Command) (*wire.Result, error)
	Release(...lcfs.Ino)
	Trust() time.Duration
	Now() time.Time
	Saw(change int64)
	Restart(why error)
}

// Config of a Volume.
type Config struct {
	Ring *keys.Ring
	Root lcfs.FID // fid that the root directory must have
	// inodes kept in memory, about; many more than one operation needs; 0 = 200,000
	MaxNodes int
	// names of one directory kept in memory, about, those included that do not exist: a little more
	// than rm reads before it begins to remove them; 0 = 131,072
	MaxNames int
	ReadOnly bool          // refuses every change
	Losses   *losses.Log   // gets changes that were refused after they had returned
	Keep     UndoneHandler // nil: what is undone is forgotten
	Log      *slog.Logger
	// nil but for tests; point: names.current, which fails where memory is not to be believed
	Fault *fault.Set
}

// Volume is safe for concurrent use.
type DB struct {
	master   Master
	readOnly bool
	fault    *fault.Set
	renewed  chan struct{} // a session has ended

	*cache   // mu guards what follows, too
	journal  *journal
	fetch    *fetcher
	promises promises
	inos     inoRange
	began    atomic.Uint64 // moment of the last Reset
}

// inoRange has numbers for new inodes, from next to end. The session was given count at once.
type inoRange struct {
	next, end uint64
	count     uint32
}

// New makes the view of a volume in through mode. Start Run beside it.
func New(cfg Config, m Master) *DB {
	if cfg.MaxNodes == 0 {
		cfg.MaxNodes = 200_000
	}
	if cfg.MaxNames == 0 {
		cfg.MaxNames = 1 << 17
	}
	c := newCache(cfg.Ring, cfg.Root, cfg.MaxNodes, cfg.MaxNames, m.Saw, m.Restart)
	j := &journal{cache: c, master: m, losses: cfg.Losses, log: cfg.Log, wake: make(chan struct{}, 1),
		inFlight: map[*batch]struct{}{}, undone: undoneBatches{cache: c, keep: cfg.Keep}}
	f := &fetcher{cache: c, master: m, journal: j, chunks: chunkCache{rows: map[lcfs.ChunkID]*wire.ChunkRow{}},
		soon: make(chan lcfs.Ino, 1)}
	return &DB{master: m, readOnly: cfg.ReadOnly, fault: cfg.Fault, renewed: make(chan struct{}, 1), cache: c,
		journal: j, fetch: f}
}

// Run sends batches that are old enough, looks after what is open when a session has ended, and
// asks for inodes that are about to be wanted, until ctx ends.
func (v *DB) Run(ctx context.Context) error {
	var looking sync.WaitGroup
	defer looking.Wait()
	looking.Go(func() { v.recheckOpensOn(ctx) })
	looking.Go(func() { v.fetch.follow(ctx) })
	return v.journal.run(ctx)
}

// errMiss is returned by a Tx's methods when the function has to start again.
var errMiss = errors.New("row not in memory")

// errReadOnly is for who wants a change without the kernel, which refuses all that programs want.
var errReadOnly = lcfs.Errorf("change the volume", lcfs.NotPermitted, "this mount is read-only")

// View runs fn, which only reads. The errors are fn's, and those of reading from the master.
func (v *DB) View(ctx context.Context, fn func(*Tx) error) error {
	return v.run(ctx, &Tx{v: v}, fn)
}

// Peek is View that takes inode records as they are in memory, if they are, even in through mode:
// for what follows closely on a call that has read them anew.
func (v *DB) Peek(ctx context.Context, fn func(*Tx) error) error {
	return v.run(ctx, &Tx{v: v, peek: true, bytes: true}, fn)
}

// ViewBytes is View for what moves the bytes of files: it does not wait for promises, as these may
// wait for it.
func (v *DB) ViewBytes(ctx context.Context, fn func(*Tx) error) error {
	return v.run(ctx, &Tx{v: v, bytes: true}, fn)
}

// Change runs fn, which may write. With the lease it returns as soon as the change is in the
// journal.
func (v *DB) Change(ctx context.Context, fn func(*Tx) error) error {
	return v.run(ctx, &Tx{v: v, writes: true}, fn)
}

// Apply is Change that returns when the masters have the change.
func (v *DB) ChangeAndWait(ctx context.Context, fn func(*Tx) error) error {
	return v.run(ctx, &Tx{v: v, writes: true, alone: true}, fn)
}

// Start is Apply that does not wait for the masters: done is called once with the outcome, by the
// goroutine that brings their answer, and must not block. If the change needs anything else first,
// a new goroutine waits for that. The change leaves when the caller calls send; see
// chunkio.Starter.
func (v *DB) StartChange(ctx context.Context, fn func(*Tx) error, done func(error)) (send func(attend bool)) {
	tx := &Tx{v: v, writes: true, alone: true, bytes: true}
	goOn := func() { done(v.run(ctx, tx, fn)) }
	sent := v.submit(tx, fn, func(err error) {
		if lcfs.KindOf(err) == lcfs.Conflict {
			go goOn()
		} else {
			done(err)
		}
	})
	if !sent {
		go goOn()
	}
	return func(attend bool) {
		if attend {
			v.master.Attend()
		} else {
			v.master.Send()
		}
	}
}

// submit runs fn for the first time, and reports whether its change is on its way. If
// not, nothing has happened.
func (v *DB) submit(tx *Tx, fn func(*Tx) error, answered func(error)) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	tx.begin = v.tick()
	if v.readOnly || v.mustWait(tx) || try(tx, fn) != nil || !tx.wrote {
		return false
	}
	tx.b.answered = answered
	v.journal.startAlone(tx.b)
	return true
}

// run runs fn until it has all that it needs, and the masters take what it changes.
func (v *DB) run(ctx context.Context, tx *Tx, fn func(*Tx) error) error {
	if v.readOnly && tx.writes {
		return errReadOnly
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if tx.begin == 0 {
		// a change may be made from old rows: it names their versions
		tx.begin, tx.strict = v.tick(), !tx.writes && !tx.peek && v.fault.At("names.current") == nil
	} else if tx.b != nil && tx.b.err != nil { // what Start has sent was refused
		if err := v.refused(ctx, tx); err != nil {
			return err
		}
	}
	for range maxTries {
		if err := v.mayWork(ctx, tx); err != nil {
			return err
		}
		err := try(tx, fn)
		switch {
		case tx.miss != nil:
			if err := v.reading(func() error { return tx.miss(ctx) }); err != nil {
				return err
			}
		case err != nil:
			if tx.strict || tx.journaled {
				return err
			}
			tx.begin, tx.strict = v.tick(), true
		case !tx.wrote:
			if tx.strict || tx.journaled || !tx.writes {
				return nil
			}
			tx.begin, tx.strict = v.tick(), true // that there was nothing to do may be old news
		case tx.journaled:
			v.journal.grew()
			return nil
		default:
			err := v.journal.sendAlone(ctx, tx.b)
			if err != nil && tx.held != 0 {
				v.close(tx.held)
			}
			if lcfs.KindOf(err) != lcfs.Conflict {
				return err
			}
			if err := v.refused(ctx, tx); err != nil {
				return err
			}
		}
	}
	err := lcfs.Errorf("metadata", lcfs.Corrupt, "the masters' answers do not fit together after %d tries", maxTries)
	v.endSession(err)
	return err
}

// refused readies tx for another try, after the masters have refused what it made from old rows, or
// because of the leases of others. mu is held, but not while waiting.
func (v *DB) refused(ctx context.Context, tx *Tx) (err error) {
	tx.begin, tx.strict = tx.b.sent, true // the answer had the present records
	if !tx.b.leased {
		tx.chunksDone = true // they take effect even then
		if tx.late++; tx.late == 1 {
			return nil
		}
	}
	tx.begin, err = v.fetch.awaitTurn(ctx, tx.b, tx.late > 1)
	return err
}

// mayWork waits while leases cannot be trusted, or too much is under way.
// mu is held, but not while waiting.
func (v *DB) mayWork(ctx context.Context, tx *Tx) error {
	for v.mustWait(tx) {
		err := v.unlocked(func() error { return pause(ctx, turnPause) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *DB) mustWait(tx *Tx) bool {
	return len(v.leases.held) > 0 && v.master.Trust() <= 0 || tx.writes && v.journal.busy()
}

func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return lcfs.E("wait for master", lcfs.Interrupted, ctx.Err())
	}
}

// await waits for ch without the lock.
func await(ctx context.Context, ch <-chan struct{}) error {
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return lcfs.E("wait for master", lcfs.Interrupted, ctx.Err())
	}
}
