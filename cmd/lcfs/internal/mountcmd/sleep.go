package mountcmd

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/suspend"
	"lcfs/cmd/lcfs/internal/systemd"
)

// beforeSleepCommand is the program of lcfs-sleep.service.
func beforeSleepCommand() *cobra.Command {
	return &cobra.Command{Use: "before-sleep", Hidden: true, Args: cli.ExactArgs(0, "no arguments"),
		Short: "Flush all mounts, put them to rest, and pause their programs until this command ends",
		RunE: func(cmd *cobra.Command, _ []string) error {
			const what = "pause the programs that use mounts"
			if !cli.IsRoot() {
				return cli.Fail(what, errors.New("only root may do that"), "run this as root")
			}
			paused, flushed := make(chan struct{}), make(chan []suspend.Unflushed, 1)
			go func() { flushed <- suspend.Flush(cmd.Context(), paused) }()
			waiting, err := suspend.Pause(cmd.Context(), systemd.NeededForSleep(cmd.Context()))
			close(paused)
			unflushed := <-flushed
			if cmd.Context().Err() != nil { // the sleep is off
				return nil
			} else if err != nil {
				return cli.Fail(what, err, "")
			}
			if len(waiting) > 0 {
				cmd.PrintErrf("lcfs: the machine may stay awake: a mount does not answer %s; end these programs\n",
					strings.Join(waiting, ", "))
			}
			for _, m := range unflushed {
				cli.Report(cmd.ErrOrStderr(), cli.Fail("flush the mount at "+m.Point, m.Err,
					"run 'lcfs sync' there after the sleep"))
			}
			const status = "ready for sleep"
			cmd.Println(status)
			process.Manager().ReportReady(status)
			<-cmd.Context().Done()
			return nil
		}}
}
