package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// undoRun holds the options and the state of one run of 'lcfs undo'.
type undoRun struct {
	cmd         *cobra.Command
	request     undoplan.Request
	dry, asJSON bool
	process     *daemon.Client
	place       daemon.Request
	mount       string
	plan        *undoplan.Plan
	report      undoReport
	hasSetAside atomic.Bool
}

func undoCommand() *cobra.Command {
	u := &undoRun{}
	u.cmd = &cobra.Command{
		Use: "undo --by MACHINE --since WHEN [PATH]", Short: "Undo one machine's changes, and keep those of the others",
		Long: `Brings back the files that one machine has changed, renamed or deleted, and sets aside those that it has
created. A file that another machine has changed later stays as it is. PATH is a file or directory, which need not exist
any more; the default is the working directory, or else the only mount. 'lcfs log' shows the names of machines.
The time follows the changes below PATH, and the names in the directories above it. If a changed file was ever moved or
hard-linked into another directory, the masters search for its names, at worst in the whole volume.

WHEN is a time (14:00, yesterday, 2026-12-20), an age (30m, 2h, 3d), the name of a snapshot, or "latest". A name that
reads as a time needs the form .snapshots/NAME. The command undoes all changes of the machine since the last snapshot up
to WHEN, also good ones.

It first shows its plan, and asks. It deletes nothing: a file that is replaced or set aside gets ".until-" and the time
added to its name. If it is interrupted, run it again. The exit status is 1 if a change stays, or if no snapshot has a
version that the machine has destroyed; the plan names each of these. It is also 1 if the machine is still changing the
files, or its mount does not answer. After the run, the command compares the result with the snapshots, and reads the
files that it has brought back; it fails if one cannot be read.`,
		Example: `  lcfs undo --by laptop --since 14:00 --dry-run /mnt/team
  lcfs undo --by build-3 --since before-the-upgrade --yes`,
		Args: cli.ArgsBetween(0, 1, "at most one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := u.fetchPlan(cmd.Context(), args); err != nil {
				return err
			}
			err := u.confirmAndUndo(cmd.Context())
			if u.asJSON {
				err = cmp.Or(err, cli.PrintJSON(cmd.OutOrStdout(), u.report))
			}
			return err
		},
	}
	f := u.cmd.Flags()
	f.StringVar(&u.request.Machine, "by", "", "the person or machine whose changes to undo")
	f.StringVar(&u.request.Since, "since", "", "snapshot, time, or how long ago")
	f.BoolVarP(&u.dry, "dry-run", "n", false, "only show the plan")
	f.BoolP("yes", "y", false, "do not ask")
	f.BoolVar(&u.asJSON, "json", false, "print the changes as JSON, and the plan on stderr")
	return u.cmd
}

func (u *undoRun) describeAction() string { return "undo the changes of " + u.request.Machine }

func (u *undoRun) fail(status int, why, remedy string) error {
	return &cli.Failure{What: u.describeAction(), Why: why, Remedy: remedy, Status: status}
}

