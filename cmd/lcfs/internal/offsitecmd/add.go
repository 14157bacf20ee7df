package offsitecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/bucket"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/offsite"
	"lcfs/internal/retention"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

const aboutRecovery = "Only the key that made the volume opens the copies. " +
	"Keep its recovery copy ('lcfs key recovery') and that passphrase in another building."

var validClass = regexp.MustCompile(`^[A-Z0-9_-]{0,64}$`)

// addition is one call of 'lcfs offsite add'.
type addition struct {
	options
	name, class     string
	every, readBack destination.Period

	versions bucket.Versions // as the test has found them
	keep     retention.Rule
	begins   bool // the destination was empty
}

func addCommand() *cobra.Command {
	a := &addition{every: destination.Period(units.Day), readBack: destination.DefaultReadBack}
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
	cmd.Flags().Var(&a.readBack, "read-back", "time in which the runs read every object once; off: if downloads cost money")
	cmd.Flags().StringVar(&a.name, "name", "", "short name for DEST on this machine (default: the end of its address)")
	cmd.Flags().StringVar(&a.class, "storage-class", "", "the bucket's storage class for new objects, such as STANDARD_IA")
	cli.DeclareYes(cmd)
	return cmd
}

func (a *addition) addDestination(ctx context.Context, s destination.Saved) error {
	isNew := s.Name == ""
	if isNew || a.cmd.Flags().Changed("every") {
		s.Every = a.every
	}
	if isNew || a.cmd.Flags().Changed("read-back") {
		s.ReadBack = &a.readBack
	}
	if err := s.ChooseName(a.name); err != nil {
		return err
	}
	if a.cmd.Flags().Changed("storage-class") {
		if s.StorageClass = strings.ToUpper(a.class); !validClass.MatchString(s.StorageClass) || s.IsDirectory() {
			return cli.UsageError(a.cmd, "--storage-class needs a bucket, and a name such as STANDARD_IA")
		}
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
	known, err := j.record(ctx, &wire.RecordOffsiteRequest{})
	if err != nil {
		return err
	}
	if isNew && known.Known && !a.cmd.Flags().Changed("every") {
		if err := j.adoptSchedule(ctx); err != nil {
			return err
		}
	}
	a.claim.FirstKeep, _ = retention.Parse(known.Keep) // zero if the masters know none
	if err := cmp.Or(settings.MakeAbsolute(&j.DataDir), a.claimDestination(ctx, j, isNew)); err != nil {
		return err
	}
	j.noteMountPoint()
	// The masters come first: they report a schedule that no machine has saved, not the reverse.
	q := &wire.RecordOffsiteRequest{Adds: true, Every: int64(j.Every), Keep: a.keep.String(), Begins: a.begins,
		Check: &wire.OffsiteLosses{IsEmpty: a.begins}}
	if err := j.recordLosses(ctx, q); err != nil {
		return err
	}
	if a.begins && known.Copies > 0 {
		cli.PrintWarning(a.cmd, "%s is empty, but it had %s; unless this is a further disk, they are lost, "+
			"or their disk is not mounted", j.Address, units.Count(int(known.Copies), "copy"))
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

// adoptSchedule takes the period that another machine has given the destination, if there is one.
func (j *job) adoptSchedule(ctx context.Context) error {
	o, err := j.fetchRecord(ctx)
	if o.Every() > 0 {
		j.Every = destination.Period(o.Every())
	}
	return err
}

// fetchRecord returns the destination as the status has it, or the zero value.
func (j *job) fetchRecord(ctx context.Context) (status.Offsite, error) {
	b, err := membership.FetchStatus(ctx, j.admin, false)
	if err != nil {
		return status.Offsite{}, wire.FromStatus(err)
	}
	var s status.Cluster
	err = json.Unmarshal(b, &s)
	for _, o := range s.Offsite {
		if o.Address == j.Address {
			return o, err
		}
	}
	return status.Offsite{}, err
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

func (a *addition) claimDestination(ctx context.Context, j *job, isNew bool) (err error) {
	asking, cancel := cli.WithPatience(ctx)
	defer cancel()
	if a.claim.Owner, err = offsite.FetchOwner(asking, j.admin); err != nil {
		return err
	}
	var absent error
	if !isNew && j.IsDirectory() {
		if absent, err = j.findAbsentDisk(ctx); err != nil {
			return err
		}
	}
	a.claim.Create = a.claim.Create && absent == nil
	d, err := j.open(ctx, a.claim.Create)
	if err == nil {
		err = d.List(ctx, offsite.PartialFolder, func(offsite.File) error { return nil })
	}
	if err == nil {
		a.versions, err = bucket.Try(ctx, d, j.Lock > 0)
	}
	if err != nil {
		return cmp.Or(absent, err)
	}
	if a.begins, a.keep, err = offsite.ClaimDestination(ctx, d, a.claim); lcfs.KindOf(err) == lcfs.NotFound {
		return cmp.Or(absent, lcfs.WithRemedy(errors.New("the destination is empty"),
			"check that its disk is mounted, or begin anew with %s", cli.QuoteCommand("lcfs offsite add", j.Address)))
	}
	if err == nil {
		a.warnOfDroppedLock(ctx, j, d)
	}
	return err
}

// warnOfDroppedLock warns if the copies have an object lock, and the next one gets none.
// The lock is a setting of a machine, and no command takes it from a copy: an intruder could forge
// a lock of years, which nobody can shorten.
func (o *options) warnOfDroppedLock(ctx context.Context, j *job, d offsite.Destination) {
	if j.Lock > 0 || j.IsDirectory() || o.cmd.Flags().Changed("lock") {
		return
	}
	copies, _ := offsite.ListCopies(ctx, d) // a run reports the error
	for i, c := range slices.Backward(copies) {
		if c.LockedUntil.After(time.Now()) || i == len(copies)-1 && !c.LockedUntil.IsZero() {
			cli.PrintWarning(o.cmd, "copy %d was made with an object lock until %s, but new copies get none; "+
				"%s keeps them locked", c.Number, c.LockedUntil.Local().Format(time.DateOnly),
				cli.QuoteCommand("lcfs offsite add --lock 30d", j.Address))
			return
		}
	}
}

func (a *addition) printResult(j *job, isNew, hasTimer bool) error {
	if j.SessionToken != "" {
		cli.PrintWarning(a.cmd, "the saved credentials have a session token, so the runs will fail once it expires, "+
			"often within hours; add the destination again with a lasting access key")
	}
	if a.asJSON {
		return cli.PrintJSON(a.cmd.OutOrStdout(), map[string]any{"name": j.Name, "address": j.Address, "file": j.Path(),
			"every_s": time.Duration(j.Every).Seconds(), "timer": hasTimer && j.Every > 0, "versions": a.versions})
	}
	a.warnOfSameDisk(j)
	cli.PrintSuccess(a.cmd, "%s works, and is saved in %s.", j.Address, j.Path())
	a.printVersions(j)
	cli.PrintSuccess(a.cmd, "Its rule for expiry is %s.", a.keep)
	switch {
	case j.Every == 0:
		cli.PrintSuccess(a.cmd, "It has no schedule; --every 1d would give it one.")
	case hasTimer:
		cli.PrintSuccess(a.cmd, "%s makes a copy every %s.", destination.Timer, j.Every)
	default:
		cli.PrintSuccess(a.cmd, "No timer of systemd serves this destination. For a copy every %s, "+
			"add this line with 'crontab -e':", j.Every)
		cli.PrintSuccess(a.cmd, "  */5 * * * * %s offsite run --due", settings.FormatProgram())
	}
	cli.PrintSuccess(a.cmd, "'lcfs offsite run %s' makes a copy now.", j.Name)
	if isNew && !cli.WillAsk(a.cmd) {
		cli.PrintSuccess(a.cmd, aboutRecovery)
	}
	return nil
}

func (a *addition) printVersions(j *job) {
	switch {
	case j.IsDirectory():
	case j.Lock > 0:
		cli.PrintSuccess(a.cmd, "The bucket keeps versions, and has protected a locked one.")
	case a.versions == bucket.KeepsVersions:
		cli.PrintSuccess(a.cmd, "The bucket keeps versions.")
	case a.versions == bucket.HidesVersions:
		cli.PrintWarning(a.cmd, "these credentials cannot show whether the bucket keeps versions; give them the rights %s",
			bucket.VersionRights)
	default:
		cli.PrintWarning(a.cmd, "the bucket keeps no versions, so an intruder on this machine can destroy all copies; "+
			"turn its versioning on, or keep a second destination")
	}
}
