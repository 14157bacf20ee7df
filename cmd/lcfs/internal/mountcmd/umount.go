package mountcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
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
		Example: "  lcfs umount /mnt/data", Args: cli.ExactArgs(1, "one MOUNTPOINT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if daemon.RemoveDead(cmd.Context(), args[0]) {
				fmt.Fprintf(cmd.ErrOrStderr(),
					"lcfs: unmount %s: its process had died; data that was written in the last seconds and not synced is lost\n", args[0])
				return nil
			}
			p, q, err := target.FindMountPoint(cmd.Context(), "unmount "+args[0], args[0])
			if err != nil {
				return err
			}
			u, err := p.Unmount(cmd.Context(), q.Mount)
			if lcfs.KindOf(err) == lcfs.Busy {
				return cli.Fail("unmount "+args[0], fmt.Errorf("a program still uses it"),
					"find it with "+cli.QuoteCommand("fuser -vm", args[0]))
			}
			if cli.IsInterrupted(err) {
				return cli.Fail("unmount "+args[0], errors.New("interrupted, but the unmount continues"), "it ends when all is written")
			}
			if err != nil {
				return cli.Fail("unmount "+args[0], err, "")
			}
			var ended string
			if u.Refusal != "" {
				ended = "the masters had ended the mount (" + cli.EscapeMessage(u.Refusal) + ")"
			}
			reportCopies(cmd.ErrOrStderr(), args[0], cmp.Or(ended, "the servers have all data"), u.Copies)
			p.WaitIfEnding(cmd.Context())
			if len(u.Copies) == 0 && helpers[filepath.Base(os.Args[0])] == nil { // umount(8) is silent
				cli.PrintSuccess(cmd, "Unmounted %s; %s", q.Mount, cmp.Or(ended, "all data is saved"))
			}
			return nil
		},
	}
}

// reportCopies names the copies that keep a mount's process alive after the unmount at path.
func reportCopies(w io.Writer, path, outcome string, copies []daemon.Copy) {
	if len(copies) == 0 {
		return
	}
	fmt.Fprintf(w, "lcfs: %s is unmounted, and %s. The files stay in use elsewhere, "+
		"and the mount's process runs until these copies of the mount are gone:\n", path, outcome)
	for _, c := range copies {
		if c.PID == 0 {
			fmt.Fprintf(w, "  %q, a bind mount: unmount it, too\n", c.Point)
		} else {
			fmt.Fprintf(w, "  %q in the mount namespace of process %d (%q): stop that container or program\n",
				c.Point, c.PID, c.Program)
		}
	}
}
