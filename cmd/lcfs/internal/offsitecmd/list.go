package offsitecmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

const minuteFormat = "2006-01-02 15:04"

type copyJSON struct {
	Number        uint64    `json:"number"`
	File          string    `json:"file"`
	Time          time.Time `json:"time,omitzero"`
	Volume        string    `json:"volume,omitempty"`
	Cluster       string    `json:"cluster,omitempty"`
	Incarnation   string    `json:"incarnation,omitempty"`
	Objects       uint64    `json:"objects"`
	Bytes         uint64    `json:"bytes"`
	MissingChunks uint64    `json:"missing_chunks"`
	LockedUntil   time.Time `json:"locked_until,omitzero"`
	Deleted       bool      `json:"deleted,omitempty"`
	Error         string    `json:"error,omitempty"`
	BadObjects    uint64    `json:"bad_objects,omitempty"`
	Stays         bool      `json:"stays,omitempty"`
}

func describeCopy(c offsite.Copy) copyJSON {
	j := copyJSON{Number: c.Number, File: c.Name, Time: c.Time, Objects: c.Objects, Bytes: c.Bytes,
		MissingChunks: c.MissingChunks, LockedUntil: c.LockedUntil, Deleted: c.Deleted, Stays: c.Stays}
	if c.Err != nil {
		j.Error = cli.Reason(c.Err)
	} else {
		j.Volume, j.Cluster, j.BadObjects = c.Volume.String(), c.Cluster.String(), min(c.BadObjects, c.Objects)
	}
	if c.Incarnation != 0 {
		j.Incarnation = fmt.Sprintf("%016x", c.Incarnation)
	}
	return j
}

func listCommand() *cobra.Command {
	var withDeleted, asJSON bool
	cmd := &cobra.Command{
		Use: "list [DEST]", Short: "List the copies in a destination",
		Long: `Lists the copies in DEST, or in each saved destination, the oldest first. This needs no cluster and no key. Copies share
their objects, so together they take less room than the sum of their sizes.`,
		Example: "  lcfs offsite list\n  lcfs offsite list s3://s3.example.com/bucket/team --deleted",
		Args:    cli.ArgsBetween(0, 1, "at most one DEST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return forEachDestination(cmd, args, func(ctx context.Context, s destination.Saved) error {
				var all []offsite.Copy
				d, err := openForReading(ctx, s.Spec)
				if err == nil {
					all, err = offsite.ListCopies(ctx, d)
				}
				if err != nil {
					return cli.Fail("list "+s.Address, err, "")
				}
				copies := selectCopies(cmd, all, withDeleted)
				if asJSON {
					err = cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"name": s.Name, "address": s.Address, "copies": copies})
				} else {
					err = printCopies(cmd.OutOrStdout(), s, copies)
				}
				for _, c := range all {
					if err == nil && c.Kept && lcfs.KindOf(c.Err) == lcfs.AccessDenied {
						err = cli.Fail("list "+s.Address, c.Err, "")
					}
				}
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&withDeleted, "deleted", false, "also list the copies that only the bucket's earlier versions have")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func openForReading(ctx context.Context, s destination.Spec) (offsite.Destination, error) {
	if err := s.CompleteCredentials(ctx); err != nil {
		return nil, err
	}
	return s.Open()
}

// selectCopies always keeps the deleted copies that no run has deleted.
func selectCopies(cmd *cobra.Command, all []offsite.Copy, withDeleted bool) []copyJSON {
	copies, seenPresent := []copyJSON{}, false
	for _, c := range slices.Backward(all) {
		if !c.Deleted || withDeleted || c.Kept || !seenPresent {
			copies = append(copies, describeCopy(c))
		}
		seenPresent = seenPresent || !c.Deleted
	}
	if len(copies) > 0 && copies[0].Deleted && copies[0].Error == "" {
		cli.PrintWarning(cmd, "the newest copy is deleted, which lcfs never does; the bucket's earlier versions still have it: "+
			"replace the credentials, and suspend the rule that expires those versions")
	}
	slices.Reverse(copies)
	return copies
}

func printCopies(w io.Writer, s destination.Saved, copies []copyJSON) error {
	title := cli.Escape(s.Address)
	if s.Name != "" {
		title += " (" + s.Name + ")"
	}
	if len(copies) == 0 {
		_, err := fmt.Fprintln(w, title+" has no copy yet")
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, title+"\nCOPY\tTIME\tSIZE\tSTATE")
	var staying string // the file of one copy
	for _, c := range copies {
		when, size := c.Time.Local().Format(minuteFormat), cli.Size(c.Bytes)
		if c.Error != "" {
			when, size = "-", "-"
		}
		state := c.describeState()
		if why := c.explainStay(copies[len(copies)-1]); why != "" {
			state, staying = state+", "+why+": stays until you delete "+c.File, c.File
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\n", c.Number, when, size, state)
	}
	if staying != "" {
		fmt.Fprintf(t, "To delete a copy, remove its file and the spare, such as spare/%s; then run %s.\n", staying,
			cli.QuoteCommand("lcfs offsite run --accept-losses", s.Address))
	}
	return t.Flush()
}

// explainStay says why a copy never expires, or returns "".
func (c *copyJSON) explainStay(newest copyJSON) string {
	switch {
	case c.Error+newest.Error != "" || c.Deleted:
	case c.Cluster != newest.Cluster:
		return "of an earlier cluster"
	case c.Incarnation != newest.Incarnation:
		return "from before the masters went back"
	case c.Stays:
		return "unknown to the masters, which may have gone back"
	}
	return ""
}

func (c *copyJSON) describeState() string {
	parts := []string{"complete"}
	switch {
	case c.Error != "":
		parts[0] = cli.Escape(c.Error)
	case c.BadObjects > 0:
		parts[0] = "damaged in " + units.Count(c.BadObjects, "object")
	case c.MissingChunks > 0:
		parts[0] = "lacks " + units.Count(c.MissingChunks, "chunk")
	}
	if c.Deleted {
		parts = append(parts, "deleted")
	}
	if c.LockedUntil.After(time.Now()) {
		parts = append(parts, "locked until "+c.LockedUntil.Local().Format(minuteFormat))
	}
	return strings.Join(parts, ", ")
}