// fetchPlan checks the options, and asks the mount's process for the plan.
func (u *undoRun) fetchPlan(ctx context.Context, args []string) error {
	r := &u.request
	if r.Machine = strings.TrimSpace(r.Machine); r.Machine == "" {
		return cli.UsageError(u.cmd, "--by is missing: 'lcfs log' names the machines; 'lcfs restore-files' undoes the changes of all")
	}
	if strings.TrimSpace(r.Since) == "" {
		return cli.UsageError(u.cmd, "--since is missing: it names a snapshot or a time before the damage, as in --since 14:00 or --since 2h")
	}
	r.Now = time.Now()
	since := when.Since(r.Since, r.Now)
	r.Since, r.SinceTime = since.Text, since.Time
	path, err := choosePath(args, u.describeAction(), "name a file or directory in a mount")
	if err != nil {
		return err
	}
	resolved, links, err := resolveParents(path)
	if err == nil && len(links) > 0 {
		path = resolved
	}
	p, q, err := target.FindFile(ctx, path)
	if err != nil {
		return err
	}
	target.CheckWhen(u.cmd, p, q, since)
	u.process, u.place = p, q
	u.mount, r.Path, p.OnSlow = q.Mount, undoplan.Path(q.Path), nil
	defer cli.ShowProgress(ctx, u.cmd.ErrOrStderr(), func() string {
		return "making the plan, " + units.RoughDuration(time.Since(r.Now))
	})()
	if u.plan, err = p.PlanUndo(ctx, q, *r); err != nil {
		return cli.Fail(u.describeAction()+" in "+path, err, "")
	}
	if r.SinceTime.After(r.Now) && r.Since != u.plan.Snapshot {
		return cli.UsageError(u.cmd, "--since %q lies in the future", r.Since)
	}
	past := filepath.Join(u.mount, u.plan.SnapshotsDir, u.plan.Snapshot)
	if err := refuseChangedLinks(links, u.mount, past); err != nil {
		return cli.Fail(u.describeAction(), err, "")
	}
	if is, err := os.Lstat(path); err == nil && is.Mode()&os.ModeSymlink != 0 {
		u.cmd.PrintErrln("lcfs: warning: " + cli.Escape(path) + " is a link, and the files that it leads to stay as they are")
	}
	u.report = newUndoReport(u.plan, u.mount, r.Machine, u.dry)
	return nil
}

const (
	isActive    = "the machine is still changing files, or its mount does not answer"
	stopMachine = "stop it, or shut it out with 'lcfs key remove'"
)

// confirmAndUndo shows the plan, asks, and carries the plan out.
func (u *undoRun) confirmAndUndo(ctx context.Context) error {
	defer holdRecent(ctx, filepath.Join(u.mount, u.plan.SnapshotsDir))()
	out := u.cmd.OutOrStdout()
	if u.asJSON {
		out = u.cmd.ErrOrStderr()
	}
	if err := u.report.printPlan(out, u.dry && !u.asJSON); err != nil {
		return err
	}
	if u.plan.Active {
		u.cmd.PrintErrln("lcfs: warning: " + isActive + "; " + stopMachine)
	}
	target.WarnOfLostRule(ctx, u.cmd.ErrOrStderr(), u.mount)
	if u.dry {
		fmt.Fprintln(out, "nothing was changed (--dry-run)")
		return u.explainRemains()
	}
	if len(u.plan.Stages) > 0 {
		if err := u.askToProceed(out); err != nil {
			return err
		}
		if u.request.Since != u.plan.Snapshot || u.plan.IsBrief || u.findOldPath() != "" {
			fmt.Fprintln(out, "If this is interrupted, "+u.describeResume())
		}
		if err := u.runPlan(ctx); err != nil {
			if u.hasSetAside.Load() { // the next run marks its files with another time
				fmt.Fprintln(out, "Once a later run is done and checked, remove the files that this run has set aside:\n  "+
					u.describeRemoval())
			}
			return err
		}
		if err := u.checkResult(ctx, out); err != nil {
			return err
		}
	}
	var unread error
	u.report.Failed, unread = readRestored(ctx, u.cmd, u.describeAction(),
		func(b *treecopy.ReadBack) { b.AddUndone(ctx, u.mount, u.plan) })
	if unread == nil && len(u.plan.Stages) > 0 {
		fmt.Fprintln(out, "done")
	}
	u.report.Done = unread == nil
	if u.report.Counts[undoplan.Replaced]+u.report.Counts[undoplan.IsSetAside] > 0 {
		if hasLosses(u.plan) {
			fmt.Fprintln(out, "The machine's files may hold all that is left of the lost versions; look there before you clean up.")
		}
		fmt.Fprintln(out, "Restart programs that had the files open, and check the result; 'lcfs verify' reads it all. "+
			"Then remove the files that were set aside:\n  "+u.describeRemoval())
	}
	return cmp.Or(unread, u.explainRemains())
}

