package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// explainingCreds makes calls fail with the reason why their connection could not be made. gRPC
// itself reports Unavailable for every failure, so callers would retry a server of another cluster
// for ever.
type explainingCreds struct {
	credentials.TransportCredentials
	network Network
	last    *atomic.Pointer[lcfs.Error] // of the last attempt, nil if it succeeded
}

func explainingDialOptions(creds credentials.TransportCredentials, n Network) []grpc.DialOption {
	r := explainingCreds{creds, n, &atomic.Pointer[lcfs.Error]{}}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(r),
		grpc.WithContextDialer(r.dial),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn,
			method string,
			streamer grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := streamer(ctx, desc, conn, method, opts...)
			return s, r.explainUnavailable(err)
		}),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn,
			invoker grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return r.explainUnavailable(invoker(ctx, method, req, reply, conn, opts...))
		}),
	}
}

// ClientHandshake shakes hands, and records the reason of a failure.
func (r explainingCreds) ClientHandshake(ctx context.Context, authority string,
	raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := r.TransportCredentials.ClientHandshake(ctx, authority, raw)
	var why *lcfs.Error
	errors.As(err, &why)
	r.last.Store(why)
	return conn, info, err
}

// dial connects to HOST:PORT or to unix:PATH, and records the reason of a failure.
func (r explainingCreds) dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		conn, err = r.network.DialService(ctx, "unix", strings.TrimPrefix(path, "//"))
	} else {
		conn, err = r.network.Dial(ctx, addr)
	}
	if err != nil {
		r.last.Store(lcfs.E("connect", lcfs.Unavailable, err))
	}
	return conn, err
}

// Clone returns credentials that share the recorded reasons.
func (r explainingCreds) Clone() credentials.TransportCredentials {
	return explainingCreds{r.TransportCredentials.Clone(), r.network, r.last}
}

func (r explainingCreds) explainUnavailable(err error) error {
	why := r.last.Load()
	if why == nil || status.Code(err) != codes.Unavailable {
		return err
	}
	if why.Kind == lcfs.Unauthenticated && !errors.Is(why, pki.ErrAuthorityReplaced) {
		return wire.ToWrongServerStatus(why)
	}
	return wire.ToStatus(why)
}
