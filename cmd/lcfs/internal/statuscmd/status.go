package statuscmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// statusReport is the masters' status with the facts that only this machine knows.
type statusReport struct {
	status.Cluster
	LostFound      []string        `json:"lost_found"`       // see findSalvagedDirs
	LostFoundAbove []dirAboveMount `json:"lost_found_above"` // likewise
	Unsent         []fs.UnsentFile `json:"unsent"`           // on this machine
}

// dirAboveMount is a directory of lost changes in a volume of which this machine shows only parts.
type dirAboveMount struct {
	Mount string `json:"mount"`
	Path  string `json:"path"` // from the top of the volume
}

// A cluster is the cluster that the command asks.
type cluster interface {
	Status(context.Context) ([]byte, error)
	ListKeyDirs() []string
}

func showStatus(cmd *cobra.Command, a cluster, asJSON bool) error {
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	b, err := a.Status(ctx)
	if err != nil {
		printUnsent(cmd.ErrOrStderr(), findUnsent(a.ListKeyDirs()))
		return cli.Fail("ask for the status", err, "")
	}
	var s statusReport
	if err := json.Unmarshal(b, &s); err != nil {
		return cli.Fail("read the status", err, cli.Remedies[lcfs.VersionMismatch])
	}
	s.addLocalFacts(cmd.Context())
	s.Unsent = findUnsent(a.ListKeyDirs())
	if asJSON {
		err = s.printJSON(cmd.OutOrStdout(), b)
	} else {
		err = s.print(cmd.OutOrStdout())
	}
	return errors.Join(err, s.exitError())
}

// exitError returns the exit status as an error without a message, because the status is printed
// already.
func (s *statusReport) exitError() error {
	switch {
	case s.Chunks.Damaged > 0:
		return &cli.Failure{Status: cli.ExitDamaged}
	case s.Health != status.Healthy:
		return &cli.Failure{Status: cli.ExitDegraded}
	}
	return nil
}

func (s *statusReport) print(w io.Writer) error {
	s.Chunkservers = slices.DeleteFunc(s.Chunkservers,
		func(c status.Chunkserver) bool { return c.State == status.Left })
	s.CutVolumeNotes()
	s.printHeadline(w)
	s.printRepair(w)
	s.printCoding(w)
	s.printSpace(w)
	s.printStored(w)
	s.printZones(w, time.Now())
	s.printSnapshots(w)
	s.printBackups(w, time.Now())
	s.printOffsite(w, time.Now())
	s.printVolumes(w)
	s.printProjects(w)
	s.printBusiest(w)
	s.printSlowedMounts(w)
	s.printBusyDisks(w)
	printKeyRenewal(w, s.KeyRenewal)
	s.printUpgrade(w)
	defer printUnsent(w, s.Unsent)
	return s.printServersAndMounts(w)
}

// printKeyRenewal prints the progress of a renewal. r may be nil.
func printKeyRenewal(w io.Writer, r *status.KeyRenewal) {
	if r == nil {
		return
	}
	fmt.Fprintf(w, "sealing names and attributes with the new key: %d of %d files and directories",
		r.Looked, r.Inodes)
	switch {
	case r.Waits:
		fmt.Fprint(w, "; this continues when the machine that made the volume mounts it")
	case r.Looked >= r.Inodes && r.Behind > 0:
		fmt.Fprintf(w, "; mounts that may still use the old key: %d", r.Behind)
	}
	fmt.Fprintln(w)
}

// printSpace prints how much the volume holds, and how much programs can still write.
func (s *statusReport) printSpace(w io.Writer) {
	if c := s.Contents; c != nil {
		fmt.Fprintf(w, "%s: %s in %s", map[bool]string{false: "volume", true: "first volume"}[len(s.Volumes) > 0],
			cli.Size(c.Bytes), units.CountFiles(c.Files))
		if c.Saved > 0 {
			fmt.Fprint(w, ", compression saves ", status.DescribeSaving(c.Saved, int64(c.Bytes)))
		}
		fmt.Fprintln(w)
	}
	if s.Space == nil {
		return
	}
	fmt.Fprintf(w, "space: %s free for files", cli.Size(s.Space.Free))
	if s.Space.Replicas > 1 {
		fmt.Fprintf(w, ", with %d replicas of each", s.Space.Replicas)
	}
	fmt.Fprintln(w)
}

