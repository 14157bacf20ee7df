package chunkservers

import (
	"testing"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestDescribeDisks shows fast disks and an overdue scrub only for the server that reports them.
func TestDescribeDisks(t *testing.T) {
	all := Describe([]state.Server{{ID: "a", Role: lcfs.RoleChunkserver}, {ID: "b", Role: lcfs.RoleChunkserver}},
		map[lcfs.ServerID]Info{"b": {Usage: &wire.Usage{Capacity: 9}},
			"a": {Usage: &wire.Usage{FastUsed: 1, FastCapacity: 2, FastSeconds: 3, OverdueDisk: "/x", OverdueSeconds: 4}}}, "")
	if a, b := all[0], all[1]; *a.Fast != (status.FastDisks{Used: 1, Capacity: 2, Reach: 3}) ||
		*a.Overdue != (status.OverdueScrub{Dir: "/x", Age: 4}) || b.Fast != nil || b.Overdue != nil {
		t.Errorf("the servers are %+v", all)
	}
}
