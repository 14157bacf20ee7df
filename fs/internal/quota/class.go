package quota

import (
	"context"

	"lcfs/pkg/lcfs"
)

// Class returns the class of a project's bytes, as of its last reservation. An outdated class costs
// only copies and space: the masters correct each chunk. Class never waits.
func (rs *Rooms) Class(id lcfs.ProjectID) lcfs.StorageClass {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.of[id]; r != nil {
		return r.class
	}
	return lcfs.StorageClass{}
}

// AskClass is like Class, but asks the leader, and needs no reservation.
func (rs *Rooms) AskClass(ctx context.Context, id lcfs.ProjectID) (lcfs.StorageClass, error) {
	return rs.master.FindClass(ctx, id)
}
