package quota

import (
	"context"

	"lcfs/pkg/lcfs"
)

// Replicas returns the number of replicas that a project asked for at its last reservation. 0
// stands for the cluster's setting. An outdated number costs only copies: the masters correct each
// chunk. Replicas never waits.
func (rs *Rooms) Replicas(id lcfs.ProjectID) uint8 {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.of[id]; r != nil {
		return r.replicas
	}
	return 0
}

// AskReplicas is like Replicas, but asks the leader, and needs no reservation.
func (rs *Rooms) AskReplicas(ctx context.Context, id lcfs.ProjectID) (uint8, error) {
	return rs.master.FindReplicas(ctx, id)
}
