package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/notify"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/units"
)

func notifyCommand() *cobra.Command {
	cmd := cli.NewGroup("notify", "Send a mail or a chat message when the cluster needs help")
	cmd.Long = `A watcher on this machine runs your command, or posts JSON to your address: when the health changes, no master answers,
disks or quotas fill up, a disk damages replicas, an offsite copy fails or is overdue, or data was lost. It does so
again when all is well, and daily while the trouble lasts.

Give the same setting to several servers, so that the messages survive the loss of a machine. They send each message about
once. See docs/reference/notify.md.`
	cmd.AddCommand(notifySetCommand(), notifyTestCommand(), notifyOffCommand(), notifyRunCommand())
	return cmd
}

func notifySetCommand() *cobra.Command {
	a := &target.Master{}
	var command, address string
	var delay time.Duration
	cmd := &cobra.Command{
		Use: "set", Short: "Choose where this machine sends its messages",
		Long: `Saves a command or an address on this machine, and starts lcfs-notify.service. The receiver and the delay stay as they are if
you leave them out. The watcher gets the cluster that 'lcfs status' would ask.

The command runs in /bin/sh. It gets the message as its input, and the first line in $LCFS_SUBJECT. The address gets JSON that
suits the webhooks of Slack, Mattermost and Discord. It is a secret: '--url -' keeps it out of ps and the shell's history.
For mail:

  lcfs notify set --command 'mail -s "$LCFS_SUBJECT" ops@example.com'`,
		Example: `  lcfs notify set --command /usr/local/bin/page-me
  lcfs notify set --url -
  lcfs notify set --delay 30m`,
		Args: cli.ExactArgs(0, "no arguments, but --command or --url"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, changed := cmd.Context(), cmd.Flags().Changed
			s, err := notify.Load()
			if err != nil || changed("delay") {
				s.Delay = delay
			}
			if address == "-" {
				if address, err = cli.AskPassphrase(ctx, "Address of the webhook: "); err != nil && ctx.Err() != nil {
					return err
				}
			}
			if changed("command") || changed("url") {
				s.Command, s.URL = command, strings.TrimSpace(address)
			}
			if err := s.Validate(); err != nil {
				return cli.UsageError(cmd, "%v", err)
			}
			old := s
			if s.Cluster, err = a.Choose(ctx); err != nil {
				return cli.Fail("ask for the status", err, "")
			}
			if err := saveNotify(ctx, cmd, &s); err != nil {
				return err
			}
			if !old.Saved.IsZero() && old.Cluster.MasterDir != s.Cluster.MasterDir { // the server has changed
				withdrawWatcher(cmd, &old)
			}
			return nil
		},
	}
	a.DeclareClientFlags(cmd)
	cmd.Flags().StringVar(&command, "command", "", "shell command that delivers a message")
	cmd.Flags().StringVar(&address, "url", "", "address of a webhook; - asks for it, or reads it from stdin")
	cmd.Flags().DurationVar(&delay, "delay", notify.DefaultDelay, "time for which trouble, or its end, has to last")
	return cmd
}

func saveNotify(ctx context.Context, cmd *cobra.Command, s *notify.Settings) error {
	hasUnit, err := s.Save(ctx)
	if err != nil {
		return err
	}
	cli.PrintSuccess(cmd, "Saved in %s, for the cluster at %s. Trouble counts after %s.", notify.Path(),
		cli.Escape(strings.Join(s.Cluster.Masters, ",")), units.RoughDuration(s.Delay))
	if !hasUnit {
		cli.PrintSuccess(cmd, "No service of systemd reads this setting. Keep this command running, also after a boot:")
		cli.PrintSuccess(cmd, "  %s notify run", settings.FormatProgram())
	}
	cli.PrintSuccess(cmd, "'lcfs notify test' sends a message now.")
	warnOfMissingProgram(cmd, s)
	return nil
}

// warnOfMissingProgram refuses nothing, as the program may be installed next, and the watcher may
// have another PATH.
func warnOfMissingProgram(cmd *cobra.Command, s *notify.Settings) {
	if name := s.FindMissingProgram(); name != "" {
		cli.PrintWarning(cmd, "this machine cannot deliver its messages: the program %s is not found, or is not "+
			"executable; install it, or run 'lcfs notify set' with another --command", cli.Escape(name))
	}
}

func withdrawWatcher(cmd *cobra.Command, s *notify.Settings) {
	if s.Cluster.IsUnmounted() {
		return
	}
	if err := s.Withdraw(cmd.Context(), cmd); err != nil {
		cli.PrintWarning(cmd, "no master answers, so the status may miss this machine's watcher later; "+
			"'lcfs notify set' and 'lcfs notify off' end that")
	}
}

func notifyTestCommand() *cobra.Command {
	return &cobra.Command{
		Use: "test", Short: "Send a test message",
		Long: `Has the watcher of this machine send a test message, in the same way as a real one. The command fails if the receiver does
not take the message, or if no watcher runs.`,
		Example: "  lcfs notify test",
		Args:    cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if s, err := notify.Load(); err == nil { // Test reports the error
				warnOfMissingProgram(cmd, &s)
			}
			err := notify.NewWatcher(cmd, process.NewLog(cmd)).Test(cmd.Context())
			if errors.Is(err, notify.ErrNoWatcher) {
				return cli.Fail("test the watcher", err,
					fmt.Sprintf("start %s, or keep 'lcfs notify run' running", notify.Unit))
			} else if err == nil {
				cli.PrintSuccess(cmd, "The watcher has sent a test message. Check that it arrives.")
			}
			return err
		},
	}
}

func notifyOffCommand() *cobra.Command {
	return &cobra.Command{
		Use: "off", Short: "Stop the messages of this machine",
		Long:    "Deletes the command or the address from this machine, and ends its watcher. Other machines go on sending.",
		Example: "  lcfs notify off",
		Args:    cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, unset := notify.Load()
			if err := notify.TurnOff(cmd.Context()); err != nil {
				return err
			}
			if unset == nil {
				withdrawWatcher(cmd, &s)
			}
			cli.PrintSuccess(cmd, "This machine sends no messages.")
			return nil
		},
	}
}

func notifyRunCommand() *cobra.Command {
	return &cobra.Command{
		Use: "run", Short: "Run the watcher, on a machine without lcfs-notify.service",
		Long: `Runs the watcher in the foreground, logging to stderr, until it is told to stop. It follows later changes by
'lcfs notify set'.`,
		Example: "  lcfs notify run",
		Args:    cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := process.NewLog(cmd)
			return notify.NewWatcher(cmd, log).Run(cmd.Context(), func() {
				log.Info("watching the cluster")
				process.Manager().ReportReady("watching")
			})
		},
	}
}
