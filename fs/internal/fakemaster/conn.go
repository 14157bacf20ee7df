package fakemaster

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// maxQueued is how many commands a Conn takes without an answer.
const maxQueued = 1024

// Conn is one mount's session with the masters. It has the methods that package metadata needs from
// a session.
type Conn struct {
	m       *Master
	jitter  bool
	queue   chan command
	stopped sync.WaitGroup

	mu    sync.Mutex
	sid   lcfs.SessionID
	seq   uint64
	trust time.Duration
	fence bool
	hold  chan struct{} // commands wait until it is closed; nil: they do not wait

	Barred atomic.Bool // makes Refusal fail
	Warned atomic.Bool // stands for wire.Alive.Scarce

	restarts atomic.Int32
	applied  map[uint64]bool // the numbers of the applied commits; only the goroutine uses it

	ending sync.RWMutex // held by Submit and Release
	ended  bool         // guarded by ending
}

type command struct {
	c    *wire.Command
	sid  lcfs.SessionID
	done func(*wire.Result, error)

	release []lcfs.Ino // inodes to release instead of a command
}

// Connect begins a session. With jitter, answers are delayed and overtake one another.
func (m *Master) Connect(jitter bool) *Conn {
	c := &Conn{m: m, jitter: jitter, queue: make(chan command, maxQueued), sid: lcfs.NewSessionID(),
		applied: map[uint64]bool{}}
	c.stopped.Go(func() {
		for k := range c.queue {
			c.yieldRandomly()
			if k.done == nil {
				c.release(k.release)
				continue
			}
			k.done(c.runCommand(k.c, k.sid))
		}
	})
	return c
}

// Close ends the session. Later commands fail with Kind Fenced.
func (c *Conn) Close() {
	c.Resume()
	c.ending.Lock()
	c.ended = true
	close(c.queue)
	c.ending.Unlock()
	c.stopped.Wait()
}

// SetTrust sets the result of Trust.
func (c *Conn) SetTrust(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trust = d
}

// Hold leaves commands unanswered until Resume or Fence; reads go on. A mount sends its changes
// after some milliseconds, so a test needs Hold if they must stay pending while it works.
func (c *Conn) Hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hold == nil {
		c.hold = make(chan struct{})
	}
}

// Resume ends a Hold, and waits until the held commands have their answers.
func (c *Conn) Resume() {
	c.mu.Lock()
	hold := c.hold
	c.hold = nil
	c.mu.Unlock()
	if hold != nil {
		close(hold)
		c.AwaitReleases() // its command is answered behind all others
	}
}

// Fence ends the session at the masters: unanswered and later commands fail with Kind Fenced, until
// Renew. Held commands have failed when Fence returns, as a real session fails them before the
// mount resets its cache. Reads fail, too, as a real session answers none before that reset.
func (c *Conn) Fence() {
	c.mu.Lock()
	c.fence = true
	c.mu.Unlock()
	c.Resume()
}

// Renew begins another session. Unanswered commands of the old one fail with Kind Fenced.
func (c *Conn) Renew() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fence, c.sid, c.seq, c.trust = false, lcfs.NewSessionID(), 0, 0
}

func (c *Conn) yieldRandomly() {
	if c.jitter {
		for range rand.IntN(20) {
			runtime.Gosched()
		}
	}
}

// Get reads rows of one moment.
func (c *Conn) Get(_ context.Context, g *wire.Get) (*wire.Rows, error) {
	c.mu.Lock()
	isFenced := c.fence
	c.mu.Unlock()
	if isFenced {
		return nil, lcfs.E("read rows", lcfs.Fenced, nil)
	}
	c.yieldRandomly()
	rows := c.m.answerGet(c, g)
	if c.m.Answer != nil {
		c.m.Answer(g, rows)
	}
	c.yieldRandomly()
	return rows, nil
}

// Submit queues a command.
func (c *Conn) Submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	c.ending.RLock()
	defer c.ending.RUnlock()
	if c.ended {
		go done(nil, lcfs.E("command", lcfs.Fenced, nil))
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seq++
	k := build(c.sid, c.seq)
	k.Seq = c.seq
	select {
	case c.queue <- command{c: k, sid: c.sid, done: done}:
	default:
		panic("fakemaster: more commands without an answer than the masters take")
	}
}

// Queue is the same as Submit: queued commands need no Send.
func (c *Conn) Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	c.Submit(build, done)
}

// Send has nothing to do.
func (c *Conn) Send() {}

// Attend has nothing to do.
func (c *Conn) Attend() {}