func (u *undoRun) askToProceed(out io.Writer) error {
	var is unix.Stat_t
	snapshots := filepath.Join(u.mount, u.plan.SnapshotsDir)
	switch {
	case isReadOnly(u.mount):
		return u.fail(cli.ExitFailure, "the mount is read-only", "use a mount that may write")
	case u.plan.SnapshotsDir == "":
		return u.fail(cli.ExitFailure, "directories show no snapshots", "run 'lcfs snapshot schedule dir=.snapshots' on a master")
	case unix.Lstat(snapshots, &is) == nil && treecopy.IsPresent(&is):
		return u.fail(cli.ExitFailure, "the ordinary file or directory "+snapshots+" hides the snapshots", "rename it")
	}
	return cli.ConfirmPlan(u.cmd, out, u.describeAction(), "Undo these changes?")
}

// describeResume names the base or the time, because "latest" or "2h" may soon mean another one.
func (u *undoRun) describeResume() string {
	text := "run the command again with --since " + u.quoteSince()
	if u.plan.IsBrief {
		text += " (soon: once that snapshot has expired, the plan also takes back earlier work)"
	}
	if old := u.findOldPath(); old != "" { // on the machine itself, the move back leaves no trace of the path
		text += "; if the path is gone, give " + cli.QuoteForShell(filepath.Join(u.mount, string(old)))
	}
	return text
}

// findOldPath returns the name to which the path moves back, or "".
func (u *undoRun) findOldPath() undoplan.Path {
	for _, i := range u.plan.Items {
		if i.Outcome == undoplan.MovesBack && i.From == u.request.Path {
			return i.Path
		}
	}
	return ""
}

func (u *undoRun) quoteSince() string {
	return quoteSince(when.When{Text: u.request.Since, Time: u.request.SinceTime},
		when.Snapshot{Name: u.plan.Snapshot, Taken: u.plan.Taken, Recent: u.plan.IsBrief})
}

// hasLosses reports whether a plan lists content that is lost, or may be.
func hasLosses(plan *undoplan.Plan) bool {
	return plan.Forgotten > 0 || slices.ContainsFunc(plan.Items, func(i undoplan.Item) bool {
		return i.Outcome == undoplan.Unknown || i.Outcome == undoplan.Lost && i.Reason == "" // not just a mode
	})
}

// asideSuffix ends the names of the files that this run sets aside.
func (u *undoRun) asideSuffix() string {
	return undoplan.AsideMark + u.request.Now.Format(undoplan.AsideLayout)
}

// setsAside reports whether a step replaces a file, or moves one out of the way.
func (u *undoRun) setsAside(s undoplan.Step) bool {
	return s.Aside != "" && s.To.Ino != 0 || strings.HasSuffix(string(s.To.Path), u.asideSuffix())
}

// describeRemoval returns the command that removes the files which this run sets aside.
func (u *undoRun) describeRemoval() string {
	top := filepath.Join(u.mount, string(u.request.Path))
	var paths []string
	for _, c := range u.report.Changes {
		if _, isBelow := daemon.Below(top, c.Path); c.Aside != "" && c.Path != top && !isBelow {
			paths = append(paths, c.Aside)
		} else if c.Aside != "" && !slices.Contains(paths, top) {
			paths = append(paths, top)
		}
	}
	if paths == nil {
		paths = []string{top}
	}
	return describeCleanUp(u.request.Machine, u.quoteSince(), u.request.Now, paths)
}

