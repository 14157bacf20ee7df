package admincmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/wire"
)

func compactCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "compact", Short: "Get the space of deleted data back now",
		Long: `Frees the garbage that 'lcfs status' shows. A mount moves the remaining files out of each chunk with more
than 5 % garbage, and the chunkservers erase the chunk. The cluster does that by itself once half of a chunk is
garbage. Run this on a master, or beside a local volume, while the volume is mounted for writing.

The command deletes no file, and leaves the chunks of snapshots and clones alone. It shortens
erase-after to 20 s. If the masters' automatic backups hold the old chunks, it has the next ones written early, which
replace the oldest. If 'lcfs backup' holds them, the moved bytes are stored twice until you run that again.

It says what it has freed, and what holds the rest. Exit status 1: chunks that could go were not emptied or erased.`,
		Example: "  lcfs compact\n  lcfs compact --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			r, err := followReclaim(cmd, c)
			if err != nil {
				return cli.Fail("compact", err, "")
			}
			if asJSON {
				return cmp.Or(cli.PrintJSON(cmd.OutOrStdout(), r), reclaimExitError(&r.Rest))
			}
			return cmp.Or(printReclaim(cmd.OutOrStdout(), r), reclaimExitError(&r.Rest))
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// followReclaim starts the run, shows its progress, and returns its result.
func followReclaim(cmd *cobra.Command, c wire.AdminClient) (*status.Reclaim, error) {
	stream, err := c.Reclaim(cmd.Context(), &wire.ReclaimRequest{})
	if err != nil {
		return nil, wire.FromStatus(err)
	}
	began, line := time.Now(), cli.NewProgressLine(cmd.ErrOrStderr())
	defer line.Clear()
	for {
		p, err := stream.Recv()
		if err != nil {
			return nil, wire.FromStatus(err)
		}
		r := &status.Reclaim{}
		if err := json.Unmarshal(p.Json, r); err != nil || p.Done {
			return r, err
		}
		switch moved, all := uint64(r.Moved), uint64(r.ToMove); r.Step {
		case status.ReclaimMoving:
			line.Show("%3d%%  %s of %s moved%s", 100*moved/max(all, 1), cli.Size(moved), cli.Size(all),
				cli.DescribeTimeLeft(time.Since(began), moved, all))
		case status.ReclaimBackingUp:
			line.Show("the masters write new backups")
		case status.ReclaimErasing:
			line.Show("the chunkservers erase the old chunks, which programs may read for 20 s more")
		default:
			line.Show("searching for garbage")
		}
	}
}

func printReclaim(w io.Writer, r *status.Reclaim) error {
	var text strings.Builder
	fmt.Fprintf(&text, "freed %s in each replica, and moved %s for that\n", cli.Size(uint64(r.Freed)),
		cli.Size(uint64(r.Moved)))
	for _, rest := range []struct {
		bytes int64
		text  string
	}{
		{r.Stored.Snapshots, "of old data stay for snapshots: see 'lcfs snapshot list'; recent ones go within an hour"},
		{r.Rest.Snapshots, "of garbage lie in chunks that snapshots keep"},
		{r.Rest.Backups, "of old chunks stay for backups of the masters: they go after the next 'lcfs backup', " +
			"automatic backup or offsite run"},
		{r.Rest.Shared, "of garbage lie beside bytes that clones share, which a move would multiply"},
		{r.Rest.New, "have become unused meanwhile"},
		{r.Rest.Scattered, "of garbage lie in chunks that have too little of it for a move"},
		{r.Rest.Unmoved, "of garbage lie in chunks whose files have not moved"},
		{r.Rest.Unerased, "of unused chunks are not erased yet"},
		{r.Stored.Quarantine, "lie in the chunkservers' quarantine: see 'lcfs status'"},
	} {
		if rest.bytes > 0 {
			fmt.Fprintf(&text, "  %s %s\n", cli.Size(uint64(rest.bytes)), rest.text)
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

func reclaimExitError(rest *status.ReclaimRest) error {
	fail := func(why, remedy string) error { return &cli.Failure{What: "compact", Why: why, Remedy: remedy} }
	switch {
	case rest.WhyUnmoved == status.UnmovedNoMount:
		return fail("only a mount can move files, and a volume has none that may write",
			"mount each volume, and run this again")
	case rest.WhyUnmoved == status.UnmovedNoRoom:
		return fail("the disks are too full to store the moved files twice, so a snapshot or a backup might go",
			"delete files and their snapshots, or add a disk")
	case rest.WhyUnmoved == status.UnmovedOutage:
		return fail("moved files would get too few replicas, as a chunkserver is away or full", "see 'lcfs status'")
	case rest.WhyUnmoved != "":
		return fail("the mounts have not moved some files",
			"see 'lcfs status' for silent mounts and lost chunks, and run this again")
	case rest.Unerased > 0:
		return fail("a chunkserver has not erased its replicas", "see 'lcfs status'; the server does so once it works")
	}
	return nil
}
