package master

import (
	"context"
	"net"

	"lcfs/pkg/ownaddr"
)

// watchOwnAddr calls end once the machine has got another address in place of the one that this
// master has chosen. Run then starts the master again, and the master announces the new address.
func (m *Master) watchOwnAddr(ctx context.Context, end func()) {
	if m.cfg.Advertise != "" || m.cfg.Private || !listensEverywhere(m.cfg.Listen) {
		return
	}
	host, _, _ := net.SplitHostPort(m.self.Addr)
	isCutOff := func() bool {
		leader, _, _ := m.self.Node.Leader()
		return leader == ""
	}
	if next := ownaddr.AwaitSuccessor(ctx, host, isCutOff); next != "" {
		m.log.Warn("this machine has a new address: the master starts again", "old", host, "new", next)
		m.hasMoved.Store(true)
		end()
	}
}

func listensEverywhere(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "" || net.ParseIP(host).IsUnspecified()
}
