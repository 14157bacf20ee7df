package chunkservers

import (
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const maxWarnings = 256 // about the disks of one server

// Describe returns the condition of each chunkserver among rows. known is the result of
// ListServers, or nil on a master that does not lead. draining names the server that is being
// drained, if any.
func Describe(rows []state.Server, known map[lcfs.ServerID]Info, draining lcfs.ServerID) []status.Chunkserver {
	all := []status.Chunkserver{}
	for _, row := range rows {
		if row.Role != lcfs.RoleChunkserver {
			continue
		}
		info := known[row.ID]
		c := status.Chunkserver{ID: row.ID, State: row.State.String(), Addr: row.Addr, Zone: row.Zone,
			Capacity: row.Capacity, Sick: []status.SickDisk{}, Leaving: row.ID == draining, Silence: info.Silent}
		c.PortsJudged, c.Unreached, c.ClosedGossip = info.Ports.Judged, info.Ports.Unreached, info.Ports.ClosedGossip
		c.Duplicate, c.Version = info.Duplicate, info.Version
		switch {
		case info.Refusal != nil && row.State != state.ServerLeft:
			c.State, c.Refusal = status.Dead, info.Refusal
		case row.State == state.ServerEnrolled:
			c.State, c.NeverServed = status.Dead, true
		case row.State == state.ServerAlive && info.Suspect:
			c.State = status.Suspect
		case row.State == state.ServerAlive && c.Leaving:
			c.State = status.Draining
		case row.State == state.ServerAlive && !info.Attached:
			c.State = status.Unknown
		}
		c.Astray = info.Listens && !info.Attached
		if u := info.Usage; u != nil {
			c.Reported, c.Chunks, c.Used, c.Capacity = true, u.Chunks, u.Used, u.Capacity
			c.FailedDisks, c.Trouble, c.Quarantined = u.FailedDisks, info.Trouble, u.Quarantined
			if u.FastCapacity > 0 {
				c.Fast = &status.FastDisks{Used: u.FastUsed, Capacity: u.FastCapacity, Reach: u.FastSeconds}
			}
			c.BusyDisk = status.NewBusyDisk(state.CleanText(u.BusiestDisk), u.BusyPercent)
			if u.OverdueDisk != "" {
				c.Overdue = &status.OverdueScrub{Dir: state.CleanText(u.OverdueDisk), Age: u.OverdueSeconds}
			}
			for _, d := range u.Sick {
				c.Sick = append(c.Sick, status.SickDisk{Dir: d.Dir, Failed: d.Failed, Missing: d.Missing, Why: d.Why})
			}
			for _, d := range u.Warnings[:min(len(u.Warnings), maxWarnings)] {
				c.Warnings = append(c.Warnings,
					status.DiskWarning{Dir: state.CleanText(d.Dir), Full: d.Full, Damaged: d.Damaged,
						StallSeconds: d.StallSeconds})
			}
		}
		all = append(all, c)
	}
	return all
}
