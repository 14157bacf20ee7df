package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/internal/top"
	"lcfs/pkg/units"
)

func infoCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "info PATH", Short: "Show whether a file is safe, who has locked it, and where its bytes are",
		Long: `Names the machine and the process of each lock on a file, and of each request that waits for one. Every user of the
mount gets these lines. The rest is for the user who has mounted.

The command then saves the changes of the mount, and says how many chunkservers may fail before a file is lost. For a directory, the command says that of the
files below it, and counts them; it stops after 10,000 names. The answer rests on what the masters know, while
'lcfs verify' reads the disks.

The details follow: the extents of a file, the chunks that hold them, and for each chunk its length, root and replicas, or
its code and shards. An open chunk has room for more; the bytes in it are durable. In a compressed extent, each
block of 32 KiB takes SLOT bytes.`,
		Example: "  lcfs info /mnt/data/film.mkv\n  lcfs info /mnt/data/photos", Args: cli.ExactArgs(1, "one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runInfo(cmd.Context(), cmd.OutOrStdout(), args[0], asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// fileReport is the JSON of 'lcfs info'. Info is nil for a user who has not mounted.
type fileReport struct {
	*fs.Info
	*top.FileLocks
}

func runInfo(ctx context.Context, w io.Writer, path string, asJSON bool) error {
	var locks *top.FileLocks
	var isAnswered bool
	found := make(chan struct{})
	go func() { // Ctrl-C does not end a lookup in a mount that waits
		defer close(found)
		locks, isAnswered = findLocks(path)
	}()
	select {
	case <-found:
	case <-ctx.Done():
		return cli.Fail("look at "+path, ctx.Err(), "")
	}
	if isAnswered && !asJSON { // first, because the rest may wait for the servers
		printLocks(w, locks)
	}
	p, q, err := target.FindFile(ctx, path)
	if err != nil && isAnswered && asJSON {
		return errors.Join(err, cli.PrintJSON(w, fileReport{nil, locks}))
	} else if err != nil {
		return err
	}
	info, err := p.Info(ctx, q)
	if err != nil {
		return cli.Fail("look at "+path, err, "")
	}
	if asJSON {
		return cli.PrintJSON(w, fileReport{&info, locks})
	}
	if !isAnswered {
		printLocks(w, locks)
	}
	var s fs.Safety
	if p.IsCopy {
		fmt.Fprintf(w, "This %s is in an offsite copy, which 'lcfs offsite check' checks.\n", info.Type)
	} else if s, err = p.Safety(ctx, q); err == nil {
		fmt.Fprintln(w, describeSafety(info.Type, s))
		if s.Saved > 0 {
			fmt.Fprintf(w, "Compression saves %s: each replica takes %s.\n",
				status.DescribeSaving(s.Saved, s.Bytes), cli.Size(uint64(s.Bytes-s.Saved)))
		}
	} else {
		return cli.Fail("look at "+path, err, "")
	}
	return printInfo(w, info, s.Away)
}

// describeSafety says in a sentence or two whether a file of this type, or a tree, is safe.
func describeSafety(kind string, s fs.Safety) string {
	text, subject := "", "This "+kind+" is"
	if kind == "directory" {
		has := map[bool]string{false: "This directory has", true: "A part of this large directory has"}[s.IsPartial]
		text = fmt.Sprintf("%s %s with %s. ", has, units.Count(s.Files, "file"), cli.Size(uint64(s.Bytes)))
		subject = map[bool]string{false: "They are", true: "That part is"}[s.IsPartial]
		if s.Files <= 1 && !s.IsPartial {
			subject = "It is"
		}
	}
	spare := "survive the loss of any " + units.Count(s.Spare, "chunkserver")
	if s.Spare == 1 {
		spare = "survive the loss of any one chunkserver"
	}
	switch text += subject; {
	case s.Spare < 0:
		return text + " not safe: some bytes have no intact replica on a live chunkserver; see 'lcfs status'."
	case s.Faults > 0:
		return text + " not safe: " + units.Count(s.Faults, "name") + " cannot be read; 'lcfs verify' lists them."
	case s.Losses > 0:
		return text + " not saved: the servers have not taken a write; 'lcfs sync' says why."
	case s.Unsaved:
		return text + " not saved: changes of this mount wait for room; see 'lcfs status'."
	case s.Chunks == 0:
		return text + " saved on the masters, and no chunkserver holds any of it."
	case s.Spare == 0 && s.Thin > 0:
		return text + " saved, but at risk: some bytes have one replica, and should have more; see 'lcfs status'."
	case s.Spare == 0:
		return text + " saved, but one failed disk can lose bytes, as they have one replica."
	case s.Thin > 0:
		return text + " saved, with fewer replicas than wanted: the bytes " + spare + "."
	}
	return text + " safe: the bytes " + spare + "."
}

// printInfo prints the details. away has the chunkservers that do not answer.
func printInfo(w io.Writer, info fs.Info, away []string) error {
	fmt.Fprintf(w, "inode %d, %s, %d bytes, version %d\n", info.Ino, info.Type, info.Size, info.Version)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if info.Saved > 0 {
		fmt.Fprintln(t, "OFFSET\tLENGTH\tCHUNK\tAT\tSLOT")
	} else if len(info.Extents) > 0 {
		fmt.Fprintln(t, "OFFSET\tLENGTH\tCHUNK\tAT")
	}
	for _, e := range info.Extents {
		if fmt.Fprintf(t, "%d\t%d\t%s\t%d", e.Offset, e.Length, e.Chunk, e.At); e.Slot > 0 {
			fmt.Fprintf(t, "\t%d", e.Slot)
		} else if info.Saved > 0 {
			fmt.Fprint(t, "\t-")
		}
		fmt.Fprintln(t)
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
			if r.State == "writing" {
				r.State = "stored, and open for more"
			}
			fmt.Fprintf(w, "  %s: %s", r.Server, r.State)
			if c.Code != "" {
				fmt.Fprintf(w, ", %s", cmp.Or(r.Shard, "whole"))
			}
			if slices.Contains(away, r.Server) {
				fmt.Fprint(w, "; but this chunkserver does not answer")
			}
			fmt.Fprintln(w)
		}
	}
	return nil
}
