package mounts

import (
	"slices"
	"sync"
	"time"

	"lcfs/pkg/wire"
)

const endLimit = time.Second // time for a mount to read the last message

// outbox queues all messages to a mount; one goroutine at a time sends them. Nothing is sent before
// the welcome.
//
// put sends an answer in the caller's goroutine, or leaves the answer to a goroutine that is
// already sending; so a ready answer wakes no goroutine. push never blocks: if no goroutine is
// sending, push starts one, which sends until the queue is empty.
type outbox struct {
	send func(*wire.Down) error
	fail func()       // ends the stream
	run  func(func()) // starts a goroutine
	// Room in the queue. If a mount does not read, its answers wait, and too many pushed messages
	// end its stream. Answers about locks have their own room, which a mount that reads never
	// fills: at most locks.MaxWaits requests wait.
	answers, pushes, locks byteBudget

	mu      sync.Mutex
	queue   []queuedMessage
	sending bool // a goroutine is sending, or is about to
	broken  bool
}

type queuedMessage struct {
	*wire.Down
	size int         // bytes reserved for the message
	of   *byteBudget // the budget that they are reserved from
	last bool        // the stream ends after this message
}

func newOutbox(send func(*wire.Down) error, fail func(), run func(func())) *outbox {
	return &outbox{send: send, fail: fail, run: run, sending: true,
		answers: byteBudget{most: MaxKept}, pushes: byteBudget{most: MaxKept}, locks: byteBudget{most: MaxKept}}
}

// open sends the welcome, and then the messages that were queued before it.
func (o *outbox) open(welcome *wire.Down) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue = slices.Insert(o.queue, 0, queuedMessage{Down: welcome, of: &o.answers})
	o.flush()
}

// put sends m, or leaves it to the goroutine that is sending. It may block while the mount does not
// read.
func (o *outbox) put(m *wire.Down) {
	u := queuedMessage{Down: m, of: &o.answers}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sending { // m has to wait in the queue
		o.mu.Unlock()
		u.size = sizeInMemory(m)
		o.answers.reserve(u.size)
		o.mu.Lock()
	}
	if o.enqueue(u) {
		o.flush()
	}
}

// push queues m for sending. It never blocks.
func (o *outbox) push(m *wire.Down) { o.enqueueAndFlush(queuedMessage{Down: m, of: &o.pushes}) }

// pushLockAnswer is push for an answer about a lock.
func (o *outbox) pushLockAnswer(m *wire.Down) {
	o.enqueueAndFlush(queuedMessage{Down: m, of: &o.locks})
}

// pushLast queues m as the last message. The stream then ends, even if the mount does not read.
func (o *outbox) pushLast(m *wire.Down) {
	time.AfterFunc(endLimit, o.fail)
	o.enqueueAndFlush(queuedMessage{Down: m, of: &o.pushes, last: true})
}

// end ends the stream behind the queued messages, or after endLimit if the mount does not read.
func (o *outbox) end() { o.pushLast(nil) }

func (o *outbox) enqueueAndFlush(u queuedMessage) {
	u.size = sizeInMemory(u.Down)
	if !u.of.tryReserve(u.size) {
		o.fail()
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.enqueue(u) {
		o.run(func() {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.flush()
		})
	}
}

// enqueue appends u to the queue, and reports whether the caller must start a flush. The caller
// holds mu.
func (o *outbox) enqueue(u queuedMessage) bool {
	o.queue = append(o.queue, u)
	if o.broken {
		o.discardQueued()
	}
	idle := !o.sending && len(o.queue) > 0
	o.sending = o.sending || idle
	return idle
}

// flush sends until the queue is empty. The caller holds mu; flush releases it while sending.
func (o *outbox) flush() {
	for len(o.queue) > 0 {
		batch := o.queue
		o.queue = nil
		o.mu.Unlock()
		err := o.sendBatch(batch)
		o.mu.Lock()
		if err != nil {
			o.broken = true
			o.fail()
			o.discardQueued()
		}
	}
	o.sending = false
}

// sendBatch sends a batch. It releases the room of every message, also of those left unsent after
// an error.
func (o *outbox) sendBatch(batch []queuedMessage) (err error) {
	for _, u := range batch {
		if err == nil && u.Down != nil {
			err = o.send(u.Down)
		}
		u.of.release(u.size)
		if u.last {
			o.fail()
		}
	}
	return err
}

// discardQueued discards the queued messages. The caller holds mu.
func (o *outbox) discardQueued() {
	for _, u := range o.queue {
		u.of.release(u.size)
	}
	o.queue = nil
}
