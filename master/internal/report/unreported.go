package report

import (
	"fmt"
	"slices"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

const namedServers = 3 // a reason names at most so many

// checkUnreportedServers reports the chunkservers that a new leader has not heard from yet.
func (d *diagnosis) checkUnreportedServers() []status.Reason {
	var ids []lcfs.ServerID
	for _, c := range d.Chunkservers {
		if c.State == status.Unknown {
			ids = append(ids, c.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	who := status.JoinIDs(ids)
	if len(ids) > namedServers {
		who = units.Count(len(ids), "chunkserver")
	}
	return []status.Reason{{Health: status.Degraded, What: "the leader is new, and has not heard from " + who + " yet",
		Remedy: "wait some seconds; " + d.adviseIfMastersMoved()}}
}

// awaitsFirstChunkserver reports whether a new leader waits for chunkservers, and none has come
// yet. Such a leader can say nothing about replicas.
func (d *diagnosis) awaitsFirstChunkserver() bool {
	has := func(state string) bool {
		return slices.ContainsFunc(d.Chunkservers, func(c status.Chunkserver) bool { return c.State == state })
	}
	return has(status.Unknown) && !has(status.Alive)
}

// adviseIfMastersMoved returns the remedy for a chunkserver that runs and does not find the leader.
func (d *diagnosis) adviseIfMastersMoved() string {
	if d.hasPredecessor {
		return "send no chunkserver to this restored master, as it takes none"
	}
	return "if the masters have moved, " + d.adviseLeadersAddr()
}

// adviseLeadersAddr says how a chunkserver gets the leader's address.
func (d *diagnosis) adviseLeadersAddr() string {
	addr := "HOST:PORT"
	for _, m := range d.Masters {
		if m.Leader {
			addr = m.Addr
		}
	}
	return fmt.Sprintf(`put 'lcfs-chunkserver.master = "%s"' at the top of `+
		"/etc/lcfs/lcfs.toml on the chunkserver's machine, "+
		"restart the chunkserver, and delete the line once it is alive", addr)
}

// hideUnconfirmedCounts takes back the counts of replicas while the leader has not heard from all
// chunkservers. The counts come from the log, which may be as old as a backup.
func hideUnconfirmedCounts(s *status.Cluster) {
	for _, c := range s.Chunkservers {
		if c.State == status.Unknown {
			s.Chunks.Forget()
			return
		}
	}
}
