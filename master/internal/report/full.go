package report

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

const (
	fillingPercent = 85 // of the chunkservers' disks, as in the alert LcfsNearlyFull
	easedPercent   = 80 // ends that finding, so that disks near the mark do not call each day

	// The disks of a cluster fill together, so they share a topic, and give few messages.
	spaceTopic     = "the chunkservers' space"
	snapshotsTopic = "the room for snapshots"
	remedyForSpace = "delete files or snapshots, or add a disk or a chunkserver"
)

// fillingMemory says what the last status of this leader has found nearly full.
type fillingMemory struct{ server, cluster atomic.Bool }

func chooseFillingMark(wasFilling *atomic.Bool) (percent float64) {
	if wasFilling.Load() {
		return easedPercent
	}
	return fillingPercent
}

// joinFirstNames lists the first names, and counts the others.
func joinFirstNames(names []string) string {
	text := strings.Join(names[:min(len(names), namedServers)], ", ")
	if more := len(names) - namedServers; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// describeAll returns a text such as "a is full" or "a, b are full".
func describeAll(names []string, state string) string {
	if len(names) == 1 {
		return names[0] + " is " + state
	}
	return joinFirstNames(names) + " are " + state
}

// checkSpace reports what the cluster gives up for lack of room, and disks that will be full soon.
func (d *diagnosis) checkSpace() (out []status.Reason) {
	if n := d.Snapshots.Yielded; n > 0 {
		out = append(out, newReason("", status.Healthy,
			"disks are nearly full: "+units.Count(n, "snapshot")+" had to go before the time",
			remedyForSpace).WithTopic("the snapshots that went early"))
	}
	if n := d.restoredAtRisk; n > 0 {
		out = append(out, newReason("", status.Healthy,
			"disks are nearly full: up to "+units.Count(n, "restored snapshot")+" will go when a program finds no room",
			remedyForSpace).WithTopic(snapshotsTopic))
	}
	if !d.fullOn.IsZero() { // calls for no help, as each large import gives such a forecast
		out = append(out, newReason("", status.Healthy,
			"at the rate of the last hours all disks will be full on "+d.fullOn.Format(time.DateOnly),
			"add disks or chunkservers before, or delete files"))
	}
	return out
}

func percent(used, capacity uint64) float64 { return 100 * float64(used) / float64(max(capacity, 1)) }

// measureRecentShare estimates the part of the chunkservers' used bytes that recent snapshots hold.
// That room comes back by itself.
func measureRecentShare(s *status.Cluster) float64 {
	var used uint64
	for _, c := range s.Chunkservers {
		if c.State != status.Left && c.Reported {
			used += c.Used
		}
	}
	return min(1, float64(estimateRecentOnDisks(s))/float64(max(used, 1)))
}

// estimateRecentOnDisks returns the bytes of the recent snapshots, with their replicas.
func estimateRecentOnDisks(s *status.Cluster) int64 {
	return (s.Snapshots.RecentBytes + s.Snapshots.RecentGarbage) * int64(min(s.Chunks.Wanted, len(s.Chunkservers)))
}

// checkFillingServers reports the chunkservers that are nearly full, and the single disks that are
// full. checkFullServers has the servers that are full.
func (d *diagnosis) checkFillingServers() (out []status.Reason) {
	was := cmp.Or(d.wasFilling, &fillingMemory{})
	serverMark, clusterMark := chooseFillingMark(&was.server), chooseFillingMark(&was.cluster)
	var used, capacity uint64
	lasting := 1 - measureRecentShare(d.Cluster)
	var servers, disks []string
	for _, c := range d.Chunkservers {
		if c.State == status.Left || !c.Reported {
			continue
		}
		used, capacity = used+c.Used, capacity+c.Capacity
		if c.Full {
			continue
		}
		if c.FailedDisks == 0 && lasting*percent(c.Used, c.Capacity) > serverMark {
			servers = append(servers, string(c.ID))
		}
		for _, w := range c.Warnings {
			if w.Full {
				disks = append(disks, fmt.Sprintf("disk %s of %s", w.Dir, c.ID))
			}
		}
	}
	r := newReason("", status.Healthy, "", remedyForSpace).WithTopic(spaceTopic)
	isClusterFilling := lasting*percent(used, capacity) > clusterMark
	was.server.Store(len(servers) > 0)
	was.cluster.Store(isClusterFilling)
	switch {
	case isClusterFilling:
		r.What, r.Level = fmt.Sprintf("the chunkservers' disks are %.0f %% full", percent(used, capacity)), 1
	case len(servers) > 0:
		r.What = describeAll(servers, fmt.Sprintf("more than %.0f %% full", serverMark))
	}
	if r.What != "" {
		out = append(out, r)
	}
	if len(disks) > 0 {
		out = append(out, newReason("", status.Healthy, describeAll(disks, "full")+"; new data goes to the other disks",
			"remove other programs' files there, or "+remedyForSpace).WithTopic(spaceTopic))
	}
	return out
}

// checkMastersDisks reports the masters whose disks are nearly full.
func (d *diagnosis) checkMastersDisks() (out []status.Reason) {
	for _, m := range d.Masters {
		least := max(min(m.Size/20, littleSpace), min(m.Size/4, alertSpace), leastSpace)
		isKnown := m.Size > 0 && (m.Alive || m.Stalled)
		if !isKnown || m.Free >= least {
			continue
		}
		r := newReason(m.ID, status.Degraded,
			fmt.Sprintf("the disk of %s is nearly full: %d MiB are free", m.ID, m.Free>>20),
			"make room on it: without any, names cannot be changed").WithTopic("the disk of " + string(m.ID))
		if m.Free >= leastSpace {
			r.Health = status.Healthy
		}
		out = append(out, r)
	}
	return out
}

// checkFullServers names the chunkservers that have no room for another chunk. The finding is only
// a hint while enough other servers have room.
func (d *diagnosis) checkFullServers() []status.Reason {
	full := d.listFullServers()
	if len(full) == 0 {
		return nil
	}
	r := newReason("", status.Healthy, describeAll(full, "full"), remedyForSpace).WithTopic(spaceTopic)
	if len(full) == 1 {
		r.Server = lcfs.ServerID(full[0])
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

func (d *diagnosis) listFullServers() (ids []string) {
	for _, c := range d.Chunkservers {
		if c.Full {
			ids = append(ids, string(c.ID))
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
