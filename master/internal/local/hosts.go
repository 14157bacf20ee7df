package local

import (
	"cmp"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// NameServers adds the name of each server's machine to s, and sorts the servers. The names in
// fresh go before those in the state.
func (m *Master) NameServers(s *status.Cluster, fresh map[lcfs.ServerID]string) {
	m.State.View(func(v *state.View) {
		for i := range s.Masters {
			s.Masters[i].Host = cmp.Or(fresh[s.Masters[i].ID], v.Host(s.Masters[i].ID))
		}
		for i := range s.Chunkservers {
			s.Chunkservers[i].Host = cmp.Or(fresh[s.Chunkservers[i].ID], v.Host(s.Chunkservers[i].ID))
		}
	})
	s.SortServers()
}
