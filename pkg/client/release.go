package client

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
)

// CheckRelease refuses a master that is older than version.LastRelease. who names it. The check
// changes nothing, and needs no right: the call came with that release, and gRPC reports an unknown
// call before the master looks at the caller. The errors are those of a gRPC call, of the kinds
// VersionMismatch, Unavailable and Interrupted.
func CheckRelease(ctx context.Context, conn grpc.ClientConnInterface, who string) error {
	_, err := wire.NewAdminClient(conn).GetLineage(ctx, &wire.LineageRequest{})
	switch lcfs.KindOf(wire.FromStatus(err)) {
	case lcfs.VersionMismatch:
		return wire.ToStatus(version.Refuse("check the version", who, "0.5 or older"))
	case lcfs.Unavailable, lcfs.Interrupted:
		return err
	}
	return nil
}

// CheckRelease checks the master, unless it has passed before. Call it after Reached, and before
// the first message. Kinds: VersionMismatch, Unavailable, Interrupted.
func (v *Visit) CheckRelease(ctx context.Context) error {
	if _, isOwn := v.Conn.(ownConn); isOwn || v.m.checked[v.Addr] {
		return nil
	}
	err := CheckRelease(ctx, v.Conn, "the master at "+v.Addr)
	v.m.checked[v.Addr] = err == nil
	return wire.FromStatus(err)
}

// ownConn leads to a master in this process.
type ownConn struct{ Conn }

// NewAdmin returns a client of the master's Admin service, which makes no call before the master
// has passed CheckRelease.
func NewAdmin(conn grpc.ClientConnInterface, who string) wire.AdminClient {
	return wire.NewAdminClient(&checkedConn{conn: conn, who: who})
}

type checkedConn struct {
	conn      grpc.ClientConnInterface
	who       string
	hasPassed atomic.Bool
}

func (c *checkedConn) check(ctx context.Context) error {
	if c.hasPassed.Load() {
		return nil
	}
	err := CheckRelease(ctx, c.conn, c.who)
	c.hasPassed.Store(err == nil)
	return err
}

// Invoke implements grpc.ClientConnInterface.
func (c *checkedConn) Invoke(ctx context.Context, method string, q, reply any, options ...grpc.CallOption) error {
	if err := c.check(ctx); err != nil {
		return err
	}
	return c.conn.Invoke(ctx, method, q, reply, options...)
}

// NewStream implements grpc.ClientConnInterface.
func (c *checkedConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string,
	options ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := c.check(ctx); err != nil {
		return nil, err
	}
	return c.conn.NewStream(ctx, desc, method, options...)
}