// printServersAndMounts prints a line for each server, mount and directory of lost changes.
func (s *statusReport) printServersAndMounts(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(cells ...string) {
		for i, c := range cells {
			cells[i] = cli.Escape(c) // servers and mounts choose these texts themselves
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	for _, m := range s.Masters {
		cells := []string{"master", string(m.ID), s.describeMaster(&m), m.Addr, m.Host, describeBuild(m.Build)}
		if m.Standby {
			cells = append(cells, "standby")
		}
		row(cells...)
	}
	for _, c := range s.Chunkservers {
		used := "" // the chunkserver has not reported yet
		if c.Capacity > 0 {
			used = fmt.Sprintf("disks: %s of %s used", cli.Size(c.Used), cli.Size(c.Capacity))
		}
		if f := c.Fast; f != nil {
			used += fmt.Sprintf(", fast: %s of %s", cli.Size(f.Used), cli.Size(f.Capacity))
			if f.Reach > 0 {
				used += " with the last " + units.RoughDuration(time.Duration(f.Reach)*time.Second)
			}
		}
		if c.Quarantined > 0 {
			used += ", " + cli.Size(c.Quarantined) + " in quarantine"
		}
		if c.FailedDisks > 0 {
			used += fmt.Sprintf(", %d failed disk(s)", c.FailedDisks)
		}
		if c.Trouble != "" {
			used += ", " + c.Trouble
		}
		used = strings.TrimPrefix(used, ", ")
		row("chunkserver", string(c.ID), c.State, c.Addr, c.Host, describeBuild(c.Build), used, c.Zone)
	}
	for _, m := range s.Mounts {
		row("mount", m.MountPoint, m.DescribeState(), "", m.Host, describeBuild(m.Build), describeMount(&m))
	}
	for _, dir := range s.LostFound {
		advice := "see undone.txt there, take what you need, then remove it"
		if strings.HasSuffix(dir, ".unfinished") {
			advice = "its mount may wait for room; keep it until 'lcfs sync' succeeds on that machine"
		}
		row("undone", dir, advice)
	}
	for _, dir := range s.LostFoundAbove {
		row("undone", dir.Path, "outside "+dir.Mount+": mount its volume without --subdir, and see undone.txt there")
	}
	return t.Flush()
}

// describeMount names a mount's volume, its leases, its pending changes, its last takeover, its
// stopped programs, and whether it needs an update.
func describeMount(s *status.Mount) string {
	var parts []string
	if s.Volume != "" {
		parts = append(parts, "volume "+s.Volume)
	}
	if s.VolumeLease {
		parts = append(parts, "works alone")
	} else if s.Leases > 0 {
		parts = append(parts, fmt.Sprintf("leases on directories: %d", s.Leases))
	}
	if s.Recalled > 0 {
		parts = append(parts, fmt.Sprintf("other mounts wait for %d of them", s.Recalled))
	}
	if s.Oldest >= 1 {
		parts = append(parts, fmt.Sprintf("%d batches of changes wait for the masters, the oldest for %.0fs",
			s.Unsettled, s.Oldest))
	}
	if t := s.Takeover; t != nil {
		parts = append(parts, fmt.Sprintf("process replaced at %s %s", t.At.Local().Format(time.DateTime), t.Cause()))
		if t.Count > 1 {
			parts = append(parts, fmt.Sprintf("%d takeovers in all", t.Count))
		}
	}
	if len(s.Stopped) > 0 {
		parts = append(parts, "a lock is lost: restart "+status.DescribePrograms(s.Stopped))
	}
	return strings.Join(parts, ", ")
}

// describeChunks describes how many chunks have how many replicas.
func (s *statusReport) describeChunks() string {
	c := &s.Chunks
	if len(c.ByReplicas) == 0 { // the answer has only the totals
		return fmt.Sprintf("of %d chunks %d have all replicas, %d have fewer, %d are damaged", c.Total, c.Healthy,
			c.UnderReplicated, c.Damaged)
	}
	var parts []string
	add := func(n uint64, replicas string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d with %s", n, replicas))
		}
	}
	for _, g := range c.ByWanted() {
		healthy := uint64(0)
		for live, chunks := range g.ByReplicas {
			if live >= g.Wanted {
				healthy += chunks
			}
		}
		add(healthy, s.describeLevel(g.Wanted, g.Wanted))
		for live := min(g.Wanted, len(g.ByReplicas)) - 1; live > 0; live-- {
			add(g.ByReplicas[live], s.describeLevel(live, g.Wanted))
		}
	}
	lost, damaged := "none that can be read", "on all"
	if s.Coding.HasShards() {
		lost, damaged = "too little left to be read", "beyond repair"
	}
	add(c.ByReplicas[0], lost)
	if c.Damaged > 0 {
		parts = append(parts, fmt.Sprintf("%d damaged %s", c.Damaged, damaged))
	}
	switch len(parts) {
	case 0:
		return "no chunks yet"
	case 1:
		if c.Total == 1 {
			return strings.Replace(parts[0], " with", " chunk with", 1)
		}
		return strings.Replace(parts[0], " with", " chunks with", 1)
	}
	return fmt.Sprintf("%d chunks, %s", c.Total, strings.Join(parts, ", "))
}

// describeLevel completes "chunks with" for an index of Chunks.ByReplicas. With shards the index
// counts no replicas, but the servers whose loss would make a chunk unreadable.
func (s *statusReport) describeLevel(level, wanted int) string {
	switch {
	case s.IsLocal && level == 1:
		return "one replica, on this machine"
	case s.Coding.HasShards() && level < wanted && len(s.Chunks.Groups) > 0:
		return fmt.Sprintf("%d of %s to spare", level-1, units.Count(wanted-1, "server"))
	case s.Coding.HasShards() && level == 1:
		return "no server to spare"
	case s.Coding.HasShards():
		return units.Count(level-1, "server") + " to spare"
	case level < wanted:
		return fmt.Sprintf("%d of %d replicas", level, wanted)
	case wanted == 1:
		return "one replica"
	}
	return fmt.Sprintf("all %d replicas", level)
}

// printRepair prints the progress of repair and rebalancing, and why repairs wait.
func (s *statusReport) printRepair(w io.Writer) {
	r, b := &s.Repair, &s.Balance
	if r.Chunks > 0 {
		fmt.Fprintf(w, "repairing: %d chunks, %s\n", r.Chunks, describeLeft(r.Bytes, r.Seconds, r.Rate))
	} else if n := uint64(r.Running) + r.Queued; n > 0 && b.Moving == 0 {
		fmt.Fprintf(w, "repairing: %d under way, %d waiting\n", r.Running, r.Queued)
	}
	for _, wait := range r.Waits {
		fmt.Fprintf(w, "  %d wait: %s\n", wait.Chunks, cli.Escape(wait.Why))
	}
	if b.Moving > 0 {
		fmt.Fprintf(w, "moving chunks from %s to %s: %s\n", status.JoinIDs(b.From), status.JoinIDs(b.To),
			describeLeft(b.Bytes, b.Seconds, r.Rate))
	}
}

// describeLeft says how many bytes are left to copy, and how long that takes.
func describeLeft(bytes, seconds int64, rate uint64) string {
	text := cli.Size(uint64(bytes)) + " left"
	if rate > 0 {
		text += fmt.Sprintf(" at %s/s", cli.Size(rate))
	}
	if seconds > 0 {
		text += ", which takes " + units.RoughDuration(time.Duration(seconds)*time.Second)
	}
	return text
}
