package offsitecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/offsite"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const aboutRecovery = "Only the key that made the volume opens the copies. " +
	"Keep its recovery copy ('lcfs key recovery') and that passphrase in another building."

// addition is one call of 'lcfs offsite add'.
type addition struct {
	options
	name  string
	every destination.Period
}

func addCommand() *cobra.Command {
	a := &addition{every: destination.Period(units.Day)}
	cmd := &cobra.Command{
		Use: "add DEST", Short: "Save a destination, and send a copy there each day",
		Long: `Tests a bucket or a directory, saves it with its credentials on this machine, and enables lcfs-offsite.timer. Run this
on a master. If you run it on several, the schedule survives the loss of a machine, and only one of them makes each copy.

To change a saved destination, add it again: options that you leave out stay as they are, and credentials in the environment
replace the saved ones.`,
		Example: `  lcfs offsite add s3://s3.example.com/bucket/team --limit 20M
  lcfs offsite add team --lock 30d --keep daily=14,monthly=12
  lcfs offsite add /media/usb/lcfs --name usb --every off`,
		Args: cli.ExactArgs(1, "one DEST: s3://HOST/BUCKET/PREFIX, or a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := destination.Find(args[0])
			if err != nil {
				return err
			}
			// A second disk may take turns at a saved address. A name only changes settings.
			a.claim.Create = s.Name == "" || strings.Contains(args[0], "/")
			return cli.Fail("add "+s.Address, a.addDestination(cmd.Context(), s), "")
		},
	}
	a.declareWritingFlags(cmd)
	cmd.Flags().Var(&a.every, "every", "time between two copies; off: only by 'lcfs offsite run'")
	cmd.Flags().StringVar(&a.name, "name", "", "short name for DEST on this machine (default: the end of its address)")
	cli.DeclareYes(cmd)
	return cmd
}

func (a *addition) addDestination(ctx context.Context, s destination.Saved) error {
	isNew := s.Name == ""
	if isNew || a.cmd.Flags().Changed("every") {
		s.Every = a.every
	}
	if err := s.ChooseName(a.name); err != nil {
		return err
	}
	s.ReadEnvironment()
	j, err := a.connect(s)
	if err != nil {
		return err
	}
	defer j.close()
	if err := a.askQuestions(ctx, isNew, j.Lock > s.Lock); err != nil {
		return err
	}
	if err := cmp.Or(settings.MakeAbsolute(&j.DataDir), a.claimDestination(ctx, j)); err != nil {
		return err
	}
	// The masters come first: they report a schedule that no machine has saved, not the reverse.
	if _, err := j.record(ctx, &wire.RecordOffsiteRequest{Adds: true, Every: int64(j.Every)}); err != nil {
		return err
	}
	if err := j.Save(); err != nil {
		return err
	}
	hasTimer, err := destination.UpdateTimer(ctx)
	if err != nil {
		return cli.Fail("set up "+destination.Timer, err, "")
	}
	return a.printResult(j, isNew, hasTimer)
}

func (a *addition) askQuestions(ctx context.Context, isNew, locksLonger bool) error {
	if isNew && cli.WillAsk(a.cmd) && !cli.Confirm(ctx, a.cmd.ErrOrStderr(), aboutRecovery+" Have you done that?") {
		return &cli.Failure{What: cli.NameOf(a.cmd), Why: "nothing has changed", Status: cli.ExitFailure,
			Remedy: "run 'lcfs key recovery' on the machine that made the volume, and then this command again"}
	}
	if !locksLonger {
		return nil
	}
	return cli.ConfirmRisk(a.cmd, fmt.Sprintf("Not even you can free a locked object for up to %s, "+
		"and the provider charges for it.", units.RoughDuration(2*time.Duration(a.lock))))
}

func (a *addition) claimDestination(ctx context.Context, j *job) (err error) {
	asking, cancel := cli.WithPatience(ctx)
	defer cancel()
	if a.claim.Owner, err = offsite.FetchOwner(asking, j.admin); err != nil {
		return err
	}
	d, err := j.open(ctx, a.claim.Create)
	if err == nil {
		err = tryRequests(ctx, d, j.Lock > 0)
	}
	if err != nil {
		return err
	}
	if err = offsite.ClaimDestination(ctx, d, a.claim); lcfs.KindOf(err) == lcfs.NotFound {
		return lcfs.WithRemedy(errors.New("the destination is empty"), "check that its disk is mounted, or begin anew with %s",
			cli.QuoteCommand("lcfs offsite add", j.Address))
	}
	return err
}

// tryRequests makes those requests of a run that the claim does not make. So a missing right shows
// now, and not when the first lock has to be extended.
func tryRequests(ctx context.Context, d offsite.Destination, locks bool) error {
	const name = offsite.PartialFolder + "test"
	if err := d.List(ctx, offsite.PartialFolder, func(offsite.File) error { return nil }); err != nil {
		return err
	}
	if locks {
		until := time.Now().Add(20 * time.Minute) // S3's clock may be 15 minutes ahead
		if err := d.Put(ctx, name, io.NewSectionReader(strings.NewReader("\n"), 0, 1), until); err != nil {
			return err
		}
		if err := d.Lock(ctx, name, until.Add(time.Minute)); err != nil {
			return err
		}
	}
	return d.Delete(ctx, name)
}

func (a *addition) printResult(j *job, isNew, hasTimer bool) error {
	if a.asJSON {
		return cli.PrintJSON(a.cmd.OutOrStdout(), map[string]any{"name": j.Name, "address": j.Address, "file": j.Path(),
			"every_s": time.Duration(j.Every).Seconds(), "timer": hasTimer && j.Every > 0})
	}
	a.warnOfSameDisk(j)
	cli.PrintSuccess(a.cmd, "%s works, and is saved in %s.", j.Address, j.Path())
	switch {
	case j.Every == 0:
		cli.PrintSuccess(a.cmd, "It has no schedule; --every 1d would give it one.")
	case hasTimer:
		cli.PrintSuccess(a.cmd, "%s makes a copy every %s.", destination.Timer, j.Every)
	default:
		cli.PrintSuccess(a.cmd, "No timer of systemd serves this destination. For a copy every %s, "+
			"add this line with 'crontab -e':", j.Every)
		cli.PrintSuccess(a.cmd, "  %s", formatCronLine())
	}
	cli.PrintSuccess(a.cmd, "'lcfs offsite run %s' makes a copy now.", j.Name)
	if isNew && !cli.WillAsk(a.cmd) {
		cli.PrintSuccess(a.cmd, aboutRecovery)
	}
	return nil
}

func formatCronLine() string {
	line := "*/15 * * * * "
	for _, name := range []string{"LCFS_CONFIG", "XDG_CONFIG_HOME"} { // they choose destination.Dir
		if path := os.Getenv(name); path != "" && settings.MakeAbsolute(&path) == nil {
			line += name + "=" + cli.QuoteForShell(path) + " "
		}
	}
	program, _ := os.Executable()
	return line + cli.QuoteForShell(cmp.Or(program, "lcfs")) + " offsite run --due"
}
