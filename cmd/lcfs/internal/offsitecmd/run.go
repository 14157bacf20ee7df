package offsitecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

const aboutIncomplete = "mend the cluster as 'lcfs status' says, and make another copy"

// runner is one call of 'lcfs offsite run'.
type runner struct {
	options
	onlyDue, checkAll, acceptLosses bool
}

type runJSON struct {
	Address        string   `json:"address"`
	Copy           copyJSON `json:"copy"`
	SentObjects    uint64   `json:"sent_objects"`
	SentBytes      uint64   `json:"sent_bytes"`
	DamagedObjects uint64   `json:"damaged_objects"`
	DamagedCopies  int      `json:"damaged_copies"`
	StayingCopies  int      `json:"staying_copies"`
	Copies         int      `json:"copies"`
	ExpiredCopies  int      `json:"expired_copies"`
	FreedObjects   uint64   `json:"freed_objects"`
	FreedBytes     uint64   `json:"freed_bytes"`
}

func runCommand() *cobra.Command {
	r := &runner{}
	cmd := &cobra.Command{
		Use: "run [DEST]", Short: "Make an offsite copy now",
		Long: `Sends a copy of the volume to DEST, or to each saved destination, and deletes the expired copies there. Run this on a
master; programs go on working. If the command is interrupted, the earlier copies stay whole, and the next run sends only the rest.

Exit status 3: the copy lacks chunks that the cluster cannot read.`,
		Example: "  lcfs offsite run\n  lcfs offsite run /media/usb/lcfs --keep last=2",
		Args:    cli.ArgsBetween(0, 1, "at most one DEST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if r.onlyDue && len(args)+len(destination.ListNames()) == 0 {
				return nil
			}
			if len(args) == 0 && len(destination.ListNames()) > 1 && (r.claim.TakeOver || cmd.Flags().Changed("keep")) {
				return cli.UsageError(cmd, "--keep and --take-over change a destination for good: name the DEST")
			}
			return forEachDestination(cmd, args, r.runTo)
		},
	}
	r.declareWritingFlags(cmd)
	cmd.Flags().BoolVar(&r.checkAll, "check-all", false, "read all objects back, and send the damaged ones again")
	cmd.Flags().BoolVar(&r.acceptLosses, "accept-losses", false,
		"give up the lost copies and those with a destroyed list; stop reporting damaged ones")
	cmd.Flags().BoolVar(&r.onlyDue, "due", false, "make only the copies that a schedule wants now; for timers")
	return cmd
}

func (r *runner) runTo(ctx context.Context, s destination.Saved) error {
	what := "copy to " + s.Address
	if r.onlyDue && s.Every == 0 {
		return nil
	}
	j, err := r.connect(s)
	if r.onlyDue && errors.Is(err, lcfs.NotFound) {
		return nil // a local volume is not mounted, or the status reports this master already
	} else if err != nil {
		return err
	}
	defer j.close()
	q := &wire.RecordOffsiteRequest{}
	if r.onlyDue {
		q.Every = int64(j.Every)
	}
	known, err := j.record(ctx, q)
	if r.onlyDue && !known.GetDue() || j.Name == "" && err != nil {
		return cli.Fail(what, err, "")
	}
	result, err := r.makeCopy(ctx, j, known)
	isBusy := lcfs.KindOf(err) == lcfs.Busy
	if isBusy && r.onlyDue {
		return nil
	}
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	failure := explainOutcome(what, result, err)
	if result.Copy.Number != 0 || !isBusy && ctx.Err() == nil {
		r.recordOutcome(ctx, j, result, failure)
	}
	if result.Copy.Number == 0 {
		return failure
	}
	return cmp.Or(failure, r.printResult(j, result))
}

func (r *runner) makeCopy(ctx context.Context, j *job, known *wire.RecordOffsiteReply) (_ offsite.Result, err error) {
	readBack, _ := j.ChooseReadBack()
	c := offsite.RunConfig{Claim: r.claim, Lock: time.Duration(j.Lock), CheckAll: r.checkAll,
		ReadBack: time.Duration(readBack), Every: time.Duration(j.Every), IsScheduled: r.onlyDue,
		AcceptLosses: r.acceptLosses, Marks: listMarks(known)}
	c.ReportLoss = func(id uint32, isRot bool) { // the outcome has the losses, too
		_ = j.recordLosses(ctx, &wire.RecordOffsiteRequest{
			Check: &wire.OffsiteLosses{Files: 1, HasRot: isRot, Ledger: id}})
	}
	c.Claim.Create = j.Name == "" && !known.GetKnown() // a known destination that is empty has lost its disk
	if c.Destination, err = j.open(ctx, c.Claim.Create); err != nil {
		return offsite.Result{}, err
	}
	if c.Claim.Create && !r.asJSON {
		r.warnOfSameDisk(j)
	}
	if c.Claim.TakeOver {
		r.warnOfDroppedLock(ctx, j, c.Destination)
	}
	progress, end := showSteps(r.cmd)
	defer end()
	c.Progress = progress
	return offsite.LockAndRun(ctx, j.admin, c)
}

