package session

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// call is one request and the callback for its answer.
type call struct {
	up    *wire.Up
	seq   uint64                  // 0 unless it is a command
	done  func(*wire.Down, error) // nil if the request gets no answer
	sent  time.Duration           // when it was last sent
	over  bool                    // the caller has stopped waiting
	clock *waits.Clock            // of the program that waits; may be nil
}

// openCommand is a command without a result.
type openCommand struct {
	made time.Duration // when it was submitted
	// The masters must keep the results from this number on: that of the command itself, or of the
	// command that it follows.
	needs uint64
}

// calls tracks each request to the masters from the queue to its answer, over any number of
// streams. Commands are sent in the order of their numbers, and sent again until they have a
// result. Session sends the queue and delivers the answers.
type calls struct {
	clock  func() time.Duration
	log    *slog.Logger
	loops  *wait.Loops
	flush  func()        // Session.Send
	number atomic.Uint64 // of the last request for a lock

	mu      sync.Mutex // guards the fields below, and the marked fields of Session and stream
	sid     lcfs.SessionID
	seq     uint64                 // of the last command
	open    map[uint64]openCommand // commands without a result, by number
	queue   []*call                // to be sent, in order
	full    bool                   // the head of the queue must wait for earlier results
	asked   map[uint64]*call       // sent on the present stream and not answered, by id
	lastID  uint64                 // of the last message
	barred  error                  // why the masters no longer serve this mount; nil: they do
	refused error                  // the last permanent error since the welcome
	fenced  bool                   // the session is over, the next has not begun
	closed  bool
	record  handover.Record // see inherit.go
}

// ID returns the id of the present session.
func (cs *calls) ID() lcfs.SessionID {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.sid
}

// Submit queues a command behind all earlier ones, has it sent, and returns at once. build gets the
// session id and the command's number. It runs with a lock held, so it must not call the session,
// and it does not run if the session is over. done is called once, from another goroutine, in any
// order among commands; it must not wait for answers. Its error has the kind of the master's
// refusal, or Fenced. With Conflict, the result has the current records.
func (cs *calls) Submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	cs.submit(build, done, false)
	go cs.flush()
}

// Queue is like Submit, but the caller must call Send as soon as it holds no lock. No goroutine has
// to wake for the command then.
func (cs *calls) Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	cs.submit(build, done, false)
}

func (cs *calls) submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error), last bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.fenced || cs.closed && !last {
		go done(nil, lcfs.E("session", lcfs.Fenced, nil))
		return
	}
	if cs.barred != nil {
		go done(nil, cs.barred)
		return
	}
	cs.seq++
	cs.record.Set(recordSeq, cs.seq)
	cmd := build(cs.sid, cs.seq)
	cmd.Seq = cs.seq
	cs.enqueue(cmd, done)
}

// enqueue queues a command that has its number. mu is held.
func (cs *calls) enqueue(cmd *wire.Command, done func(*wire.Result, error)) {
	c := openCommand{made: cs.clock(), needs: cmd.Seq}
	if cmd.After != 0 && cmd.Seq-cmd.After < lcfs.MaxOutstanding { // further back, it could never be sent
		c.needs = cmd.After
	}
	cs.open[cmd.Seq] = c
	cs.queueCall(&call{up: &wire.Up{Body: &wire.Up_Command{Command: cmd}}, seq: cmd.Seq,
		done: func(d *wire.Down, err error) { done(d.GetResult(), err) }})
}

// queueCall puts a call at the end of the queue. A call that needs an answer ends a rest, and
// unless it is a chore, it also delays the next one. mu is held.
func (cs *calls) queueCall(c *call) {
	cs.queue = append(cs.queue, c)
	if c.done != nil && (!isChore(c.up) || cs.loops.IsResting()) {
		cs.loops.Wake()
	}
}

// Restart ends the session because the masters contradict themselves, and a new session begins.
// Changes that the masters apply before the end are not lost. Restart returns at once, and may be
// called with locks held.
func (cs *calls) Restart(why error) {
	cs.log.Error("the masters contradict what they have said before, perhaps as they come from a backup: "+
		"this mount begins a new session", "err", why)
	cs.Submit(func(lcfs.SessionID, uint64) *wire.Command {
		return &wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}
	}, func(*wire.Result, error) {})
}

// Do sends a command and waits for its result. If ctx ends first the command may still take effect.
func (cs *calls) Do(ctx context.Context, cmd *wire.Command) (*wire.Result, error) {
	type reply struct {
		r   *wire.Result
		err error
	}
	ch := make(chan reply, 1)
	cs.submit(func(lcfs.SessionID, uint64) *wire.Command { return cmd },
		func(r *wire.Result, err error) { ch <- reply{r, err} },
		cmd.GetEndSession() != nil)
	cs.flush()
	select {
	case r := <-ch:
		return r.r, r.err
	case <-ctx.Done():
		return nil, lcfs.E("command", lcfs.Interrupted, ctx.Err())
	}
}

