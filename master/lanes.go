package master

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"lcfs/master/internal/mounts"
	"lcfs/pkg/lane"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// serveLanes serves the second connections of mounts' streams (package lane) until ctx ends.
func serveLanes(ctx context.Context, m *Master, l net.Listener) {
	var running sync.WaitGroup
	defer running.Wait()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			m.log.Debug("lane ended", "err", serveLane(m, conn.(*tls.Conn)))
		})
	}
}

// serveLane needs no place among the connections: a lane joins a stream of the same member, and
// ends with that stream.
func serveLane(m *Master, conn *tls.Conn) error {
	role, member, err := pki.Peer(conn.ConnectionState())
	if err != nil {
		return err
	}
	if role != lcfs.RoleClient {
		return lcfs.Errorf("open lane", lcfs.Unauthenticated, "%s %s is no client", role, member)
	}
	greeting, err := lane.ReadGreeting(conn)
	if err != nil {
		return err
	}
	l, err := m.leader()
	if err != nil {
		return err
	}
	return mounts.ServeLane(l.mounts, conn, greeting, member)
}
