package statuscmd

import (
	"fmt"
	"io"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/units"
)

const namedVolumes = 10 // in `lcfs status`

// printVolumes prints a line for each of the fullest further volumes.
func (s *statusReport) printVolumes(w io.Writer) {
	if s.VolumesHidden {
		fmt.Fprintln(w, "further volumes: not shown to a client; see 'lcfs volume list' on a master")
	}
	status.SortFullestVolumes(s.Volumes)
	for _, v := range s.Volumes[:min(len(s.Volumes), namedVolumes)] {
		fmt.Fprintf(w, "volume %s: %s; %s\n", cli.Escape(v.Name), v.DescribeUse(), describeMembers(&v))
		if kept := v.DescribeSnapshots(); kept != "" {
			fmt.Fprintf(w, "  %s\n", kept)
		}
		if v.KeyRenewal != nil && s.OnlyVolume == "" { // a member has it in s.KeyRenewal, too
			fmt.Fprint(w, "  ")
			printKeyRenewal(w, v.KeyRenewal)
		}
	}
	if more := len(s.Volumes) - namedVolumes; more > 0 {
		fmt.Fprintf(w, "and %s, see 'lcfs volume list'\n", units.Count(more, "more volume"))
	}
}

func describeMembers(v *status.Volume) string {
	members := units.Count(v.Members, "member")
	switch {
	case v.Destroyed:
		return "being destroyed"
	case !v.Suspended.IsZero():
		return members + ", suspended since " + v.Suspended.Local().Format(time.DateTime)
	case v.Members == 0:
		return "waits for its first mount"
	case v.Mounts == 0 && !v.LastMount.IsZero():
		return members + ", last mounted " + v.LastMount.Local().Format(time.DateTime)
	}
	return members + ", " + units.Count(v.Mounts, "mount")
}
