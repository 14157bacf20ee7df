package access

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxProbes    = 4 // two ports of two servers
	probeTimeout = 3 * time.Second
	// listedChunkservers is enough to show a firewall between a new machine and the cluster.
	listedChunkservers = 8
)

// Precheck answers a machine that is about to join. It changes nothing, and reads this master's own
// state, so it needs no leader. Kinds: Unauthenticated, Invalid.
func Precheck(ctx context.Context, self *local.Master, r *wire.PrecheckRequest) (*wire.PrecheckReply, error) {
	now := time.Now()
	a, err := findAdmission(self, r.Secret, r.Seat)
	if err != nil {
		return nil, err
	}
	// Only a future server may name addresses: the masters connect to a server's address anyway.
	if len(r.Probe) > maxProbes || len(r.Probe) > 0 && a.Role == lcfs.RoleClient {
		return nil, lcfs.Errorf("check machine", lcfs.Invalid, "%d addresses of a %s", len(r.Probe), a.Role)
	}
	reply := &wire.PrecheckReply{Now: now.UnixNano(), Master: string(self.ID), Masters: self.Masters(),
		TakesMaster: a.checkRole(lcfs.RoleMaster) == nil, Unreachable: slices.Clone(r.Probe), VolumeName: a.volumeName}
	if len(r.Probe) > 0 {
		self.Log.Info("checking the ports of a machine that wants to join", "addrs", state.CleanText(strings.Join(r.Probe, " ")))
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for i, addr := range r.Probe {
		probes.Go(func() {
			if conn, err := self.Network.Dial(ctx, addr); err == nil {
				conn.Close()
				if !isLocalOnlyAddr(conn.RemoteAddr().String()) || isLocalOnlyAddr(self.Addr) {
					reply.Unreachable[i] = ""
				}
			}
		})
	}
	reply.Servers = runningServers(ctx, self)
	probes.Wait()
	reply.Unreachable = slices.DeleteFunc(reply.Unreachable, func(addr string) bool { return addr == "" })
	return reply, nil
}

// isLocalOnlyAddr reports whether other machines cannot reach addr. Precheck does not tell what
// listens there.
func isLocalOnlyAddr(addr string) bool {
	at, _ := netip.ParseAddrPort(addr)
	return at.Addr().IsLoopback() || at.Addr().IsLinkLocalUnicast()
}

// runningServers lists the masters that answer, and some chunkservers that the log calls alive.
func runningServers(ctx context.Context, self *local.Master) (list []*wire.ServerPorts) {
	rows := self.Servers()
	answers := map[lcfs.ServerID]bool{}
	for _, m := range self.ProbeMasters(ctx, "", rows) {
		answers[m.ID] = m.Alive
	}
	chunkservers := 0
	for _, s := range rows {
		if s.Role == lcfs.RoleChunkserver && s.State == state.ServerAlive && chunkservers < listedChunkservers {
			chunkservers++
		} else if !answers[s.ID] {
			continue
		}
		list = append(list, &wire.ServerPorts{Id: string(s.ID), Addr: s.Addr, Gossip: s.Gossip})
	}
	return list
}
