package inside

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// room is how many bytes may be queued in one direction of a stream. A mount must never wait for
// room while it holds a lock.
const room = 8 << 20

// queue carries messages in one direction.
type queue struct {
	most int // largest message, in bytes

	mu      sync.Mutex
	changed sync.Cond // wakes the receiver for a message, and the sender for room
	waiting [][]byte
	size    int   // bytes in waiting
	err     error // why no more messages come
	// direct handles a message in its sender's goroutine; nil unless the receiver waits in Each
	direct   func(m any) (rest func(), err error)
	handling bool // direct is running
}

func newQueue(most int) *queue {
	q := &queue{most: most}
	q.changed.L = &q.mu
	return q
}

func (q *queue) put(m any) error {
	b, err := proto.Marshal(m.(proto.Message))
	if err != nil {
		return status.Errorf(codes.Internal, "encode message: %v", err)
	}
	if len(b) > q.most {
		return status.Errorf(codes.ResourceExhausted, "a message of %d bytes, not more than %d may be sent", len(b), q.most)
	}
	q.mu.Lock()
	defer q.changed.Broadcast()
	defer q.mu.Unlock()
	for q.err == nil && q.size > 0 && q.size+len(b) > room {
		q.changed.Wait()
	}
	if q.err == nil {
		q.waiting, q.size = append(q.waiting, b), q.size+len(b)
	}
	return q.err
}

// deliverDirectly runs the receiver on m in this goroutine. ok is false if the receiver does not
// wait in Each, or if earlier messages are queued.
func (q *queue) deliverDirectly(m any) (rest func(), ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	direct := q.direct
	if direct == nil || q.err != nil || len(q.waiting) > 0 {
		return nil, false
	}
	q.handling = true
	q.mu.Unlock()
	rest, err := direct(m)
	q.mu.Lock()
	q.handling = false
	if q.err == nil {
		q.err = err
	}
	if q.err != nil {
		q.changed.Broadcast()
	}
	return rest, true
}

// take waits for a queued message. Meanwhile direct, unless it is nil, gets the messages from Hand.
func (q *queue) take(m any, direct func(any) (func(), error)) error {
	q.mu.Lock()
	q.direct = direct
	for q.handling || q.err == nil && len(q.waiting) == 0 {
		q.changed.Wait()
	}
	q.direct = nil
	if len(q.waiting) == 0 {
		defer q.mu.Unlock()
		return q.err
	}
	b := q.waiting[0]
	q.waiting[0] = nil
	q.waiting, q.size = q.waiting[1:], q.size-len(b)
	q.mu.Unlock()
	q.changed.Broadcast()
	if err := proto.Unmarshal(b, m.(proto.Message)); err != nil {
		return status.Errorf(codes.Internal, "decode message: %v", err)
	}
	return nil
}

// end closes the queue. The receiver still gets the queued messages, and then err.
func (q *queue) end(err error) {
	q.mu.Lock()
	defer q.changed.Broadcast()
	defer q.mu.Unlock()
	if q.err == nil {
		q.err = err
	}
}

// abort closes the queue as end does, and drops the queued messages.
func (q *queue) abort(err error) {
	q.end(err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting, q.size = nil, 0
}

// streamEnd is the caller's or the handler's side of a stream.
type streamEnd struct {
	ctx     context.Context
	in, out *queue
}

func newStreamEnd(ctx context.Context, in, out *queue) *streamEnd {
	e := &streamEnd{in: in, out: out}
	e.ctx = context.WithValue(ctx, endKey{}, e)
	return e
}

func (e *streamEnd) Context() context.Context { return e.ctx }
func (e *streamEnd) SendMsg(m any) error      { return e.out.put(m) }
func (e *streamEnd) RecvMsg(m any) error      { return e.in.take(m, nil) }

func (e *streamEnd) CloseSend() error {
	e.out.end(io.EOF)
	return nil
}

// Streams in a process carry no metadata.

func (e *streamEnd) Header() (metadata.MD, error) { return nil, nil }
func (e *streamEnd) Trailer() metadata.MD         { return nil }
func (e *streamEnd) SetHeader(metadata.MD) error  { return nil }
func (e *streamEnd) SendHeader(metadata.MD) error { return nil }
func (e *streamEnd) SetTrailer(metadata.MD)       {}
