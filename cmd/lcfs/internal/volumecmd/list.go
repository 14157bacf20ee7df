package volumecmd

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/units"
)

func listCommand() *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use: "list", Short: "List the further volumes with their use, quotas, members and mounts",
		Long: `Lists the further volumes. USED counts each byte of the present files once, without replicas and snapshots.
IN SNAPSHOTS counts the bytes that only snapshots keep; beyond SNAPSHOT LIMIT, the members can take no more of them.
LAST MOUNT is when the newest mount began. 'lcfs status' shows the mounts themselves.`,
		Example: "  lcfs volume list\n  lcfs volume list --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := o.fetchCluster()
			switch {
			case err != nil:
				return cli.Fail("list the volumes", err, "")
			case o.asJSON:
				return cli.PrintJSON(cmd.OutOrStdout(), append([]status.Volume{}, s.Volumes...))
			case len(s.Volumes) == 0:
				cmd.PrintErrln("The cluster has only its first volume; 'lcfs volume create NAME' makes a further one")
				return nil
			}
			if c := s.Contents; c != nil && c.DescribeSnapshots() != "" {
				defer cmd.PrintErrf("The first volume has %s.\n", c.DescribeSnapshots())
			}
			return printVolumes(cmd.OutOrStdout(), s.Volumes...)
		},
	}
	o.declareFlags(cmd)
	return cmd
}

func printVolumes(out io.Writer, list ...status.Volume) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	compresses := slices.ContainsFunc(list, func(v status.Volume) bool { return v.Compress || v.Saved > 0 })
	endLine := func(compress, saved string) {
		if compresses {
			fmt.Fprint(w, "\t", compress, "\t", saved)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprint(w, "NAME\tUSED\tQUOTA\tFILES\tMAX FILES\tREPLICAS\tSNAPSHOTS\tIN SNAPSHOTS\tSNAPSHOT LIMIT\t"+
		"MEMBERS\tMOUNTS\tLAST MOUNT")
	endLine("COMPRESS", "SAVED")
	for _, v := range list {
		quota, files, snapshots, last := "none", "none", units.Switch(v.Snapshots), "never"
		if v.Bytes.Limit > 0 {
			quota = cli.Size(uint64(v.Bytes.Limit))
		}
		limit := "none"
		if v.SnapshotBytes.Limit > 0 {
			limit = cli.Size(uint64(v.SnapshotBytes.Limit))
		}
		if v.Files.Limit > 0 {
			files = fmt.Sprint(v.Files.Limit)
		}
		if v.Destroyed {
			last = "(being destroyed)"
		} else if !v.Suspended.IsZero() {
			last = "(suspended)"
		} else if !v.LastMount.IsZero() {
			last = v.LastMount.Local().Format(time.DateTime)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%d\t%s\t%s\t%s\t%d\t%d\t%s", cli.Escape(v.Name),
			cli.Size(uint64(v.Bytes.Used)), quota, v.Files.Used, files, v.Replicas, snapshots,
			cli.Size(uint64(v.SnapshotBytes.Used)), limit, v.Members, v.Mounts, last)
		endLine(units.Switch(v.Compress), status.DescribeSaving(v.Saved, v.Bytes.Used))
	}
	return w.Flush()
}