// Do submits a command and waits for its result.
func (c *Conn) Do(_ context.Context, k *wire.Command) (r *wire.Result, err error) {
	done := make(chan struct{})
	c.Submit(func(lcfs.SessionID, uint64) *wire.Command { return k }, func(got *wire.Result, failed error) {
		r, err = got, failed
		close(done)
	})
	<-done
	return r, err
}

func (c *Conn) runCommand(k *wire.Command, sid lcfs.SessionID) (*wire.Result, error) {
	c.mu.Lock()
	if hold := c.hold; hold != nil {
		c.mu.Unlock()
		<-hold
		c.mu.Lock()
	}
	fenced := c.fence || sid != c.sid
	c.mu.Unlock()
	if fenced {
		return nil, lcfs.E("command", lcfs.Fenced, nil)
	}
	if k.GetNewRange() != nil {
		c.m.mu.Lock()
		defer c.m.mu.Unlock()
		first := c.m.next
		for c.m.next < first+lcfs.Ino(k.GetNewRange().Inodes) {
			c.m.owners[c.m.next] = c
			c.m.next += RangeSize
		}
		return &wire.Result{First: uint64(first)}, nil
	}
	r, err := c.commit(k)
	c.applied[k.Seq] = err == nil
	return r, err
}

func (c *Conn) commit(k *wire.Command) (*wire.Result, error) {
	if b := k.GetCommit(); len(b) > lcfs.MaxCommand {
		return nil, lcfs.Errorf("command", lcfs.Limit, "%d bytes", len(b))
	}
	commit, err := meta.ParseCommit(k.GetCommit())
	if err != nil {
		return nil, err
	}
	var refused *meta.Refusal
	r := &wire.Result{Scarce: c.m.Scarce}
	if k.After != 0 && !c.applied[k.After] {
		refused = &meta.Refusal{Kind: lcfs.Conflict, Text: "an earlier commit was refused"}
	} else if c.m.Refuse != nil {
		if kind := c.m.Refuse(commit); kind != 0 {
			refused = &meta.Refusal{Kind: kind, Text: "refused"}
		}
	}
	if refused == nil {
		r.Freed, refused = c.m.applyCommit(c, commit, k.Held)
	}
	if refused == nil {
		return r, nil
	}
	if refused.Kind == lcfs.Conflict {
		g := &wire.Get{}
		for i := range commit.Inodes {
			g.Inodes = append(g.Inodes, uint64(commit.Inodes[i].Ino))
		}
		r.Rows = c.m.answerGet(c, g)
	}
	return r, lcfs.Errorf("command", refused.Kind, "%s", refused.Text)
}

// Release tells the masters that inodes are no longer open. It is applied in order with the
// commands. An answer may cause a release, so Release may be called after Close.
func (c *Conn) Release(inos ...lcfs.Ino) {
	c.ending.RLock()
	defer c.ending.RUnlock()
	if !c.ended {
		c.queue <- command{release: inos}
	}
}

// AwaitReleases waits until the masters have applied all earlier releases.
func (c *Conn) AwaitReleases() {
	_, _ = c.Do(context.Background(), &wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{}}})
}

func (c *Conn) release(inos []lcfs.Ino) {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	for _, ino := range inos {
		c.m.releaseInode(c, ino)
	}
}

// Trust returns the value that SetTrust has set.
func (c *Conn) Trust() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trust
}

// IsRoomScarce returns Warned.
func (c *Conn) IsRoomScarce() bool { return c.Warned.Load() }

// Refusal returns an error if Barred is set.
func (c *Conn) Refusal() error {
	if c.Barred.Load() {
		return lcfs.E("session", lcfs.Unauthenticated, nil)
	}
	return nil
}

// Now returns the local clock, but never the same time twice. Virtual time stands still during an
// operation, so a test could not tell a new timestamp from an old one.
func (c *Conn) Now() time.Time {
	for {
		last := c.m.clock.Load()
		if now := max(last+1, time.Now().UnixNano()); c.m.clock.CompareAndSwap(last, now) {
			return time.Unix(0, now)
		}
	}
}

// ObserveTime does nothing: all connections have the same clock.
func (c *Conn) ObserveTime(int64) {}

// Restart only counts its calls: see Restarts.
func (c *Conn) Restart(error) { c.restarts.Add(1) }

// Restarts returns how often the mount has asked for a new session. Renew begins that session.
func (c *Conn) Restarts() int { return int(c.restarts.Load()) }

// ReleaseTurn does nothing: this master gives no turns.
func (*Conn) ReleaseTurn(uint64) {}
