package inside

import "context"

// Stream is either end of a gRPC stream, in this process or over a network.
type Stream interface {
	Context() context.Context
	SendMsg(m any) error
	RecvMsg(m any) error
}

// endKey finds the end of a stream in its context, which passes through whatever wraps the stream.
type endKey struct{}

// Each calls take with each message of a stream, one at a time and in order, until the stream or
// take fails. It returns that error, and take is not running then.
//
// A message that its sender gives to Hand is taken in the sender's goroutine, and handed is true.
// Only then may take return a function: the rest of its work, which the sender runs.
func Each[M any](s Stream, take func(m *M, handed bool) (rest func(), err error)) error {
	recv := s.RecvMsg
	if e, ok := s.Context().Value(endKey{}).(*end); ok {
		direct := func(m any) (func(), error) { return take(m.(*M), true) }
		recv = func(m any) error { return e.in.take(m, direct) }
	}
	for {
		m := new(M)
		if err := recv(m); err != nil {
			return err
		}
		if _, err := take(m, false); err != nil {
			return err
		}
	}
}

// Hand sends a message as SendMsg does. But if the receiver is in this process and waits in Each,
// it takes the message in the caller's goroutine, and no goroutine has to be woken. The receiver
// gets m itself then, so neither side may ever change m.
//
// The caller has to run rest, unless that is nil. It may take as long as a sync of a disk, so the
// caller first lets other goroutines send.
func Hand(s Stream, m any) (rest func(), err error) {
	if e, ok := s.Context().Value(endKey{}).(*end); ok && e.ctx.Err() == nil {
		if rest, ok := e.out.hand(m); ok {
			return rest, nil
		}
	}
	return nil, s.SendMsg(m)
}
