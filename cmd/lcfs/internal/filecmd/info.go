package filecmd

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
)

func infoCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "info PATH", Short: "Show where a file's bytes are",
		Long: `Shows the extents of a file, the chunks that hold them, and for each chunk its length, root and replicas.
For a chunk with shards, it shows the code, and the shard that each server has.`,
		Example: "  lcfs info /mnt/data/film.mkv", Args: cli.ExactArgs(1, "one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, q, err := target.FindFile(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			info, err := p.Info(cmd.Context(), q)
			if err != nil {
				return cli.Fail("look at "+args[0], err, "")
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), info)
			}
			return printInfo(cmd.OutOrStdout(), info)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printInfo(w io.Writer, info fs.Info) error {
	fmt.Fprintf(w, "inode %d, %s, %d bytes, version %d\n", info.Ino, info.Type, info.Size, info.Version)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(info.Extents) > 0 {
		fmt.Fprintln(t, "OFFSET\tLENGTH\tCHUNK\tAT")
	}
	for _, e := range info.Extents {
		fmt.Fprintf(t, "%d\t%d\t%s\t%d\n", e.Offset, e.Length, e.Chunk, e.At)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, c := range info.Chunks {
		fmt.Fprintf(w, "chunk %s, %s, %d bytes, root %s", c.ID, c.State, c.Length, c.Root)
		if c.Code != "" {
			fmt.Fprintf(w, ", code %s", c.Code)
		}
		fmt.Fprintln(w)
		for _, r := range c.Replicas {
			fmt.Fprintf(w, "  %s: %s", r.Server, r.State)
			if c.Code != "" {
				fmt.Fprintf(w, ", %s", cmp.Or(r.Shard, "whole"))
			}
			fmt.Fprintln(w)
		}
	}
	return nil
}
