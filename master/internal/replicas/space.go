package replicas

import (
	"lcfs/internal/status"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/placement"
)

// Space returns the room for new data on the chunkservers that take some. It returns nil if no such
// server has reported its disks.
func (m *Manager) Space() *status.Space {
	var free []uint64
	draining := m.Draining()
	for id, s := range m.servers.ListServers() {
		u := s.Usage
		if !s.Here || u == nil || id == draining || u.Disks > 0 && chunkservers.FailedDisks(u) == int(u.Disks) {
			continue
		}
		working := u.Free - min(u.Free, u.Resting)
		free = append(free, working-min(working, uint64(keptFree(u.Capacity))))
	}
	replicas := min(len(free), int(m.term.Cluster().Settings.Replicas))
	if replicas == 0 {
		return nil
	}
	return &status.Space{Free: placement.Room(free, replicas), Replicas: replicas}
}