// explainOutcome returns a cli.Failure, unless the run has done all its work.
func explainOutcome(what string, result offsite.Result, err error) error {
	c := result.Copy
	if err != nil || c.MissingChunks == 0 {
		return cli.Fail(what, err, "")
	}
	why := fmt.Sprintf("copy %d lacks %s", c.Number, units.Count(c.MissingChunks, "chunk"))
	if result.Unreadable != nil {
		why += ": " + cli.Reason(result.Unreadable)
	}
	return &cli.Failure{What: what, Why: why, Status: cli.ExitDegraded, Remedy: aboutIncomplete}
}

func (r *runner) recordOutcome(ctx context.Context, j *job, result offsite.Result, failure error) {
	_, isDecided := j.ChooseReadBack()
	o := &wire.OffsiteOutcome{IsRemembered: result.IsRemembered, LacksReadBack: !isDecided, Number: result.Copy.Number,
		Losses: &wire.OffsiteLosses{Files: result.DamagedObjects, DamagedCopies: uint32(result.DamagedCopies),
			IsTotal: result.HasCounted, HasReadAll: result.HasReadAll, Ledger: result.Mark.ID,
			EarlierLedger: result.EarlierID, IsEmpty: result.IsEmpty, HasMetRot: result.HasMetRot}}
	if r.acceptLosses && result.HasCounted {
		o.Losses.Files, o.Losses.IsAccepted = 0, true
	}
	if c := result.Copy; c.Number != 0 {
		o.CopyTime, o.Bytes, o.MissingChunks = c.Time.UnixNano(), c.Bytes, c.MissingChunks
		o.Copies, o.Age = uint32(max(result.Copies, 1)), int64(time.Since(c.Time))
		o.IsOnMastersDisk = j.wasOnMastersDisk
	}
	if f, ok := errors.AsType[*cli.Failure](failure); ok {
		o.Error = cli.OneLine(&cli.Failure{What: f.Why, Remedy: f.Remedy})
	}
	q := &wire.RecordOffsiteRequest{Outcome: o, Keep: result.Keep.String()}
	if err := j.recordLosses(ctx, q); err != nil && failure == nil {
		cli.PrintWarning(r.cmd, "the status does not show the outcome of this run: %s", cli.Reason(err))
	}
}

func (r *runner) printResult(j *job, x offsite.Result) error {
	if r.asJSON {
		return cli.PrintJSON(r.cmd.OutOrStdout(), runJSON{Address: j.Address, Copy: describeCopy(x.Copy),
			SentObjects: x.SentObjects, SentBytes: x.SentBytes, DamagedObjects: x.DamagedObjects, Copies: x.Copies,
			DamagedCopies: x.DamagedCopies, StayingCopies: x.StayingCopies,
			ExpiredCopies: x.ExpiredCopies, FreedObjects: x.FreedObjects, FreedBytes: x.FreedBytes})
	}
	if r.claim.TakeOver {
		cli.PrintWarning(r.cmd, "a run gives this cluster no schedule; %s does", cli.QuoteCommand("lcfs offsite add", j.Address))
	}
	if x.HasJoinedRules {
		cli.PrintWarning(r.cmd, "the rule in the file lcfs-offsite has changed, so the run keeps what either rule keeps: %s; "+
			"--keep sets another", x.Keep)
	}
	if x.HasGoneBack {
		cli.PrintWarning(r.cmd, "the destination had gone back to an earlier state, and has lost the later copies")
	}
	if x.DamagedObjects > 0 {
		cli.PrintWarning(r.cmd, "the destination had lost or changed %s; %s shows which copies are whole",
			units.Count(x.DamagedObjects, "object"), cli.QuoteCommand("lcfs offsite check --all", j.Address))
	}
	if x.DamagedCopies > 0 {
		cli.PrintWarning(r.cmd, "the destination has %s; %s shows them", units.Count(x.DamagedCopies, "damaged or lost copy"),
			cli.QuoteCommand("lcfs offsite list", j.Address))
	}
	text := fmt.Sprintf("Copy %d is in %s: it has %s, and this run sent %s.", x.Copy.Number, j.Address,
		cli.Size(x.Copy.Bytes), cli.Size(x.SentBytes))
	if x.ExpiredCopies > 0 {
		text += fmt.Sprintf(" The expiry of %s freed %s.", units.Count(x.ExpiredCopies, "copy"), cli.Size(x.FreedBytes))
	}
	if x.StayingCopies > 0 {
		text += fmt.Sprintf(" The rule spares %s that this cluster does not know; see 'lcfs offsite list'.",
			units.Count(x.StayingCopies, "copy"))
	}
	cli.PrintSuccess(r.cmd, "%s", text)
	return nil
}
