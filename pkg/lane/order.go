package lane

import (
	"cmp"
	"context"
	"sync"

	"lcfs/pkg/lcfs"
)

// route is one of the two connections.
type route int

const (
	byStream route = iota
	byLane
)

func (r route) other() route { return 1 - r }

// counts are numbers of messages, by route.
type counts [2]uint64

// countSent counts a message that is about to be sent, and returns its field after.
func (c *counts) countSent(r route) (after uint64) {
	c[r]++
	return c[r.other()]
}

// order delivers the messages of both connections in the order in which they were sent.
type order[M any] struct {
	take   func(m *M, handed bool) (rest func(), err error)
	cancel func() // ends the stream

	mu      sync.Mutex
	changed sync.Cond
	taken   counts // guarded by mu
	err     error  // why delivery has stopped; guarded by mu
}

// init readies o for a stream that ends with ctx.
func (o *order[M]) init(ctx context.Context, cancel func(), take func(*M, bool) (func(), error)) {
	o.take, o.cancel, o.changed.L = take, cancel, &o.mu
	context.AfterFunc(ctx, func() { _ = o.stopDelivery(lcfs.E("read message", lcfs.Interrupted, ctx.Err())) })
}

// deliver passes a message to take once all earlier messages have been delivered.
func (o *order[M]) deliver(m *M, by route, after uint64, handed bool) (rest func(), err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.err == nil && o.taken[by.other()] < after {
		o.changed.Wait()
	}
	if o.err == nil {
		rest, o.err = o.take(m, handed)
		o.taken[by]++
		o.changed.Broadcast()
	}
	return rest, o.err
}

// endStream ends the stream. When it returns, take is not running.
func (o *order[M]) endStream(why error) {
	o.cancel() // first: take may wait for the stream
	_ = o.stopDelivery(why)
}

// stopDelivery ends delivery, and returns the first reason that it was given.
func (o *order[M]) stopDelivery(why error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = cmp.Or(o.err, why)
	o.changed.Broadcast()
	return o.err
}