func (cs *calls) roundTrip(ctx context.Context, up *wire.Up) (*wire.Down, error) {
	type reply struct {
		d   *wire.Down
		err error
	}
	ch := make(chan reply, 1)
	c := &call{up: up, clock: waits.ClockOf(ctx), done: func(d *wire.Down, err error) { ch <- reply{d, err} }}
	cs.mu.Lock()
	if err := cs.barred; err != nil || cs.closed {
		if cs.closed {
			err = lcfs.E("session", lcfs.Fenced, nil)
		}
		cs.mu.Unlock()
		return nil, err
	}
	cs.queueCall(c)
	cs.mu.Unlock()
	cs.flush()
	select {
	case r := <-ch:
		return r.d, r.err
	case <-ctx.Done():
		cs.mu.Lock()
		c.over = true
		cs.mu.Unlock()
		return nil, lcfs.E("ask master", lcfs.KindOf(ctx.Err()), ctx.Err())
	}
}

// sendInBackground queues a call and starts a goroutine to send it, because the caller holds locks
// or must not wait. mu is held.
func (cs *calls) sendInBackground(c *call) {
	cs.queueCall(c)
	go cs.flush()
}

// ackedSeq returns the number up to which the masters may forget results: they have all arrived,
// and no open command follows one of them. mu is held.
func (cs *calls) ackedSeq() uint64 {
	low := cs.seq + 1
	for _, c := range cs.open {
		low = min(low, c.needs)
	}
	return low - 1
}

// removeMatching removes and returns the calls that which selects. mu is held.
func (cs *calls) removeMatching(which func(*call) bool) (out []*call) {
	cs.requeueUnanswered()
	var rest []*call
	for _, c := range cs.queue {
		if which(c) {
			delete(cs.open, c.seq)
			out = append(out, c)
		} else {
			rest = append(rest, c)
		}
	}
	cs.queue = rest
	return out
}

// sendOrFail sends a call, or fails it if the session is closed.
func (cs *calls) sendOrFail(c *call) {
	defer cs.flush()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !cs.closed {
		cs.queueCall(c)
	} else if c.done != nil {
		go c.done(nil, lcfs.E("session", lcfs.Fenced, nil))
	}
}

// dequeue takes a message from the queue; nil if there is none that may be sent. mu is held.
func (cs *calls) dequeue() *wire.Up {
	for acked := cs.ackedSeq(); len(cs.queue) > 0; {
		c := cs.queue[0]
		if cs.full = c.seq > acked+lcfs.MaxOutstanding; cs.full { // the masters would refuse it
			return nil
		}
		cs.queue = cs.queue[1:]
		if c.over {
			continue
		}
		c.up.Id, c.sent = cs.newID(), cs.clock()
		if c.done != nil {
			cs.asked[c.up.Id] = c
		}
		if cmd := c.up.GetCommand(); cmd != nil {
			cmd.Acked = acked
		}
		return c.up
	}
	return nil
}

// newID numbers a message. mu is held.
func (cs *calls) newID() uint64 {
	cs.lastID++
	return cs.lastID
}

// deliverAnswer passes an answer to its call. mu is held, and deliverAnswer releases it. A command
// stays open until its callback has returned: if this process dies before, the next one sends the
// command again, and the masters must still have the result.
func (cs *calls) deliverAnswer(c *call, d *wire.Down, err error) {
	delete(cs.asked, c.up.Id)
	sid := cs.sid
	cs.mu.Unlock()
	if c.done(d, err); c.seq == 0 {
		return
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.sid == sid {
		delete(cs.open, c.seq)
	}
	if cs.full {
		go cs.flush()
	}
}

// requeueUnanswered moves the unanswered calls back to the front of the queue. mu is held.
func (cs *calls) requeueUnanswered() {
	again := slices.SortedFunc(maps.Values(cs.asked), func(a, b *call) int { return cmp.Compare(a.up.Id, b.up.Id) })
	for _, c := range again {
		c.up = proto.CloneOf(c.up) // the copy gets a new id; a master in this process may still read the original
	}
	cs.queue = append(again, cs.queue...)
	clear(cs.asked)
}

// requeueForNewStream prepares the queue for a new stream: unanswered calls come first. It drops
// returns and releases, because the hello supersedes them. mu is held.
func (cs *calls) requeueForNewStream() {
	cs.requeueUnanswered()
	cs.queue = slices.DeleteFunc(cs.queue, func(c *call) bool { return c.done == nil })
}

// pendingCommandStats returns how many commands have no result, and for how long the oldest has had
// none. mu is held.
func (cs *calls) pendingCommandStats() (commands int, oldest time.Duration) {
	for _, c := range cs.open {
		oldest = max(oldest, cs.clock()-c.made)
	}
	return len(cs.open), oldest
}

func failCalls(calls []*call, err error) {
	for _, c := range calls {
		if c.done != nil {
			c.done(nil, err)
		}
	}
}
