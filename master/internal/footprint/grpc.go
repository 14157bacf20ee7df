package footprint

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	// gRPC keeps these before a call is charged, or after it has ended.
	maxHeaders = 16 << 10 // bytes
	maxCalls   = 64       // on one connection; the client lets further calls wait

	prefixBytes  = 5   // that gRPC puts before each message
	messageBytes = 160 // of a decoded message, without its contents
	sliceBytes   = 24
)

// ServerOptions returns the options of a gRPC server that charges its connections to t. They
// include wire.ServerCreds, and must precede other chains of interceptors.
func (t *Table) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.Creds(creds{wire.ServerCreds(), t}), grpc.MaxHeaderListSize(maxHeaders),
		grpc.MaxConcurrentStreams(maxCalls), grpc.InTapHandle(chargeCall),
		grpc.ChainUnaryInterceptor(chargeAnswer), grpc.ChainStreamInterceptor(chargeStream)}
}

type creds struct {
	credentials.TransportCredentials
	table *Table
}

func (c creds) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(conn)
	if err != nil {
		return nil, nil, err
	}
	charged, err := c.table.Open(conn.(*tls.Conn))
	if err != nil {
		return nil, nil, err
	}
	return charged, info, nil
}

// localAddr leads from a call to its connection: gRPC shows a call only the addresses.
type localAddr struct {
	net.Addr
	conn *Conn
}

// LocalAddr returns the connection's address in the form that ConnOf needs.
func (c *Conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

// ConnOf returns the connection of a call, or nil if the caller is in this process.
func ConnOf(ctx context.Context) *Conn {
	if p, ok := peer.FromContext(ctx); ok {
		if addr, ok := p.LocalAddr.(localAddr); ok {
			return addr.conn
		}
	}
	return nil
}

// chargeCall runs before the call's first message is read; a unary interceptor runs after that.
func chargeCall(ctx context.Context, _ *tap.Info) (context.Context, error) {
	c := ConnOf(ctx)
	if !c.isLimited() {
		return ctx, nil
	}
	context.AfterFunc(ctx, func() { _ = c.updateUse(func(u *memoryUse) { u.calls-- }) })
	return ctx, wire.ToStatus(c.updateUse(func(u *memoryUse) { u.calls++ }))
}

func chargeAnswer(ctx context.Context, q any, _ *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
	r, err := answer(ctx, q)
	if err == nil {
		err = ConnOf(ctx).chargeUnsent(r)
	}
	return r, err
}

func (c *Conn) chargeUnsent(m any) error {
	if !c.isLimited() {
		return nil
	}
	n := prefixBytes + proto.Size(m.(proto.Message))
	return wire.ToStatus(c.updateUse(func(u *memoryUse) { u.unsent += n }))
}

func chargeStream(service any, s grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	c := ConnOf(s.Context())
	if !c.isLimited() {
		return serve(service, s)
	}
	charged := &stream{ServerStream: s, conn: c}
	defer charged.end()
	return serve(service, charged)
}

// stream charges each received message until the handler asks for the next one.
type stream struct {
	grpc.ServerStream
	conn *Conn
	// Both are guarded by conn.mu, since a reader may outlive the handler.
	last  int // the charge for the last message
	ended bool
}

func (s *stream) SendMsg(m any) error {
	if err := s.conn.chargeUnsent(m); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// RecvMsg charges a message before it decodes it: a list of empty messages takes 2 bytes for each
// on the wire, and fifty times as much in memory.
func (s *stream) RecvMsg(m any) error {
	if !s.conn.isLimited() {
		return s.ServerStream.RecvMsg(m)
	}
	if err := s.chargeMessage(0, 0); err != nil {
		return wire.ToStatus(err)
	}
	var raw emptypb.Empty // keeps all fields as they are
	if err := s.ServerStream.RecvMsg(&raw); err != nil {
		return err
	}
	b, into := raw.ProtoReflect().GetUnknown(), m.(proto.Message)
	decoded := len(b) + estimateDecodeOverhead(b, into.ProtoReflect().Descriptor())
	if err := s.chargeMessage(prefixBytes+len(b), decoded); err != nil {
		return wire.ToStatus(err)
	}
	if err := proto.Unmarshal(b, into); err != nil {
		return wire.ToStatus(lcfs.E("read message", lcfs.Invalid, err))
	}
	return nil
}

// chargeMessage replaces the charge for the last message by that for one which came in read bytes.
func (s *stream) chargeMessage(read, decoded int) error {
	return s.conn.updateUse(func(u *memoryUse) {
		if !s.ended {
			u.unread, u.held, s.last = u.unread-read, u.held+decoded-s.last, decoded
		}
	})
}

func (s *stream) end() {
	// This fails only on a closed connection.
	_ = s.conn.updateUse(func(u *memoryUse) { u.held, s.ended = u.held-s.last, true })
}

// estimateDecodeOverhead estimates how much more memory than b the decoded message takes. It stops
// at the first malformed field, as decoding does. No message of package wire contains itself.
func estimateDecodeOverhead(b []byte, message protoreflect.MessageDescriptor) (more int) {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			break
		}
		var value []byte
		if kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			value, _ = protowire.ConsumeBytes(b[tag:])
		}
		switch field := message.Fields().ByNumber(number); {
		case field == nil:
		case field.Message() != nil:
			more += messageBytes + estimateDecodeOverhead(value, field.Message())
		case !field.IsList():
		case field.Kind() == protoreflect.BytesKind || field.Kind() == protoreflect.StringKind:
			more += sliceBytes
		default:
			more += 8 * max(1, countVarints(value))
		}
		b = b[n:]
	}
	return more
}

func countVarints(packed []byte) (n int) {
	for _, b := range packed {
		if b < 0x80 {
			n++
		}
	}
	return n
}
