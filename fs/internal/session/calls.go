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

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// call is one request and who waits for its answer.
type call struct {
	up   *wire.Up
	seq  uint64                  // 0 unless it is a command
	done func(*wire.Down, error) // nil if there is no answer
	over bool                    // nobody waits any more
}

// calls are what this mount asks of the masters, from when it is queued until it is answered, over
// any number of streams. Commands are sent in the order of their numbers, and again until they have
// a result. Session sends the queue and hands in the answers.
type calls struct {
	clock  func() time.Duration
	log    *slog.Logger
	flush  func()        // Session.Send
	number atomic.Uint64 // of the last request for a lock

	mu     sync.Mutex // guards what follows, and what Session and stream say
	sid    lcfs.SessionID
	seq    uint64                   // of the last command
	open   map[uint64]time.Duration // commands without a result: when they were made, by number
	queue  []*call                  // to be sent, in order
	full   bool                     // what is in front has to wait for answers
	asked  map[uint64]*call         // sent on the present stream and not answered, by id
	lastID uint64                   // of the last message
	barred error                    // why the masters serve this mount no longer; nil: they do
	fenced bool                     // the session is over, the next has not begun
	closed bool
}

// Submit has a command sent after all earlier ones and returns at once. build is called with the
// session and the number that the command will have, with a lock held: it must not call the
// session. It is not called if the session is over. done is called once, from another goroutine, in
// any order, and must not wait for replies. Kinds of the error: what the master refused with;
// Fenced. With Conflict, the result has the current records.
func (cs *calls) Submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	cs.submit(build, done, false)
	go cs.flush()
}

// Queue is Submit for those who call Send next, as soon as they have no lock: no goroutine has to
// be woken for the command then.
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
	cmd := build(cs.sid, cs.seq)
	cmd.Seq = cs.seq
	cs.open[cs.seq] = cs.clock()
	cs.queue = append(cs.queue, &call{up: &wire.Up{Body: &wire.Up_Command{Command: cmd}}, seq: cs.seq,
		done: func(d *wire.Down, err error) { done(d.GetResult(), err) }})
}

// Restart ends the session because the masters contradict themselves. Changes that they take before
// are not lost, and another session begins. It returns at once, and may be called with locks held.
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

func (cs *calls) ask(ctx context.Context, up *wire.Up) (*wire.Down, error) {
	type reply struct {
		d   *wire.Down
		err error
	}
	ch := make(chan reply, 1)
	c := &call{up: up, done: func(d *wire.Down, err error) { ch <- reply{d, err} }}
	cs.mu.Lock()
	if err := cs.barred; err != nil || cs.closed {
		cs.mu.Unlock()
		if cs.closed {
			err = lcfs.E("session", lcfs.Fenced, nil)
		}
		return nil, err
	}
	cs.queue = append(cs.queue, c)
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

// send has a call sent by somebody else, as the caller has locks or must not wait. mu is held.
func (cs *calls) send(c *call) {
	cs.queue = append(cs.queue, c)
	go cs.flush()
}

// acked tells the master which results it may forget: all up to this one have come. mu is held.
func (cs *calls) acked() uint64 {
	low := cs.seq + 1
	for q := range cs.open {
		low = min(low, q)
	}
	return low - 1
}

// drain forgets some calls and returns them. mu is held.
func (cs *calls) drain(which func(*call) bool) (out []*call) {
	cs.unsend()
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

// put sends a call, or fails it if the session is closed.
func (cs *calls) put(c *call) {
	defer cs.flush()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !cs.closed {
		cs.queue = append(cs.queue, c)
	} else if c.done != nil {
		go c.done(nil, lcfs.E("session", lcfs.Fenced, nil))
	}
}

// next takes a message from the queue; nil if there is none that may be sent. mu is held.
func (cs *calls) next() *wire.Up {
	for acked := cs.acked(); len(cs.queue) > 0; {
		c := cs.queue[0]
		if cs.full = c.seq > acked+lcfs.MaxOutstanding; cs.full { // the masters would refuse it
			return nil
		}
		cs.queue = cs.queue[1:]
		if c.over {
			continue
		}
		c.up.Id = cs.newID()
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

// answered forgets a call that was sent. mu is held.
func (cs *calls) answered(c *call) {
	delete(cs.asked, c.up.Id)
	delete(cs.open, c.seq)
	if cs.full {
		go cs.flush()
	}
}

// unsend puts what was sent and not answered in front of the queue again. mu is held.
func (cs *calls) unsend() {
	again := slices.SortedFunc(maps.Values(cs.asked), func(a, b *call) int { return cmp.Compare(a.up.Id, b.up.Id) })
	for _, c := range again {
		c.up = proto.CloneOf(c.up) // it gets another id, and a master in this process may still read it
	}
	cs.queue = append(again, cs.queue...)
	clear(cs.asked)
}

// resend readies the queue for another stream: what has no answer comes first. Returns and releases
// are left out, as the hello is newer. mu is held.
func (cs *calls) resend() {
	cs.unsend()
	cs.queue = slices.DeleteFunc(cs.queue, func(c *call) bool { return c.done == nil })
}

// pending returns how many commands have no result, and for how long the oldest has had none. mu is
// held.
func (cs *calls) pending() (commands int, oldest time.Duration) {
	for _, made := range cs.open {
		oldest = max(oldest, cs.clock()-made)
	}
	return len(cs.open), oldest
}

func fail(calls []*call, err error) {
	for _, c := range calls {
		if c.done != nil {
			c.done(nil, err)
		}
	}
}
