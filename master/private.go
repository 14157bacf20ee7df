package master

import (
	"context"
	"strings"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// CheckPrivate refuses Config.Private for a cluster with servers elsewhere. A private master would
// end the sessions of other machines, and files would wait for chunks that are not there. Run makes
// this check before it reads the log. After a crash, the log may add servers, so check again once
// the master serves. Kind NotPermitted, or that of Config.CheckChunkservers.
func (m *Master) CheckPrivate() error {
	if !m.cfg.Private {
		return nil
	}
	count, hasGrown := m.countServers()
	local, removed := m.listEmbeddedChunkservers()
	isAllLocal := count[lcfs.RoleMaster] <= 1 && len(local) == count[lcfs.RoleChunkserver]
	switch {
	case isAllLocal && m.cfg.CheckChunkservers != nil:
		return m.cfg.CheckChunkservers(local, removed)
	case hasGrown:
		return lcfs.Errorf("start master", lcfs.NotPermitted,
			"the cluster has grown: it has %d masters and %d chunkservers",
			count[lcfs.RoleMaster], count[lcfs.RoleChunkserver])
	case m.cfg.Bare && count[lcfs.RoleChunkserver] > 0:
		return lcfs.Errorf("start master", lcfs.NotPermitted, "its chunkserver has its data elsewhere")
	}
	return nil
}

// countServers counts the servers by role, and reports whether a role has several.
func (m *Master) countServers() (count map[lcfs.Role]int, hasGrown bool) {
	count = map[lcfs.Role]int{}
	for _, s := range m.self.Servers() {
		if isInService(s) {
			count[s.Role]++
		}
	}
	return count, count[lcfs.RoleMaster] > 1 || count[lcfs.RoleChunkserver] > 1
}

// isInService reports whether a server has served, and has not left.
func isInService(s state.Server) bool {
	return s.State == state.ServerAlive || s.State == state.ServerDead
}

// listEmbeddedChunkservers lists the chunkservers that last ran inside a mount: on loopback, and
// without gossip. The address alone does not tell, as a service beside its master has one, too.
func (m *Master) listEmbeddedChunkservers() (inService, removed []lcfs.ServerID) {
	for _, s := range m.self.Servers() {
		isEmbedded := s.Role == lcfs.RoleChunkserver && s.Gossip == "" && strings.HasPrefix(s.Addr, "127.")
		switch {
		case isEmbedded && isInService(s):
			inService = append(inService, s.ID)
		case isEmbedded && s.State == state.ServerLeft:
			removed = append(removed, s.ID)
		}
	}
	return inService, removed
}

// RemoveLostServer takes a server out for good, even if it has the only replica of a chunk. Kinds:
// NotFound, Invalid; Unavailable if another master leads.
func (m *Master) RemoveLostServer(ctx context.Context, id lcfs.ServerID) error {
	l, err := m.currentLeader()
	if err != nil {
		return err
	}
	_, err = l.admin.Remove(ctx, id, true)
	return err
}
