package report

import (
	"fmt"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// checkFullServers names the chunkservers that have no room for another chunk. The finding is only
// a hint while enough other servers have room.
func (d *diagnosis) checkFullServers() []status.Reason {
	full := d.listFullServers()
	if len(full) == 0 {
		return nil
	}
	r := status.Reason{Health: status.Healthy, What: status.JoinIDs(full[:min(len(full), namedServers)]),
		Remedy: "delete files or snapshots, or add a disk or a chunkserver"}
	switch {
	case len(full) == 1:
		r.Server, r.What = full[0], r.What+" is full"
	case len(full) <= namedServers:
		r.What += " are full"
	default:
		r.What += fmt.Sprintf(" and %d more are full", len(full)-namedServers)
	}
	switch refused := d.fewestReplicasRefused(); {
	case refused == 0:
		r.What += "; new data goes to the other chunkservers"
	case d.countServersWithRoom() == 0:
		r.Health, r.What = status.Degraded, r.What+", so programs find no space for new data"
	default:
		r.Health = status.Degraded
		r.What += fmt.Sprintf(", so programs find no space for new data that wants %d replicas", refused)
	}
	return []status.Reason{r}
}

func (d *diagnosis) listFullServers() (ids []lcfs.ServerID) {
	for _, c := range d.Chunkservers {
		if c.Full {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// countServersWithRoom counts the chunkservers that can take a new chunk.
func (d *diagnosis) countServersWithRoom() (n int) {
	for _, c := range d.Chunkservers {
		if c.State == status.Alive && !c.Full && !c.Unfit {
			n++
		}
	}
	return n
}

// fewestReplicasRefused returns the lowest number of replicas that the volume or a project wants,
// and that full chunkservers keep new chunks from getting. It returns 0 if there is none.
func (d *diagnosis) fewestReplicasRefused() (replicas int) {
	if len(d.listFullServers()) == 0 {
		return 0
	}
	takers := d.countServersWithRoom()
	if d.Chunks.Wanted > takers {
		replicas = d.Chunks.Wanted
	}
	for _, p := range d.Projects {
		if p.Replicas > takers && (replicas == 0 || p.Replicas < replicas) {
			replicas = p.Replicas
		}
	}
	return replicas
}
