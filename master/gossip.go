package master

import (
	"net"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/member"
	"lcfs/pkg/ownaddr"
)

const (
	rejoinEvery = 5 * time.Second
	rekeyEvery  = time.Second
)

// gossip is this master's membership in the gossip pool. It needs a key from the state, so the zero
// value is no member yet.
type gossip struct {
	mu   sync.Mutex
	pool *member.Pool  // guarded by mu
	done chan struct{} // guarded by mu: closed when run has returned
}

// open joins the gossip, unless this master has joined already or gossip is off. It calls failed
// for each server that may have died.
func (g *gossip) open(m *Master, failed func(lcfs.ServerID)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pool != nil || m.cfg.Gossip == "" {
		return nil
	}
	servers := m.self.Servers()
	c := member.Config{Name: m.self.ID, Role: lcfs.RoleMaster, Bind: m.cfg.Gossip, CID: m.CID(), Log: m.log,
		Key: m.authority.Secrets().GossipKey(servers, m.self.ID),
		Enrolled: func(id lcfs.ServerID) bool {
			s, _ := m.self.Server(id)
			return s.ID != "" && s.State != state.ServerLeft
		}}
	if host, _, err := net.SplitHostPort(m.self.Addr); err == nil {
		if _, port, err := net.SplitHostPort(m.cfg.Gossip); err == nil && port != "0" {
			c.Advertise = net.JoinHostPort(ownaddr.Resolve(host), port)
		}
	}
	pool, err := member.Open(c)
	if err != nil {
		return err
	}
	g.pool, g.done = pool, make(chan struct{})
	go g.run(m, pool, g.done, failed)
	return nil
}

// run passes failures on, follows changes of the key, and joins the others again if this master is
// alone. It ends when the pool closes.
func (g *gossip) run(m *Master, pool *member.Pool, done chan struct{}, failed func(lcfs.ServerID)) {
	defer close(done)
	tick, rekey := time.NewTicker(rejoinEvery), time.NewTicker(rekeyEvery)
	defer tick.Stop()
	defer rekey.Stop()
	for {
		select {
		case <-rekey.C:
			g.rotateKeyIfServerLeft(m)
		case e, ok := <-pool.Events():
			if !ok {
				return
			}
			if e.Kind == member.Failed {
				failed(e.ID)
			}
		case <-tick.C:
			if addrs := m.gossipAddrs(); len(pool.Members()) == 0 && len(addrs) > 0 {
				if err := pool.Join(addrs); err != nil {
					m.log.Debug("alone in the gossip", "err", err)
				}
			}
		}
	}
}

// rotateKeyIfServerLeft changes the gossip key if a server has left. Each master learns of that
// from the log.
func (g *gossip) rotateKeyIfServerLeft(m *Master) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pool == nil {
		return
	}
	servers := m.self.Servers()
	if key := m.authority.Secrets().GossipKey(servers, m.self.ID); key != nil {
		if err := g.pool.SetKey(key); err != nil {
			m.log.Warn("gossip key not changed", "err", err)
		}
	}
}

// reportSuspect passes a hint of the gossip to the present term.
func (m *Master) reportSuspect(id lcfs.ServerID) {
	if l := m.leading.Load(); l != nil {
		l.servers.Suspect([]string{string(id)})
	}
}

// gossipAddrs returns the gossip addresses that the other servers have reported over mTLS.
func (m *Master) gossipAddrs() (addrs []string) {
	for _, s := range m.self.Servers() {
		if s.ID != m.self.ID && s.State == state.ServerAlive && s.Gossip != "" {
			addrs = append(addrs, s.Gossip)
		}
	}
	return addrs
}

// addr returns the HOST:PORT of this master's gossip, or "".
func (g *gossip) addr() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pool == nil {
		return ""
	}
	return g.pool.Addr()
}

func (g *gossip) close() {
	g.mu.Lock()
	pool, done := g.pool, g.done
	g.pool = nil
	g.mu.Unlock()
	if pool == nil {
		return
	}
	if err := pool.Close(); err == nil {
		<-done
	}
}
