package chunkserver

import (
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// One session cannot take all connections, nor those of a server whose session it imitates.
func TestPlacesOfOneSession(t *testing.T) { memnet.Run(t, testPlacesOfOneSession) }

func testPlacesOfOneSession(t *testing.T) {
	const most = 32
	c := newCluster(t, 1, func(cfg *Config) { cfg.Connections = most })
	fill := func(role lcfs.Role) (served int) {
		server := c.serverList(role).Servers[0]
		for {
			raw, err := memnet.Of(t).Dial(t.Context(), c.servers[0].Addr())
			check(t, err)
			t.Cleanup(func() { raw.Close() })
			conn, err := wire.ConnectData(raw, c.cid, server.Ticket, [32]byte(server.Secret))
			check(t, err)
			check(t, conn.WriteFrame(wire.Frame{Op: wire.OpLeaves, ID: 1}, []byte("no capability")))
			if _, err := conn.ReadFrame(time.Minute); err != nil {
				return served
			}
			served++
		}
	}
	c.session = lcfs.SessionID{} // as in the tickets of this cluster's servers
	if mount, server := fill(lcfs.RoleClient), fill(lcfs.RoleChunkserver); mount != most*3/4 || server != most/4 {
		t.Errorf("of %d connections, a mount gets %d, and then a server %d", most, mount, server)
	}
}
