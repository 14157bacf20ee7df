package session

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/handover"
	"lcfs/internal/reach"
	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/tally"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	keepAliveEvery = 2 * time.Second
	trustFor       = 8 * time.Second // the masters wait for 10 s
	deadAfter      = 5 * time.Second // a stream without any answer for this long is given up
	retryEvery     = 100 * time.Millisecond
	warnAfter      = 15 * time.Second // without a leader
	// how long masters must refuse this mount before its calls fail: one master may be wrong while
	// the others elect a leader
	barAfter    = 3 * time.Second
	retryBarred = 2 * time.Second
	tallyEvery  = 10 * time.Second
)

// Events is the set of callbacks through which a session notifies and queries its mount.
type Events interface {
	// Servers delivers the list of chunkservers, or changes to it. It must return soon, and must
	// not wait for this session.
	Servers(*wire.Servers)
	// Granted announces leases on directories: no other mount changes the metadata that they cover,
	// and with Write no other mount reads it. lcfs.WholeVolume covers everything. Granted must
	// return soon.
	Granted(Grant)
	// Recalled asks for leases that another mount needs. The mount returns a lease by calling done
	// with it, and with the inodes that are open under it; done may be called with locks held.
	// Recalled must return soon, and must not wait for this session. If the mount must flush first,
	// Recalled returns a function that does so, otherwise nil. dirs may name leases that this mount
	// does not have. The mount may go on using the leases for hold.
	Recalled(dirs []lcfs.Ino, hold time.Duration, done func(dirs, open []lcfs.Ino)) (flush func())
	// Ended announces that the session is over and that pending changes are lost. Commands fail
	// until the mount calls renew, which begins the next session; renew may be called with locks
	// held. Ended must return soon.
	Ended(err error, renew func())
	// Compact asks the mount to seal the bytes of files again into other chunks, so that mostly
	// dead chunks can be erased. It must return soon.
	Compact(*wire.Compact)
	// Locks lists the locks that programs hold, and gives up all leases on locks.
	Locks() []locks.Lock
	// Slept announces that the mount's read leases have ended, because the masters heard nothing
	// from it for too long. It must return soon.
	Slept()
	// Rekeyed delivers a changed keyring; later rows may be sealed with a new key. It must return
	// soon, and must not wait for this session. It may be called again with the same keyring. It
	// may be called before Open returns, even if Open then fails because the mount has no slot.
	Rekeyed(keyring []byte)
	// Holdings calls tell with the mount's open inodes and leases, which must not change until tell
	// returns.
	Holdings(tell func(Holdings))
}

// Holdings lists a mount's open inodes and its leases on directories. Returning lists the leases
// that the mount is returning.
type Holdings struct{ Open, Read, Write, Returning []lcfs.Ino }

// Conn is a connection to a master.
type Conn = client.Conn

// Config holds the settings of a session. All fields without a default are required.
type Config struct {
	Masters []string // HOST:PORT; any of them
	Dial    func(addr string) (Conn, error)
	// DialLane makes the second connection of a busy stream (package lane); nil: there is none.
	DialLane func(ctx context.Context, addr string) (net.Conn, error)
	Mount    string // mount point, for `lcfs status`
	Host     string
	// ReadOnly tells the masters not to ask this mount for work that changes the volume.
	ReadOnly bool
	Events   Events
	// RecallLocks is called when another mount needs the lease on a file's locks. It must return
	// soon, and may name a lease that this mount does not have. LeaseLocks requires it.
	RecallLocks func(locks.File)
	// DoubtfulLocks lists the locks of the ended session for which a hello asks. Regained gets the
	// files on which they hold again, at each welcome and before any answer. Both or none may be
	// nil.
	DoubtfulLocks func() []locks.Lock
	Regained      func([]locks.File)
	// RecallRoom is called when others need this mount's room in a project. It must return soon.
	RecallRoom func(lcfs.ProjectID)
	// WentBack is called when the masters have begun another incarnation, before any answer or
	// lease of that incarnation is used. It must return soon; nil = no call.
	WentBack func()
	// Ending is called before the commands of an ended session fail, and renewed after
	// Events.Ended. Both must return soon; nil = no call.
	Ending func() (renewed func())
	// Claim returns the member key and a signature for a session. They prove to the masters which
	// member the session belongs to.
	Claim func(lcfs.SessionID) (member, proof []byte)
	// OldKeyring reports whether the mount refuses the masters' keyring, and keep-alives carry the
	// answer. It must take no lock. nil = never.
	OldKeyring func() bool
	// Flush sends all changes of programs to the masters, before a snapshot; isBrief is
	// wire.Flush.Brief. If it is nil, the snapshot is taken without this mount's pending changes.
	Flush func(ctx context.Context, isBrief bool) error
	Tally *tally.Counter // counts the operations of programs, for the masters; nil = none are reported
	// Prober gets the list of chunkservers and the leader's heartbeats, and keep-alives carry its
	// findings; nil = none.
	Prober *reach.Prober
	// Takeover says why this process took the mount over, and keep-alives carry it; zero: the mount
	// has its first process.
	Takeover handover.Reason
	Log      *slog.Logger
	// The session rests with Loops, and its calls wake them; nil = it never rests.
	Loops *wait.Loops
	// LockDir is a directory through which the sessions of this machine detect one another's death;
	// "" = none. It must vanish at a reboot.
	LockDir string
	// With these two, the session outlives the process; see Inherit. Both or none may be nil.
	Holder handover.Holder
	Shared *handover.Memory
	// Clock runs even while the machine is suspended; nil = the kernel's.
	Clock func() time.Duration
	// nil except in tests; the points session.send and session.receive break the connection
	Fault *fault.Set
}