// runPlan runs the steps, and makes them durable.
func (u *undoRun) runPlan(ctx context.Context) error {
	top, err := treecopy.Open(u.mount)
	if err != nil {
		return cli.Fail(u.describeAction(), err, "")
	}
	defer top.Close()
	var ended atomic.Uint64
	var mu sync.Mutex
	var failures []error
	undoer := &treecopy.Undoer{Copier: treecopy.NewCopier(nil), Top: top, Snapshots: u.plan.SnapshotsDir}
	if undoer.Fault, err = process.ReadFaults(); err != nil {
		return err
	}
	undoer.Ended = func(s undoplan.Step, err error) {
		if err == nil && u.setsAside(s) {
			u.hasSetAside.Store(true)
		}
		if ended.Add(1); err != nil {
			mu.Lock()
			defer mu.Unlock()
			failures = append(failures, err)
			path := filepath.Join(u.mount, string(s.To.Path))
			u.report.Failed = append(u.report.Failed, failedStep{path, err.Error()})
			if len(u.report.Failed) <= filesShown {
				u.cmd.PrintErrln("lcfs: " + cli.OneLine(err))
			}
		}
	}
	all, began := uint64(0), time.Now()
	for _, steps := range u.plan.Stages {
		all += uint64(len(steps))
	}
	defer cli.ShowProgress(ctx, u.cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("%d of %d steps%s", ended.Load(), all,
			cli.DescribeTimeLeft(time.Since(began), ended.Load(), all))
	})()
	unix.Umask(0)
	switch err := undoer.RunStages(ctx, u.plan.Stages); {
	case ctx.Err() != nil:
		return u.fail(cli.ExitFailure, "interrupted", u.describeResume())
	case len(u.report.Failed) > 0:
		return u.fail(cli.ExitFailure, fmt.Sprintf("%d of %s failed", len(u.report.Failed), units.Count(all, "step")),
			u.findRemedy(errors.Join(failures...))+u.describeResume())
	case err != nil:
		return cli.Fail(u.describeAction(), err, u.describeResume())
	}
	return nil
}

// checkResult makes a further plan, which compares the result with the snapshots. It lists the
// files that the first plan has not foreseen.
func (u *undoRun) checkResult(ctx context.Context, out io.Writer) error {
	r := u.request
	r.Since, r.SinceTime, r.Began, r.Now = u.plan.Snapshot, time.Time{}, r.Now, time.Now()
	stop := cli.ShowProgress(ctx, u.cmd.ErrOrStderr(), func() string {
		return "checking the result, " + units.RoughDuration(time.Since(r.Now))
	})
	next, err := u.process.PlanUndo(ctx, u.place, r)
	stop()
	switch {
	case lcfs.KindOf(err) == lcfs.NotFound && u.isPathGone():
		return nil
	case err == nil && !next.Taken.Equal(u.plan.Taken):
		return u.fail(cli.ExitFailure, "snapshot "+u.plan.Snapshot+" has been replaced, so the result is not checked",
			"run the command again with another snapshot from before the damage")
	case err != nil:
		return u.fail(cli.ExitFailure, "the steps are done, but the result is not checked: "+cli.Reason(err),
			u.describeResume())
	}
	u.report.Active = u.report.Active || next.Active
	surprises := undoplan.ListSurprises(u.plan, next)
	for _, c := range u.report.addItems(u.mount, surprises) {
		fmt.Fprintf(out, "  %-11s %s\n", labelOf(c.Action), cli.Escape(c.describe(u.report.Snapshot)))
	}
	return nil
}

// isPathGone reports whether the run takes the name away that the user has given.
func (u *undoRun) isPathGone() bool {
	return u.findOldPath() != "" || slices.ContainsFunc(u.plan.Items, func(i undoplan.Item) bool {
		return i.Outcome == undoplan.IsSetAside && i.Path == u.request.Path
	})
}

// findRemedy returns the first half of a remedy that ends with another run.
func (u *undoRun) findRemedy(err error) string {
	switch {
	case errors.Is(err, unix.EDQUOT) && (hasLosses(u.plan) || !u.hasSetAside.Load()):
		return "raise the quota, and "
	case errors.Is(err, unix.EDQUOT):
		return "raise the quota, or remove the files that were set aside (" + u.describeRemoval() + "), and "
	case errors.Is(err, unix.ENOSPC):
		return "make room as 'lcfs status' says, and "
	case errors.Is(err, os.ErrPermission) && !cli.IsRoot():
		return "mount the volume as root, and "
	}
	return ""
}

// explainRemains returns an error if the plan does not undo everything.
func (u *undoRun) explainRemains() error {
	if u.report.Active {
		return u.fail(cli.ExitFailure, isActive, stopMachine+", and "+u.describeResume())
	}
	n := u.report.Counts
	if n[undoplan.Stays]+n[undoplan.Lost]+n[undoplan.Unknown] == 0 && u.plan.Forgotten == 0 {
		return nil
	}
	return u.fail(cli.ExitFailure, "some changes cannot be undone, see above",
		"'lcfs log FILE' shows a file's versions, and 'lcfs restore-files' brings one back")
}
