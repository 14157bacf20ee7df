package local

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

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

// callAdmin makes one call to the master at addr, on a connection of its own.
func callAdmin[Q, R any](ctx context.Context, m *Master, addr string, timeout time.Duration,
	method func(wire.AdminClient, context.Context, Q, ...grpc.CallOption) (*R, error), q Q) (*R, error) {
	conn, err := m.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return method(wire.NewAdminClient(conn), ctx, q)
}
