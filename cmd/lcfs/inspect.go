package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

func umountCommand() *cobra.Command {
	return &cobra.Command{
		Use: "umount MOUNTPOINT", Short: "Flush all pending changes and unmount",
		Long: `Unmounts, and returns when the servers have all data that programs have written. If no server accepts
the data, the command fails within 30 s and says which changes are missing. The process behind the mount then keeps
trying for five minutes.

A container or a bind mount may have a copy of the mount. The command names these copies, and the process serves them
until they are gone.`,
		Example: "  lcfs umount /mnt/data", Args: exactly(1, "one MOUNTPOINT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if daemon.RemoveDead(cmd.Context(), args[0]) {
				fmt.Fprintf(cmd.ErrOrStderr(),
					"lcfs: unmount %s: its process had died; data that was written in the last seconds and not synced is lost\n", args[0])
				return nil
			}
			p, q, err := serving(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if q.Path != "" {
				return fail("unmount "+args[0], fmt.Errorf("the mount point is %s", q.Mount), "give that path")
			}
			slow := sayIfSlow()
			copies, err := p.Unmount(cmd.Context(), q.Mount)
			slow.Stop()
			if lcfs.KindOf(err) == lcfs.Busy {
				return fail("unmount "+args[0], fmt.Errorf("a program still uses it"),
					"find it with "+quoteCommand("fuser -vm", args[0]))
			}
			if interrupted(err) {
				return fail("unmount "+args[0], errors.New("interrupted, but the unmount continues"), "it ends when all is written")
			}
			if err != nil {
				return fail("unmount "+args[0], err, "")
			}
			reportCopies(cmd.ErrOrStderr(), args[0], copies)
			p.WaitIfEnding(cmd.Context())
			return nil
		},
	}
}

func syncCommand() *cobra.Command {
	return &cobra.Command{
		Use: "sync [PATH]", Short: "Make all data written to a mount durable",
		Long: `Makes all data durable that programs have written to the mount that contains PATH, including writes
through memory mappings (mmap). PATH defaults to the working directory. The kernel does not pass sync(1) on to
filesystems like this one; fsync(2) of a file works as usual.`,
		Example: "  lcfs sync /mnt/data", Args: between(0, 1, "at most one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := append(args, ".")[0]
			p, q, err := daemon.Serving(cmd.Context(), path)
			if errors.Is(err, daemon.ErrNoAnswer) { // another user, usually root, owns the mount
				return syncOtherUsersMount(path, q.Mount)
			}
			if err != nil {
				return notServed(path, q, err)
			}
			return fail("sync "+path, post(cmd.Context(), p, "sync", q, nil), "see the log of the mount")
		},
	}
}

// syncOtherUsersMount syncs another user's mount. It sends the request through the filesystem, as
// the control socket is closed to this user.
func syncOtherUsersMount(path, mount string) error {
	err := fs.SyncAll(path)
	switch {
	case errors.Is(err, unix.ENOTCONN):
		return notServed(path, daemon.Request{Mount: mount}, daemon.ErrNoAnswer)
	case lcfs.KindOf(err) == lcfs.Unsupported:
		return fail("sync "+path, errors.New("the process behind the mount is of an older release"),
			"become the user who has mounted it, or have it mounted again")
	}
	return fail("sync "+path, withoutPath(err), "for details, run this as the user who mounted it")
}

func infoCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "info PATH", Short: "Show where a file's bytes are",
		Long: `Shows the extents of a file, the chunks that hold them, and for each chunk its length, root and replicas.
For a chunk with shards, it shows the code, and the shard that each server has.`,
		Example: "  lcfs info /mnt/data/film.mkv", Args: exactly(1, "one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, q, err := serving(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			var info fs.Info
			if err := post(cmd.Context(), p, "info", q, &info); err != nil {
				return fail("look at "+args[0], err, "")
			}
			if asJSON {
				return printJSON(cmd.OutOrStdout(), info)
			}
			return printInfo(cmd.OutOrStdout(), info)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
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

func verifyCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "verify PATH", Aliases: []string{"fsck"},
		Short: "Check every replica of a file, or of everything in a directory",
		Long: `Makes every chunkserver read its replicas of the file's chunks from disk, and checks them against the
root that was committed when the data was written. For a directory, the command checks all names and files below it.
It lists the files with bytes that have no intact replica left, and the files that cannot be checked now because no
server with a replica answers. A shard counts as a replica; a chunk with shards is intact if enough of them are.
A chunk wants no more replicas than the cluster has chunkservers, dead ones included.

Exit status 0: all replicas are intact; 3: fewer replicas than wanted can be reached; 4: a replica or a file's record
is damaged, or some bytes have no replica left.`,
		Example: "  lcfs verify /mnt/data/film.mkv\n  lcfs verify /mnt/data\n  lcfs verify /mnt/data/.snapshots/latest", Args: exactly(1, "one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, unread, err := verifyPath(cmd.Context(), args[0])
			if err != nil {
				return fail("verify "+args[0], err, "")
			}
			if asJSON {
				err = printJSON(cmd.OutOrStdout(), v)
			} else {
				_, err = fmt.Fprintf(cmd.OutOrStdout(),
					"%s, %s, %s: %d good, %d damaged, %d not reached\n", some(v.Files, "file"),
					some(v.Chunks, "chunk"), some(v.Good+v.Damaged+v.Missing, "replica"), v.Good, v.Damaged, v.Missing)
				for _, line := range v.Faults {
					fmt.Fprintln(os.Stderr, plain(line))
				}
			}
			switch {
			case err != nil:
				return err
			case len(v.Lost) > 0:
				return &failure{what: "verify " + args[0], why: "some bytes are damaged on every copy, or there is no copy",
					status: exitDamaged,
					remedy: "run it again in a minute, as copies are repaired from one another; then bring back a disk that had the bytes, or restore the files above"}
			case v.Damaged > 0:
				return &failure{what: "verify " + args[0], why: "damaged replicas",
					remedy: "lcfs reads the intact replicas; see 'lcfs status'", status: exitDamaged}
			case unread > 0:
				return &failure{what: "verify " + args[0], why: "some files cannot be read",
					remedy: "see the lines above", status: exitDamaged}
			case v.Missing > 0:
				return &failure{what: "verify " + args[0], why: "some replicas cannot be reached, or do not exist",
					remedy: "see 'lcfs status'", status: exitDegraded}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
