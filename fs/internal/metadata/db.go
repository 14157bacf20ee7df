package metadata

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/interrupt"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/quota"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	batchAge = 20 * time.Millisecond // a change waits at most this long before it is sent
	// runs of one operation; more are needed only if the masters answer nonsense
	maxTries  = 10_000
	turnPause = 5 * time.Millisecond // between two checks whether operations may continue
	// upper bound for the bytes that an extended attribute takes beside its name and value
	xattrCost = 512
	// bytes of all attribute names, each with a NUL; the kernel lists no more (XATTR_LIST_MAX)
	xattrNames = 64 << 10
)

// Master is the part of the session that this package uses. Package session documents the methods.
type Master interface {
	Get(context.Context, *wire.Get) (*wire.Rows, error)
	Submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error))
	Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error))
	Send()
	Attend()
	Do(context.Context, *wire.Command) (*wire.Result, error)
	Release(...lcfs.Ino)
	ReleaseTurn(number uint64)
	Trust() time.Duration
	Refusal() error
	IsRoomScarce() bool
	Now() time.Time
	ObserveTime(change int64)
	Restart(why error)
}

// Config configures a DB.
type Config struct {
	Volume lcfs.VolumeNumber
	Ring   *keys.Ring
	Root   lcfs.FID // fid that the root directory must have
	// approximate limit of the cache and the journal, in bytes; 0 = 256 MiB, which is also the
	// most. The defaults of the next two limits shrink with it.
	MemoryLimit int64
	// approximate limit of cached inodes, far more than one operation needs; 0 = 200,000
	MaxNodes int
	// approximate limit of cached names per directory, including names known not to exist; a little
	// more than rm reads before it begins to remove them; 0 = 131,072
	MaxNames int
	ReadOnly bool         // refuses every change
	Losses   *losses.Log  // records changes refused after their operations had returned
	Keep     LossHandler  // receives lost changes; nil: they are dropped
	Rooms    *quota.Rooms // nil: only the masters check quotas and borders
	Log      *slog.Logger
	Loops    *wait.Loops      // each operation wakes them; may be nil
	Shared   *handover.Memory // holds leases and pending changes for the next process; nil: there is none
	// KeyringRefused reports whether the masters lack the keyring of Ring. They may then be unable
	// to count compressed extents. nil: they have it.
	KeyringRefused func() bool
	// RoundTrip, Grants and LogIndex are the methods of the session; nil: they return 0.
	RoundTrip func() time.Duration
	Grants    func() uint64
	LogIndex  func() uint64
	// nil except in tests. The fault point names.current makes reads trust old cached records. A
	// process can die at journal.recorded, journal.built and journal.answered.
	Fault *fault.Set
}

// DB is the metadata of one volume as a mount sees it. It is safe for concurrent use.
type DB struct {
	master         Master
	readOnly       bool
	fault          *fault.Set
	rooms          *quota.Rooms
	loops          *wait.Loops
	countGrants    func() uint64
	keyringRefused func() bool
	sessionEnded   chan struct{} // signals that a session has ended

	kernelHolds *shares.Pool
	fileReads   atomic.Int32 // see CountFileRead

	*cache     // cache.mu also guards the fields below
	journal    *journal
	fetch      *fetcher
	promises   promises
	kept       *KeptLeases      // nil outside a hold
	losingName map[lcfs.Ino]int // see KeepBytesForOthers
	inos       inoRange
	began      atomic.Uint64 // moment of the last Reset
}

// inoRange holds the unused inode numbers from next to end. count is the size of the whole range.
type inoRange struct {
	next, end uint64
	count     uint32
}

