package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// describeDeadMaster makes the reason for a master that does not run, or is stalled.
func (d *diagnosis) describeDeadMaster(m *status.Master, health string) status.Reason {
	what, works := d.describeDeath(m.ID, m.Host), d.canReadAndWrite()
	remedy := d.adviseStart(m.Host)
	if m.Stalled {
		what, remedy = fmt.Sprintf("%s stores no changes, although its port is open", m.ID), adviseForStalled(m)
	}
	switch {
	case !m.Votes && m.Stalled:
		health = status.Degraded
	case !m.Votes:
		health, what = status.Degraded, fmt.Sprintf("%s does not vote, and does not run", m.ID)
	case health == status.AtRisk && works:
		what += "; files work, but the cluster stops if another master fails"
	case health == status.AtRisk:
		what += ", and the cluster stops if another master fails"
	case works:
		what += "; files work"
	}
	stay, run := d.CountOtherVoters(m.ID)
	switch {
	case run <= stay/2:
	case d.canRemoveMachine(m.Host):
		remedy += adviseMachineRemoval(m.Host)
	case !m.Votes:
		remedy += adviseDrain(m.ID)
	case d.isMachineDown(m.Host):
		remedy += adviseReplacement(m.ID, "server remove")
	default:
		remedy += adviseReplacement(m.ID, "drain")
	}
	if d.isAtSecondSite(m) { // these masters look for no successor at the address of one that is out
		remedy += "; but if its zone has taken over, stop the masters here, and take nothing out"
	}
	return newReason(m.ID, health, what, remedy)
}

func adviseForStalled(m *status.Master) string {
	return "unless it has just started, check its log, and whether its disk hangs or is full; then restart it on " +
		cmp.Or(m.Host, "its machine")
}

// describeDeadChunkserver makes the reason for a chunkserver that is dead. It advises only a
// command that can succeed now.
func (d *diagnosis) describeDeadChunkserver(c *status.Chunkserver) status.Reason {
	r := newReason(c.ID, status.Degraded, d.describeDeath(c.ID, c.Host), d.adviseStart(c.Host))
	if dead, alive := d.countServersOn(c.Host); dead > 0 && alive == 0 && d.canReadAndWrite() {
		r.What += "; files work"
	}
	switch {
	case c.Refusal != nil:
		r.What, r.Remedy = fmt.Sprintf("%s %s", c.ID, c.Refusal.Why), c.Refusal.Remedy
		if c.Refusal.NeedsAddr {
			r.Remedy = "unless these masters are a trial, " + d.adviseLeadersAddr()
		}
	case c.NeverServed:
		r.What = fmt.Sprintf("%s has joined, but never served", c.ID)
		r.Remedy += adviseDrain(c.ID)
	case c.Astray:
		r.What = fmt.Sprintf("%s has never reported to this leader, and counts as dead", c.ID)
		r.Remedy = "see whether it runs; " + d.adviseIfMastersMoved()
	case slices.ContainsFunc(d.Chunkservers, func(c status.Chunkserver) bool { return c.Leaving }):
		r.Remedy += ", or wait until the drain that is under way has ended"
	case d.Chunks.ByReplicas[0] > 0:
		r.Remedy += ", as it may have the only replica of some chunks; if it is gone for good, see " +
			"'Lost, stolen, or gone' in docs/12-repair.md"
	case d.canRemoveMachine(c.Host):
		r.Remedy += adviseMachineRemoval(c.Host)
	case d.canDrain():
		r.Remedy += adviseDrain(c.ID)
	default:
		r.Remedy += adviseReplacement(c.ID, "server remove")
	}
	return r
}

// canRemoveMachine reports whether a machine is down, and 'lcfs cluster remove' would take it out.
// A shell must not take the name for an option or a pattern.
func (d *diagnosis) canRemoveMachine(host string) bool {
	on, certain := d.FindServersOn(host)
	if !certain || !d.isMachineDown(host) || d.Chunks.ByReplicas[0] > 0 || host[0] == '-' || strings.Contains(host, "?") {
		return false
	}
	stay, run := d.CountOtherVoters(on[len(on)-1].ID)
	return run > stay/2
}

func adviseMachineRemoval(host string) string {
	return fmt.Sprintf(", or take it out for good with 'lcfs cluster remove %s' and add another: see docs/12-repair.md", host)
}

func adviseDrain(id lcfs.ServerID) string {
	return fmt.Sprintf(", or take it out for good with 'lcfs drain %s'", id)
}

func adviseReplacement(id lcfs.ServerID, command string) string {
	return fmt.Sprintf(", or take it out for good with 'lcfs %s %s' and add another: see docs/12-repair.md", command, id)
}

// describeDeath says that a server is dead, and that its machine is down if it is.
func (d *diagnosis) describeDeath(id lcfs.ServerID, host string) string {
	if d.isMachineDown(host) {
		return fmt.Sprintf("machine %s is down, so %s is dead", host, id)
	}
	return fmt.Sprintf("%s is dead", id)
}

// adviseStart says what to start, so that a dead server on a machine runs again.
func (d *diagnosis) adviseStart(host string) string {
	switch {
	case d.isMachineDown(host):
		return "start the machine, or if it runs, its services lcfs-master and lcfs-chunkserver"
	case host != "":
		return "start it on " + host
	}
	return "start it"
}

// isMachineDown reports whether a machine has several servers, and neither they nor a mount run
// there. A single dead server says nothing about its machine.
func (d *diagnosis) isMachineDown(host string) bool {
	dead, alive := d.countServersOn(host)
	return dead > 1 && alive == 0 &&
		!slices.ContainsFunc(d.Mounts, func(m status.Mount) bool { return m.Host == host && m.State == "live" })
}

// countServersOn counts the servers of a machine that are dead, and those that may run. An unknown
// machine has none.
func (d *diagnosis) countServersOn(host string) (dead, alive int) {
	count := func(on string, isDead bool) {
		switch {
		case on != host || host == "":
		case isDead:
			dead++
		default:
			alive++
		}
	}
	for _, m := range d.Masters {
		count(m.Host, !m.MayRun())
	}
	for _, c := range d.Chunkservers {
		if c.State != status.Left {
			count(c.Host, c.State == status.Dead && !c.Astray && c.Refusal == nil)
		}
	}
	return dead, alive
}

// canReadAndWrite reports whether programs can read all files, and write.
func (d *diagnosis) canReadAndWrite() bool {
	return d.Chunks.ByReplicas[0] == 0 && d.countServersWithRoom() >= max(1, d.minReplicas) &&
		d.fewestReplicasRefused() == 0 &&
		!slices.ContainsFunc(d.Chunkservers, func(c status.Chunkserver) bool { return c.Unreached != nil })
}

// canDrain reports whether the drain of a dead chunkserver would end: the other servers are enough
// for all replicas, and have room for them.
func (d *diagnosis) canDrain() bool {
	groups := d.Chunks.ByWanted()
	return d.countServersWithRoom() >= max(d.Chunks.Wanted, groups[len(groups)-1].Wanted) && d.backlog.Stuck() == 0 &&
		(d.Space == nil || d.Space.Free >= uint64(d.backlog.Bytes))
}