// Session keeps a stream to the leader, and over it the leases and calls of this mount. It is safe
// for concurrent use.
type Session struct {
	calls
	cfg       Config
	cancel    context.CancelFunc
	ended     chan struct{} // closed when run has returned
	ready     chan struct{} // closed at the first welcome, or when none can be expected
	lockFiles lockFiles
	masters   *client.Masters
	returns   sync.WaitGroup // goroutines that flush for a recall or a snapshot
	returning atomic.Int32   // how many flush for a recall
	// since when the masters have refused this mount; 0: they have not. Only run uses it.
	unknownSince time.Duration
	// since the last welcome, a leader may have accepted the session and its welcome got lost. Only
	// run uses it.
	maybeWelcomed bool
	welcomed      lcfs.SessionID     // the last session that has had a welcome. Only run uses it.
	previous      lcfs.SessionID     // the session that has ended last. Only run uses it.
	servers       *wire.KnownServers // the list as last given to Events.Servers. Only run uses it.
	claim         struct {           // for the present session. Only run uses it.
		of            lcfs.SessionID
		member, proof []byte
	}

	// calls.mu guards the fields below
	stream     *stream       // the present stream, if it takes messages
	welcome    *wire.Welcome // of the last stream
	failure    error         // why there is no welcome yet
	suspension error         // see Suspension
	lease      uint64        // number of the lease on the whole volume, 0 = none
	// the newest log position of this session, to show to later leaders
	position *wire.LogPosition
	trust    time.Duration // the reading of Config.Clock until which leases may be trusted
	time     masterClock
	tallied  tally.Sum     // the totals last reported to the masters
	toldAt   time.Duration // when they were reported; 0: never
	salvaged struct {      // the last call of ReportSalvaged
		at      int64
		changes uint32
	}
	trip      atomic.Int64    // see RoundTrip
	scarce    atomic.Bool     // see IsRoomScarce
	grants    atomic.Uint64   // see Grants
	lostPages atomic.Int64    // the time of the last call of LostPages
	lostFiles int64           // the time of the last call of ReportLostFiles
	stopped   []*wire.Program // see ReportStoppedPrograms

	incarnation atomic.Uint32 // of the last log position, in any session; 0: unknown

	takeoverOf lcfs.SessionID // the session that reports Config.Takeover
}

// Open starts a session and waits for the first welcome, or until ctx ends. The error says why no
// master accepted the session. A permanent error (Unauthenticated, VersionMismatch, Invalid) is
// returned at once. The error of a wrong server (wire.IsWrongServer) is returned after a round of
// all addresses, if no master was reached.
func Open(ctx context.Context, cfg Config) (*Session, error) {
	s := newSession(cfg)
	s.Start()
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

func newSession(cfg Config) *Session {
	if cfg.Clock == nil {
		cfg.Clock = new(bootClock).now
	}
	s := &Session{cfg: cfg, ended: make(chan struct{}), ready: make(chan struct{}),
		calls: calls{clock: cfg.Clock, log: cfg.Log, loops: cfg.Loops, sid: lcfs.NewSessionID(),
			open: map[uint64]openCommand{}, asked: map[uint64]*call{}},
		servers: &wire.KnownServers{}, masters: client.NewMasters(cfg.Masters, cfg.Dial),
		lockFiles: lockFiles{dir: cfg.LockDir, holder: cfg.Holder}}
	s.flush = s.Send
	return s
}

// Start begins to look for the leader. Call it once, and only after Inherit.
func (s *Session) Start() {
	var run context.Context
	run, s.cancel = context.WithCancel(wait.WithLoops(context.Background(), s.loops))
	go s.run(run)
}

// Close ends the session at the master, waits for the confirmation until ctx ends, and stops all
// goroutines. Commands submitted earlier are answered first. Calls after Close fail with Kind
// Fenced.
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
	calls := s.removeMatching(func(*call) bool { return true })
	s.mu.Unlock()
	failCalls(calls, lcfs.E("session", lcfs.Fenced, nil))
	s.returns.Wait()
}

// Welcome returns the leader's first message on the latest stream.
func (s *Session) Welcome() *wire.Welcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.welcome
}

// Now returns this mount's estimate of the masters' time.
func (s *Session) Now() time.Time {
	now := s.cfg.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.time.at(now)
}

// ConfirmedTime returns a recent time that has surely come, by the leader's last answer to a
// keep-alive. Before the first answer, it is the year 1970.
func (s *Session) ConfirmedTime() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Unix(0, s.time.confirmed)
}

// ObserveTime records the change time of an inode that this mount has just read. Now returns later
// times from then on.
func (s *Session) ObserveTime(change int64) {
	now := s.cfg.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.time.observeChangeTime(change, now)
}

// Trust returns how much longer the mount may trust its leases, if it has any. The result is
// negative once the trust has expired. A resting mount has no lease, so its trust only says whether
// it is connected.
func (s *Session) Trust() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != nil && s.stream.isResting {
		return trustFor
	}
	return s.trust - s.cfg.Clock()
}