// New returns a DB in through mode. The caller starts Run in a goroutine.
func New(cfg Config, m Master) *DB {
	if cfg.RoundTrip == nil {
		cfg.RoundTrip = func() time.Duration { return 0 }
	}
	if cfg.Grants == nil {
		cfg.Grants = func() uint64 { return 0 }
	}
	if cfg.LogIndex == nil {
		cfg.LogIndex = func() uint64 { return 0 }
	}
	if cfg.KeyringRefused == nil {
		cfg.KeyringRefused = func() bool { return false }
	}
	c := newCache(cfg, m.ObserveTime, m.Restart)
	c.leases.shared, c.leases.records = cfg.Shared, map[lcfs.Ino]handover.Record{}
	j := &journal{cache: c, master: m, losses: cfg.Losses, log: cfg.Log, fault: cfg.Fault, shared: cfg.Shared,
		wake: make(chan struct{}, 1), inFlight: map[*batch]struct{}{}, lost: lostBatches{cache: c, keep: cfg.Keep}}
	f := &fetcher{cache: c, master: m, journal: j, chunks: chunkCache{rows: map[lcfs.ChunkID]*wire.ChunkRow{}},
		dirsToPrefetch: make(chan lcfs.Ino, 1), roundTrip: cfg.RoundTrip, trees: newTreePrefetch(),
		spares: spareLeases{wake: make(chan struct{}, 1)}}
	return &DB{master: m, readOnly: cfg.ReadOnly, fault: cfg.Fault, sessionEnded: make(chan struct{}, 1), cache: c,
		journal: j, fetch: f, rooms: cfg.Rooms, countGrants: cfg.Grants, kernelHolds: shares.NewPool(MaxKernelHolds),
		keyringRefused: cfg.KeyringRefused, loops: cfg.Loops, losingName: map[lcfs.Ino]int{}}
}

// Run sends batches that are old enough, rechecks open inodes after a session has ended, and
// prefetches inodes and trees, until ctx ends.
func (v *DB) Run(ctx context.Context) error {
	var looking sync.WaitGroup
	defer looking.Wait()
	looking.Go(func() { v.runOpenRechecks(ctx) })
	looking.Go(func() { v.fetch.runInodePrefetch(ctx) })
	looking.Go(func() { v.fetch.runTreePrefetch(ctx) })
	looking.Go(func() { v.fetch.returnUnusedLeases(ctx) })
	return v.journal.run(ctx)
}

// errMiss is returned by a Tx's methods when the function has to start again.
var errMiss = errors.New("row not in memory")

// errReadOnly is for callers that bypass the kernel; the kernel refuses the changes of programs
// itself.
var errReadOnly = lcfs.Errorf("change the volume", lcfs.NotPermitted, "this mount is read-only")

// View runs fn, which only reads. It returns the error of fn, or of a fetch from the masters.
func (v *DB) View(ctx context.Context, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v}, fn)
}

// Peek is like View, but trusts cached inode records even in through mode. It is for calls that
// closely follow a call that has fetched the records.
func (v *DB) Peek(ctx context.Context, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v, peek: true, bytes: true}, fn)
}

// ViewBytes is like View, but does not wait for promises. Code that moves file data uses it,
// because a promise may be waiting for that code.
func (v *DB) ViewBytes(ctx context.Context, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v, bytes: true}, fn)
}

// Change runs fn, which may write. Under write leases it returns as soon as the change is in the
// journal; otherwise it waits for the masters.
func (v *DB) Change(ctx context.Context, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v, writes: true}, fn)
}

// ChangeAndWait is like Change, but always waits until the masters have applied the change.
func (v *DB) ChangeAndWait(ctx context.Context, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v, writes: true, alone: true}, fn)
}

// StartChange is like ChangeAndWait for a commit of file data, but does not wait. The goroutine
// that receives the masters' answer calls done once with the outcome; done must not block. If the
// change must first wait for anything else, a new goroutine does so. The change is sent when the
// caller calls send; see chunkio.Starter. After ErrBatchWaits, the caller must call OfferCommit.
func (v *DB) StartChange(ctx context.Context, fn func(*Tx) error, done func(error)) (send func(attend bool)) {
	return v.StartChangeAfter(ctx, nil, fn, done)
}

