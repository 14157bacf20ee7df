package statuscmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// printStored prints what the stored bytes are for.
func (s *statusReport) printStored(w io.Writer) {
	sum := s.Stored
	if sum == nil || sum.Total+sum.Quarantine == 0 {
		return
	}
	size := func(bytes int64) string { return cli.Size(uint64(bytes)) }
	fmt.Fprintf(w, "stored: %s: files %s, snapshots %s, garbage %s", size(sum.Total), size(sum.Files),
		size(sum.Snapshots), size(sum.Garbage))
	if sum.Backups > 0 {
		fmt.Fprintf(w, ", backups %s", size(sum.Backups))
	}
	if sum.Erasing > 0 {
		fmt.Fprintf(w, ", being erased %s", size(sum.Erasing))
	}
	if sum.OnDisks != sum.Total {
		fmt.Fprintf(w, "; %s with all replicas", size(sum.OnDisks))
	}
	if sum.Quarantine > 0 {
		fmt.Fprintf(w, "; quarantine %s", size(sum.Quarantine))
	}
	fmt.Fprintln(w)
	if sum.Garbage >= max(lcfs.WindowSize, sum.Total/10) {
		fmt.Fprintln(w, "  'lcfs compact' frees the garbage that no snapshot keeps")
	}
}

// printSnapshots prints the number of snapshots, and the room that they take.
func (s *statusReport) printSnapshots(w io.Writer) {
	defer s.printRecentSnapshots(w)
	if s.Snapshots.Total+s.Snapshots.Temporary == 0 {
		return
	}
	fmt.Fprintf(w, "snapshots: %d", s.Snapshots.Total)
	if s.Snapshots.Protected > 0 {
		fmt.Fprintf(w, " (%d protected)", s.Snapshots.Protected)
	}
	if s.Snapshots.Temporary > 0 {
		fmt.Fprintf(w, " and %d temporary", s.Snapshots.Temporary)
	}
	fmt.Fprintf(w, ", holding %s of deleted or overwritten data",
		cli.Size(uint64(s.Snapshots.Bytes-s.Snapshots.RecentBytes)))
	if s.Snapshots.Garbage > 0 {
		fmt.Fprintf(w, "; %s of garbage in their chunks waits for them to go", cli.Size(uint64(s.Snapshots.Garbage)))
	}
	fmt.Fprintln(w)
	if c := s.Contents; c != nil && c.DescribeSnapshots() != "" {
		fmt.Fprintf(w, "  the first volume has %s\n", c.DescribeSnapshots())
	}
}

func (s *statusReport) printRecentSnapshots(w io.Writer) {
	if s.Snapshots.Recent == 0 && !s.Snapshots.RecentYield {
		return
	}
	fmt.Fprintf(w, "recent snapshots: %d, holding %s", s.Snapshots.Recent, cli.Size(uint64(s.Snapshots.RecentBytes)))
	if s.Snapshots.RecentGarbage > 0 {
		fmt.Fprintf(w, " and %s of garbage", cli.Size(uint64(s.Snapshots.RecentGarbage)))
	}
	if s.Snapshots.RecentYield {
		fmt.Fprint(w, "; they give way, as room is short")
	}
	fmt.Fprintln(w)
}

// printBackups prints the age of the newest backups of the masters, and the room that they take.
func (s *statusReport) printBackups(w io.Writer, now time.Time) {
	var parts []string
	if b := s.Backups.Automatic; b != nil {
		parts = append(parts, fmt.Sprintf("automatic %s ago, on %s",
			units.RoughDuration(max(0, now.Sub(b.Time))), cli.Escape(string(b.Master))))
	}
	if b := s.Backups.Manual; b != nil {
		parts = append(parts, fmt.Sprintf("by 'lcfs backup' %s ago", units.RoughDuration(max(0, now.Sub(b.Time)))))
	}
	if s.Backups.HeldBytes > 0 {
		parts = append(parts, cli.Size(uint64(s.Backups.HeldBytes))+" of old chunks stay for them")
	}
	if len(parts) > 0 {
		fmt.Fprintln(w, "backups of the masters:", strings.Join(parts, "; "))
	}
}

// printOffsite prints a line for each destination. Its last error is among the reasons.
func (s *statusReport) printOffsite(w io.Writer, now time.Time) {
	for _, o := range s.Offsite {
		copies, schedule := "no complete copy yet", "no schedule"
		if !o.LastCopy.IsZero() {
			copies = fmt.Sprintf("%s old, %s, %s", units.RoughDuration(max(0, now.Sub(o.LastCopy))), cli.Size(o.Bytes),
				units.Count(int(o.Copies), "copy"))
		}
		if o.Every() > 0 {
			schedule = "every " + units.Duration(o.Every())
		}
		if o.IsOnMastersDisk {
			schedule += "; it lies on a master's own disk, and is lost with it"
		}
		fmt.Fprintf(w, "offsite %s: %s; %s\n", cli.Escape(o.Address), copies, schedule)
	}
}
