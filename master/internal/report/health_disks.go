package report

import (
	"fmt"
	"slices"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

func describeSickDisk(id lcfs.ServerID, disk status.SickDisk) status.Reason {
	state, remedy := "gets nothing new", "see the log of "+string(id)
	switch {
	case disk.Missing:
		state = "is missing"
		remedy = fmt.Sprintf("mount that disk or an empty one, and restart %s; or take the disk out of its settings; "+
			"or, to use the empty directory as it is, give it to 'lcfs cluster join --disk' on that machine", id)
	case disk.Failed:
		state, remedy = "has failed", fmt.Sprintf("stop %s, replace or repair the disk, and start it again", id)
	}
	r := newReason(id, status.Degraded, fmt.Sprintf("disk %s of %s %s: %s", disk.Dir, id, state, disk.Why), remedy)
	r.Disk = disk.Dir
	return r
}

// describeDamagingDisks names the disks on which a server has lately found damaged replicas.
func describeDamagingDisks(c *status.Chunkserver) (out []status.Reason) {
	for _, w := range c.Warnings {
		if w.Damaged == 0 {
			continue
		}
		disk := fmt.Sprintf("disk %s of %s", w.Dir, c.ID)
		out = append(out, status.Reason{Health: status.Healthy, Server: c.ID, Disk: w.Dir, Topic: "the damage on " + disk,
			What: disk + " has damaged " + units.Count(w.Damaged, "replica") + " lately",
			Remedy: "run 'lcfs scrub', and look at the disk's SMART values and the kernel's log; " +
				"to replace it, see 'A disk fails' in docs/12-repair.md"})
	}
	return out
}

// checkStallingDisks names the disks that stall again and again. Their data is intact, so the
// health stays.
func (d *diagnosis) checkStallingDisks() (out []status.Reason) {
	absent := d.FindAbsentServers()
	add := func(id lcfs.ServerID, dir, disk, section string, seconds uint32) {
		if seconds == 0 || absent[id] {
			return
		}
		out = append(out, status.Reason{Health: status.Healthy, Server: id, Disk: dir, Topic: "the stalls of " + disk,
			What: fmt.Sprintf("%s stalls again and again: writes have waited for %ds of the last 2 minutes", disk, seconds),
			Remedy: "look at the disk's SMART values, its cable and the kernel's log; " +
				"to replace it, see '" + section + "' in docs/12-repair.md"})
	}
	for _, m := range d.Masters {
		add(m.ID, "", "the disk of "+string(m.ID), "Replace one server", m.DiskStallSeconds)
	}
	for _, c := range d.Chunkservers {
		if c.State == status.Left { // its last report stays
			continue
		}
		for _, w := range c.Warnings {
			add(c.ID, w.Dir, fmt.Sprintf("disk %s of %s", w.Dir, c.ID), "A disk fails", w.StallSeconds)
		}
	}
	return out
}

// describeQuarantine names the files that a chunkserver has set aside, and says when they may go.
func (d *diagnosis) describeQuarantine(c *status.Chunkserver) status.Reason {
	remedy := "keep them until all chunks have their replicas again: they may be the last copy"
	hasSavedState := slices.ContainsFunc(d.Masters, func(m status.Master) bool { return m.Kept != "" })
	switch {
	case d.Chunks.Unknown || d.Chunks.Healthy != d.Chunks.Total:
	case d.hasGoneBack || hasSavedState:
		remedy = "keep them while you may want a later state of the masters, such as a newer backup: " +
			"they have its data; see 'The quarantine' in docs/reference/repair.md"
	default:
		remedy = "delete the files in the folder quarantine of its disks, once 'lcfs scrub' has found no damage"
	}
	return newReason(c.ID, status.Healthy,
		fmt.Sprintf("%s has %s of replicas in quarantine, which the cluster does not use", c.ID, status.Size(c.Quarantined)), remedy)
}