// StartChangeAfter is StartChange for a commit that first waits until previous is closed, unless
// that is nil.
func (v *DB) StartChangeAfter(ctx context.Context, previous <-chan struct{}, fn func(*Tx) error,
	done func(error)) (send func(attend bool)) {
	tx := &Tx{v: v, writes: true, alone: true, bytes: true}
	run := func() error {
		if previous != nil {
			<-previous
		}
		return v.runTx(ctx, tx, fn)
	}
	answered := func(err error) {
		if lcfs.KindOf(err) != lcfs.Conflict {
			tx.b.noteRivalOf(ctx)
			done(err)
			return
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		v.continueCommit(run, done)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if previous != nil || !v.tryQueueChange(tx, fn, answered) {
		v.continueCommit(run, done)
	}
	return func(attend bool) {
		if attend {
			v.master.Attend()
		} else {
			v.master.Send()
		}
	}
}

// tryQueueChange runs fn for the first time, and reports whether its change is queued. If not,
// nothing has changed. mu is held.
func (v *DB) tryQueueChange(tx *Tx, fn func(*Tx) error, answered func(error)) bool {
	tx.begin = v.advanceClock()
	mayRun := !v.readOnly && !v.mustWait(tx) && v.journal.closed.cargo == nil
	if !mayRun || runTxOnce(tx, fn) != nil || !tx.wrote {
		return false
	}
	tx.b.answered = answered
	v.journal.queueAlone(tx.b)
	return true
}

// continueCommit runs a commit of file data that has to wait in a new goroutine. The commit blocks
// its chunk, so it must never wait for a batch with cargo. mu is held.
func (v *DB) continueCommit(run func() error, done func(error)) {
	if v.journal.closed.cargo != nil {
		go done(ErrBatchWaits)
		return
	}
	v.journal.closed.blockers++
	go func() {
		err := run()
		v.mu.Lock()
		v.journal.closed.blockers--
		v.mu.Unlock()
		done(err)
	}()
}

// runTx repeats fn until fn has all the rows that it needs and the masters accept its change.
func (v *DB) runTx(ctx context.Context, tx *Tx, fn func(*Tx) error) error {
	if v.readOnly && tx.writes {
		return errReadOnly
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	defer tx.projects.claim.End()
	defer tx.releaseClaims()
	v.evictToMemoryLimit()
	if tx.begin == 0 {
		// a change may be built from old rows, because it names their versions
		tx.begin, tx.strict = v.advanceClock(), !tx.writes && !tx.peek && v.fault.At("names.current") == nil
	} else if tx.b != nil && tx.b.err != nil { // the masters refused the try of StartChange
		if err := v.prepareRetry(ctx, tx); err != nil {
			return err
		}
	}
	if err := v.orderAfterClosedFiles(ctx, tx); err != nil {
		return err
	}
	var guard *interrupt.Guard
	if tx.writes {
		guard = interrupt.GuardOf(ctx)
	}
	for range maxTries {
		if err := v.waitUntilRunnable(ctx, tx); err != nil {
			return err
		}
		if err := guard.BeginChange(); err != nil {
			return err
		}
		err := runTxOnce(tx, fn)
		if !tx.wrote {
			guard.WithdrawChange()
		}
		switch {
		case tx.miss != nil:
			if err := v.fetchMissing(ctx, tx); err != nil {
				return err
			}
		case err != nil:
			if tx.strict || tx.journaled {
				return err
			}
			tx.begin, tx.strict = v.advanceClock(), true
		case !tx.wrote:
			if tx.strict || tx.journaled || !tx.writes {
				return nil
			}
			// the cached rows may be old: check on current rows that there is nothing to change
			tx.begin, tx.strict = v.advanceClock(), true
		case tx.journaled:
			tx.noteChange()
			v.journal.recordChange()
			v.journal.scheduleNextBatch()
			return nil
		default:
			if err := v.commitAlone(ctx, tx); lcfs.KindOf(err) != lcfs.Conflict {
				return err
			}
			guard.WithdrawChange()
			if err := v.prepareRetry(ctx, tx); err != nil {
				return err
			}
		}
	}
	err := lcfs.Errorf("metadata", lcfs.Corrupt, "the masters' answers do not fit together after %d tries", maxTries)
	v.endSession(err)
	return err
}

// releaseClaims gives up the turn and the marks that a Tx has taken on its way.
func (tx *Tx) releaseClaims() {
	tx.endLosingNames()
	tx.v.releaseTurn(&tx.contest)
}

// noteChange counts the change that a Tx has made for a program.
func (tx *Tx) noteChange() {
	if tx.bytes {
		return
	}
	tx.v.series.noteChange(time.Now())
	if len(tx.homes) > 1 && !isSubset(tx.homes, tx.v.series.together) {
		tx.v.series.together = tx.homes
	}
}

// commitAlone sends the change of a Tx that bypasses the journal, and returns the masters' answer.
// mu is held, but not while waiting.
func (v *DB) commitAlone(ctx context.Context, tx *Tx) error {
	began := time.Now()
	err := v.journal.sendAlone(ctx, tx.b)
	v.series.noteWait(began)
	if err == nil {
		tx.b.noteRivalOf(ctx)
	}
	if err == nil && ctx.Value(upkeepKey{}) == nil {
		tx.noteChange()
	}
	if err != nil && tx.held != 0 {
		v.closeHandle(tx.held)
	}
	return err
}

// noteRivalOf blames other mounts for the wait for an answered batch, if they kept its lease away.
func (b *batch) noteRivalOf(ctx context.Context) {
	if b.contested {
		waits.ClockOf(ctx).NoteRival()
	}
}

// waitUntilRunnable waits while leases cannot be trusted or too many changes are in flight. It
// refuses the change of a program that has lost a lock. mu is held, but not while waiting.
func (v *DB) waitUntilRunnable(ctx context.Context, tx *Tx) error {
	for {
		v.loops.Wake()
		var err error
		switch {
		case tx.writes && losses.FenceOf(ctx).IsClosed():
			err = v.runUnlocked(losses.FenceOf(ctx).Reopen)
		case tx.writes && v.journal.closed.cargo != nil && !tx.mayUseJournal():
			err = v.journal.awaitCargoAndGoFirst(ctx)
		case tx.writes && v.journal.takesNoChange():
			err = v.journal.awaitCargo(ctx)
		case !v.mustWait(tx):
			return nil
		default:
			// a removed machine may never hear that its session has ended, and so keeps its leases
			if err = v.master.Refusal(); err == nil {
				err = v.runUnlocked(func() error { return sleepOrInterrupt(ctx, turnPause) })
			}
		}
		if err != nil {
			return err
		}
	}
}

func (v *DB) mustWait(tx *Tx) bool {
	return len(v.leases.held) > 0 && v.master.Trust() <= 0 || tx.writes && v.journal.mustDelayChanges()
}

func sleepOrInterrupt(ctx context.Context, d time.Duration) error {
	if err := wait.Sleep(ctx, d); err != nil {
		return lcfs.E("wait for master", lcfs.Interrupted, err)
	}
	return nil
}

// awaitChannel waits for ch without the lock.
func awaitChannel(ctx context.Context, ch <-chan struct{}) error {
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return lcfs.E("wait for master", lcfs.Interrupted, ctx.Err())
	}
}

// Reset empties the cache after the end of a session. It calls renew to begin the next session
// before any other change is made. Pending changes are lost and recorded in Config.Losses.
func (v *DB) Reset(cause error, renew func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer renew()
	for _, p := range slices.Clone(v.promises.list) {
		p.abandon(cause, lcfs.Fenced)
	}
	v.journal.reset(cause)
	v.leases.endAll()
	v.inos = inoRange{}
	v.began.Store(v.advanceClock())
	v.contradicted = false
	v.opens.markForRecheck(v.nodes, v.journal.shared)
	clear(v.nodes)
	clear(v.savedNames)
	v.scheduleOpenRecheck()
}

// scheduleOpenRecheck has Run recheck the doubted inodes.
func (v *DB) scheduleOpenRecheck() { wait.Wake(v.sessionEnded) }

// Session returns a number that changes when a session ends. It takes no lock.
func (v *DB) Session() uint64 { return v.began.Load() }

// Now returns the masters' time, in nanoseconds since 1970.
func (v *DB) Now() int64 { return v.master.Now().UnixNano() }

// RowsDigest returns the digest of a file's extents. If a file without pending changes has the same
// digest at two moments, it has the same extents.
func (v *DB) RowsDigest(ctx context.Context, ino lcfs.Ino) (digest seal.Digest, err error) {
	err = v.Peek(ctx, func(tx *Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			digest = n.sums.Rows
		}
		return err
	})
	return digest, err
}

// RootIno returns the number of the volume's root directory.
func (v *DB) RootIno() lcfs.Ino { return v.rootIno }
