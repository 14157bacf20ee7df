package chunkserver

import (
	"sync"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/member"
	"lcfs/pkg/wire"
)

// gossip is this server's membership in the gossip pool. Only the control loop uses it. Joining
// runs in a goroutine of its own, because it takes long if members are silent.
type gossip struct {
	s          *Server
	pool       *member.Pool
	advertised string // by pool
	joining    sync.WaitGroup
}

// addr returns the address of the gossip. It closes a pool that has an old one, since serf cannot
// change it.
func (g *gossip) addr() string {
	present := g.s.gossipHost()
	if present != g.advertised {
		g.close()
	}
	if g.pool != nil {
		return g.pool.Addr()
	}
	return present
}

// join joins the pool with the key and the members that the leader names. A failure only delays the
// detection of dead servers, so join logs it; the next attachment tries again.
func (g *gossip) join(a *wire.Attached) {
	if g.s.cfg.Gossip == "" || len(a.GossipKey) == 0 {
		return
	}
	if g.pool != nil { // the key changes when a server leaves
		if err := g.pool.SetKey(a.GossipKey); err != nil {
			g.s.log.Warn("gossip key not changed", "err", err)
		}
	}
	if g.pool == nil {
		g.advertised = g.s.gossipHost()
		pool, err := member.Open(member.Config{
			Name: g.s.id, Role: lcfs.RoleChunkserver, Bind: g.s.cfg.Gossip, Advertise: g.advertised,
			Key: a.GossipKey, CID: g.s.identity.CID, Log: g.s.log,
		})
		if err != nil {
			g.s.log.Warn("no gossip", "err", err)
			return
		}
		g.pool = pool
		g.joining.Go(func() { // discard the events: a chunkserver does not act on them
			for range pool.Events() {
			}
		})
	}
	if pool := g.pool; len(a.Gossip) > 0 && len(pool.Members()) == 0 {
		g.joining.Go(func() {
			if err := pool.Join(a.Gossip); err != nil {
				g.s.log.Warn("gossip has found nobody", "err", err)
			}
		})
	}
}

func (g *gossip) close() {
	if g.pool != nil {
		if err := g.pool.Close(); err != nil {
			g.s.log.Warn("gossip", "err", err)
		}
		g.joining.Wait()
		g.pool = nil
	}
}
