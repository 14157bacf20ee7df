package statuscmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
)

const namedBusy = 3 // volumes, and as many mounts and disks, in `lcfs status`

// printBusiest prints the volumes and the mounts that load the cluster most.
func (s *statusReport) printBusiest(w io.Writer) {
	for _, v := range status.BusiestVolumes(s.Volumes, namedBusy) {
		fmt.Fprintf(w, "busy volume %s: %s\n", cli.Escape(v.Name), v.DescribeLoad())
	}
	for _, m := range status.BusiestMounts(s.Mounts, namedBusy) {
		where := cli.Escape(m.Place())
		if m.Volume != "" {
			where += " in volume " + cli.Escape(m.Volume)
		} else if len(s.Volumes) > 0 {
			where += " in the first volume"
		}
		fmt.Fprintf(w, "busy mount %s: %s\n", where, m.Traffic.Describe())
	}
}

// printSlowedMounts prints the mounts whose programs wait longest because of other mounts.
func (s *statusReport) printSlowedMounts(w io.Writer) {
	slowed := status.SlowedMounts(s.Mounts, namedBusy)
	for _, m := range slowed {
		var rivals []string
		for _, r := range m.Rivals {
			rivals = append(rivals, fmt.Sprintf("%s (%.1f recalls/s)", cli.Escape(r.Place), r.Recalls))
		}
		fmt.Fprintf(w, "slowed mount %s: programs wait %.0f ms/s for leases; it competes with %s\n",
			cli.Escape(m.Place()), 1000*m.Traffic.LeaseWait, strings.Join(rivals, ", "))
	}
	if len(slowed) > 0 {
		fmt.Fprintln(w, "'lcfs top' on these machines names the programs and directories")
	}
}

// printBusyDisks prints the disks for which writes wait longest.
func (s *statusReport) printBusyDisks(w io.Writer) {
	type disk struct {
		name    string
		percent uint32
	}
	var disks []disk
	for _, m := range s.Masters {
		if m.BusyDisk != nil {
			disks = append(disks, disk{"of master " + string(m.ID), m.BusyDisk.Percent})
		}
	}
	for _, c := range s.Chunkservers {
		if c.BusyDisk != nil {
			disks = append(disks, disk{c.BusyDisk.Dir + " of chunkserver " + string(c.ID), c.BusyDisk.Percent})
		}
	}
	slices.SortStableFunc(disks, func(a, b disk) int { return cmp.Compare(b.percent, a.percent) })
	for _, d := range disks[:min(len(disks), namedBusy)] {
		fmt.Fprintf(w, "busy disk %s: writes wait for it %d %% of the time\n", cli.Escape(d.name), d.percent)
	}
}
