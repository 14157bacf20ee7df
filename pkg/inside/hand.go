package inside

import "context"

// Stream is either end of a gRPC stream, in this process or over a network.
type Stream interface {
	Context() context.Context
	SendMsg(m any) error
	RecvMsg(m any) error
}

// endKey finds the end of a stream in its context, which wrappers of the stream pass on.
type endKey struct{}

// Each calls take with each message of a stream, one at a time and in order, until the stream or
// take fails. When Each returns that error, take is not running.
//
// If the sender used Hand, take may run in the sender's goroutine, and handed is then true. Only
// then may take return a function: the rest of its work, which the sender runs.
func Each[M any](s Stream, take func(m *M, handed bool) (rest func(), err error)) error {
	recv := s.RecvMsg
	if e, ok := s.Context().Value(endKey{}).(*streamEnd); ok {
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
// the receiver handles the message in the caller's goroutine, and no goroutine has to be woken. The
// receiver then gets m itself, so neither side may ever change m.
//
// The caller must run rest unless it is nil. rest may take as long as a disk sync, so the caller
// first lets other goroutines send.
func Hand(s Stream, m any) (rest func(), err error) {
	if e, ok := s.Context().Value(endKey{}).(*streamEnd); ok && e.ctx.Err() == nil {
		if rest, ok := e.out.deliverDirectly(m); ok {
			return rest, nil
		}
	}
	return nil, s.SendMsg(m)
}
