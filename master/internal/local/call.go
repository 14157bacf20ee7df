package local

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// callAll runs call for all masters at once, and returns the results in the order of the masters.
func callAll[M, R any](masters []M, call func(M) R) []R {
	results := make([]R, len(masters))
	var calls sync.WaitGroup
	for i, master := range masters {
		calls.Go(func() { results[i] = call(master) })
	}
	calls.Wait()
	return results
}

// callAdmin makes one call to the master at addr, on a connection of its own. It also returns the
// name in that master's certificate.
func callAdmin[Q, R any](ctx context.Context, m *Master, addr string, timeout time.Duration,
	method func(wire.AdminClient, context.Context, Q, ...grpc.CallOption) (*R, error), q Q) (*R, lcfs.ServerID, error) {
	conn, err := m.Dial(addr)
	if err != nil {
		return nil, "", err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var other peer.Peer
	r, err := method(wire.NewAdminClient(conn), ctx, q, grpc.Peer(&other))
	if err != nil {
		return nil, "", err
	}
	_, id, err := wire.Peer(peer.NewContext(ctx, &other))
	if err != nil {
		return nil, "", err
	}
	return r, lcfs.ServerID(id), nil
}
