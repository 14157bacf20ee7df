package session

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/tally"
	"lcfs/pkg/wire"
)

const (
	keepAliveEvery = 2 * time.Second
	trustFor       = 8 * time.Second // the masters wait for 10 s
	deadAfter      = 5 * time.Second // without any answer: the stream is given up
	retryEvery     = 100 * time.Millisecond
	// of masters that say they do not know this mount: one may be wrong, while the others elect a
	// leader
	barAfter    = 3 * time.Second
	retryBarred = 2 * time.Second
	tallyEvery  = 10 * time.Second
)

// Events is what happens to a session without being asked for.
type Events interface {
	// Servers brings the list of chunkservers, or what has changed in it. Must return soon, and not
	// wait for this session.
	Servers(*wire.Servers)
	// Granted: nobody else changes what leases on these directories cover, nor with write
	// reads it. lcfs.WholeVolume covers everything. Must return soon.
	Granted(dirs []lcfs.Ino, write bool)
	// Recalled: others want these leases. Each is over when done is called with it, and with what
	// is held open there; done may be called with locks held. Must return soon, and not wait for
	// this session: what has to be flushed first is for the function that it returns, if it is not
	// nil. May come for leases that this mount does not have.
	Recalled(dirs []lcfs.Ino, done func(dirs, open []lcfs.Ino)) (flush func())
	// Ended: the session is over and what was pending is lost. The next one begins when renew is
	// called, which may be done with locks held; until then commands fail. Must return soon.
	Ended(err error, renew func())
	// Compact asks for files' bytes to be sealed again elsewhere, so that chunks with little else
	// can go. Must return soon.
	Compact(*wire.Compact)
	// Locks lists the locks that programs hold, and returns all leases on locks.
	Locks() []locks.Lock
	// Slept: the masters have not heard of this mount for so long that its leases on directories to
	// read are over. Must return soon.
	Slept()
	// Rekeyed: the keyring has changed, and what comes next may be sealed with a new key. Must
	// return soon, and not wait for this session. May come again with the same, and before Open has
	// returned, also where that fails because there is no slot in it for this mount.
	Rekeyed(keyring []byte)
	// Holdings calls tell with what this mount has, before any of it changes.
	Holdings(tell func(Holdings))
}

// Holdings are what a mount has: inodes that are open, and leases on directories. Returning are
// those of them that are on their way back.
type Holdings struct{ Open, Read, Write, Returning []lcfs.Ino }

// Conn is a connection to a master.
type Conn = client.Conn

// Config of a session; all fields without a default are needed.
type Config struct {
	Masters []string // HOST:PORT; any of them
	Dial    func(addr string) (Conn, error)
	// DialLane makes the second connection of a busy stream (package lane); nil: there is none.
	DialLane func(ctx context.Context, addr string) (net.Conn, error)
	Mount    string // mount point, for `lcfs status`
	Host     string
	// ReadOnly mounts are asked for nothing that changes the volume.
	ReadOnly bool
	Events   Events
	// RecallLocks is called when another mount wants the lease on a file's locks. It must return
	// soon, and may come for a lease that this mount does not have. Needed for LeaseLocks.
	RecallLocks func(locks.File)
	// Claim gives the member key and a signature for a session, by which the masters see whose it
	// is.
	Claim func(lcfs.SessionID) (member, proof []byte)
	// Flush sends the masters all that programs have changed, before a snapshot that a person asks
	// for. nil: this mount does not, and the snapshot is taken without.
	Flush func(context.Context) error
	Tally *tally.Counter // of what programs do, for the masters; nil: they hear nothing
	Log   *slog.Logger
	// LockDir is a directory through which the sessions of this machine learn of one another's
	// death; "" = none. It must not outlive the machine's present run.
	LockDir string
	// Clock never stops, not even while the machine sleeps; nil = the kernel's.
	Clock func() time.Duration
	// nil but for tests; points: session.send, session.receive, at which the connection breaks
	Fault *fault.Set
}

// Session keeps a stream to the leader, and over it the leases and calls of this mount. It is safe
// for concurrent use.
type Session struct {
	calls
	cfg       Config
	cancel    context.CancelFunc
	ended     chan struct{} // closed when run has returned
	ready     chan struct{} // closed when there is a first welcome, or no hope of one
	lockFiles lockFiles
	masters   *client.Masters
	returns   sync.WaitGroup // of leases and for snapshots: something is flushed
	returning atomic.Int32   // how many
	// when the first master since then did not know this mount; 0: none. Only run uses it.
	unknownSince time.Duration
	// since then a leader may have taken the session without this mount's hearing of it. Only run
	// uses it.
	maybeWelcomed bool
	servers       *wire.KnownServers // what Events.Servers was last told. Only run uses it.
	claim         struct {           // to the present session. Only run uses it.
		of            lcfs.SessionID
		member, proof []byte
	}

	// what follows is guarded by mu, which is in calls
	stream  *stream       // the present one, if it takes messages
	welcome *wire.Welcome // of the last stream
	failure error         // why there is none yet
	lease   uint64        // number of the lease on the whole volume, 0 = none
	// the newest that the masters have sent in this session, for the leaders that follow
	position *wire.LogPosition
	trust    time.Duration // until when, by the clock that never stops, leases may be believed
	time     masterClock
	tallied  tally.Sum     // what the masters have been told
	toldAt   time.Duration // when, 0: never
	undone   struct {      // what Undid was last told
		at      int64
		changes uint32
	}
}

// Open starts a session and waits for the first welcome, until ctx ends. The error
// names why no master took it; one that will not get better (Unauthenticated,
// VersionMismatch, Invalid) comes at once.
func Open(ctx context.Context, cfg Config) (*Session, error) {
	if cfg.Clock == nil {
		cfg.Clock = new(bootClock).now
	}
	run, cancel := context.WithCancel(context.Background())
	s := &Session{cfg: cfg, cancel: cancel, ended: make(chan struct{}), ready: make(chan struct{}),
		calls: calls{clock: cfg.Clock, log: cfg.Log, sid: lcfs.NewSessionID(), open: map[uint64]time.Duration{},
			asked: map[uint64]*call{}},
		servers: &wire.KnownServers{}, masters: client.NewMasters(cfg.Masters, cfg.Dial),
		lockFiles: lockFiles{dir: cfg.LockDir}}
	s.flush = s.Send
	go s.run(run)
	var err error
	select {
	case <-s.ready:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if s.Welcome() != nil {
		return s, nil
	}
	s.abandon()
	s.lockFiles.close(false)
	if s.failure != nil {
		err = s.failure
	}
	return nil, lcfs.E("open session", lcfs.KindOf(err), err)
}

// Close ends the session at the master, waits for that until ctx ends, and stops all goroutines.
// What was submitted before is answered first. Calls after Close fail with Kind Fenced.
func (s *Session) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	_, err := s.Do(ctx, &wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	if lcfs.KindOf(err) == lcfs.Fenced {
		err = nil
	}
	s.abandon()
	s.lockFiles.close(err == nil)
	return err
}

func (s *Session) abandon() {
	s.cancel()
	<-s.ended
	s.mu.Lock()
	s.closed = true
	calls := s.drain(func(*call) bool { return true })
	s.mu.Unlock()
	fail(calls, lcfs.E("session", lcfs.Fenced, nil))
	s.returns.Wait()
}

// Welcome is what the master said at the start of the last stream.
func (s *Session) Welcome() *wire.Welcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.welcome
}

// Now is the master's clock as far as this mount knows it.
func (s *Session) Now() time.Time {
	now := s.cfg.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.time.at(now)
}

// Saw notes when something was changed that this mount has just read: Now is later from then on.
func (s *Session) Saw(change int64) {
	now := s.cfg.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.time.saw(change, now)
}

// Trust returns for how long from now on leases may be believed, if there are any.
func (s *Session) Trust() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trust - s.cfg.Clock()
}
