package filecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/undoplan"
	"lcfs/internal/units"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
)

// asideJudge has the calls of daemon.Client that a clean-up needs.
type asideJudge interface {
	PlanUndo(context.Context, daemon.Request, undoplan.Request) (*undoplan.Plan, error)
	JudgeAside(context.Context, daemon.Request, undoplan.AsideRequest) (*undoplan.AsidePage, error)
	FindOpen(context.Context, daemon.Request, []uint64) (map[uint64]string, error)
}

// cleanUp holds the options and the state of one run of 'lcfs clean-up'.
type cleanUp struct {
	cmd                    *cobra.Command
	request                undoplan.AsideRequest
	since                  string
	acceptsLosses, discard bool
	dry, asJSON            bool

	process asideJudge
	place   daemon.Request
	planned map[undoplan.Path]bool // the paths whose plans of undo are fetched
	files   []undoplan.AsideFile
	loss    string   // see undoplan.AsidePage
	missing []string // the paths that may be mistyped
	failed  []failedStep
	done    bool
}

func cleanUpCommand() *cobra.Command {
	c := &cleanUp{planned: map[undoplan.Path]bool{}}
	c.cmd = &cobra.Command{
		Use: "clean-up [PATH…]", Short: "Remove the files that undo or restore-files has set aside",
		Long: `Removes the files and directories at and below PATH whose names end in ".until-" and a time, and those that
were set aside from PATH itself. The default is the working directory, or else the only mount. 'lcfs undo' and
'lcfs restore-files' print this command with the right options.

A file goes if it keeps another name, if a snapshot from before it was set aside has it, or if it is damage: the work of
the machine that --by names, since the time of --since. The command spares and lists each file that is open on any
machine, that has arrived or changed since it was set aside, or that may be the only copy of other work.

If that machine may have destroyed good work that no snapshot has, anywhere in the volume, any of its files may hold the
remains. They then all stay, until you add --accept-losses. The command also reads the versions that the machine has
replaced, to be sure that they are intact. To keep a spared file, give it a name without ".until-". --discard removes
the rest for good, except for open files.

The command first shows its plan, and asks. If it is interrupted, run it again. The exit status is 1 if it spares a
file.`,
		Example: `  lcfs clean-up --dry-run /mnt/team
  lcfs clean-up --by laptop --since 14:00 /mnt/team
  lcfs clean-up --discard report.txt.until-2026-12-20_16.30.05`,
		Args: cli.ArgsBetween(0, 1<<20, "any number of PATHs"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.fetchVerdicts(cmd.Context(), args); err != nil {
				return err
			}
			err := c.confirmAndRemove(cmd.Context())
			if c.asJSON {
				err = cmp.Or(err, cli.PrintJSON(cmd.OutOrStdout(), c.newReport()))
			}
			return err
		},
	}
	f := c.cmd.Flags()
	f.StringVar(&c.request.Machine, "by", "", "the machine whose work is damage")
	f.StringVar(&c.since, "since", "", "with --by: snapshot, time, or how long ago")
	f.StringVar(&c.request.Until, "until", "", "with --by: only in the files of one run, whose names end in this time")
	f.BoolVar(&c.acceptsLosses, "accept-losses", false, "with --by: remove its work although that may hold remains of lost versions")
	f.BoolVar(&c.discard, "discard", false, "also remove files that may be the only copy of good work")
	f.BoolVarP(&c.dry, "dry-run", "n", false, "only show the plan")
	f.BoolP("yes", "y", false, "do not ask")
	f.BoolVar(&c.asJSON, "json", false, "print the changes as JSON, and the plan on stderr")
	return c.cmd
}

func (c *cleanUp) fail(status int, why, remedy string) error {
	return &cli.Failure{What: "clean up", Why: why, Remedy: remedy, Status: status}
}

func (c *cleanUp) checkOptions() error {
	r := &c.request
	r.Machine, c.since = strings.TrimSpace(r.Machine), strings.TrimSpace(c.since)
	switch _, err := time.Parse(undoplan.AsideLayout, r.Until); {
	case r.Machine == "" && (c.cmd.Flag("by").Changed || c.since+r.Until != "" || c.acceptsLosses):
		return cli.UsageError(c.cmd, "--by is missing: it names the machine whose work is damage")
	case r.Machine != "" && c.since == "":
		return cli.UsageError(c.cmd, "--since is missing: it names a snapshot or a time before the damage")
	case err != nil && c.cmd.Flag("until").Changed:
		return cli.UsageError(c.cmd, "--until %q is not a time as in the names, such as 2026-12-20_16.30.05", r.Until)
	}
	return nil
}

// fetchVerdicts asks the mount's process for the verdicts, page by page.
func (c *cleanUp) fetchVerdicts(ctx context.Context, args []string) error {
	if err := c.checkOptions(); err != nil {
		return err
	}
	if len(args) == 0 {
		top, err := choosePath(args, "clean up", "name a file or directory in a mount")
		if args = []string{top}; err != nil {
			return err
		}
	}
	r := &c.request
	r.Now = time.Now()
	since := when.Since(c.since, r.Now)
	var found atomic.Int64
	defer cli.ShowProgress(ctx, c.cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("making the plan, %s, %s", units.Count(found.Load(), "file"), units.RoughDuration(time.Since(r.Now)))
	})()
	var items []undoplan.Item
	for i, top := range args {
		p, q, err := target.FindFile(ctx, top)
		if err != nil {
			return err
		} else if i == 0 {
			c.process, c.place, p.OnSlow = p, q, nil
			target.CheckWhen(c.cmd, p, q, since)
		} else if q.Mount != c.place.Mount {
			return cli.UsageError(c.cmd, "%s lies in another mount than %s", top, args[0])
		}
		r.Path = undoplan.Path(q.Path)
		planned, isKnown, err := c.fetchUndoItems(ctx, since)
		for more := true; more && err == nil; more = r.After != nil {
			var isMissing bool
			if isMissing, err = c.fetchPage(ctx); isMissing && !isKnown {
				c.missing = append(c.missing, top)
			}
			found.Store(int64(len(c.files)))
		}
		if items = append(items, planned...); err != nil {
			return cli.Fail("clean up "+top, err, "")
		}
	}
	slices.SortFunc(c.files, func(a, b undoplan.AsideFile) int { return cmp.Compare(a.Path, b.Path) })
	c.files = slices.CompactFunc(c.files, func(a, b undoplan.AsideFile) bool { return a.Path == b.Path })
	c.completeVerdicts(items)
	return nil
}

// fetchPage adds one page of verdicts, and prepares the request for the next one.
func (c *cleanUp) fetchPage(ctx context.Context) (isMissing bool, _ error) {
	r := &c.request
	if c.acceptsLosses || c.discard || c.loss != "" {
		r.SkipsSearch = true
	}
	page, err := c.process.JudgeAside(ctx, c.place, *r)
	if err != nil {
		return false, err
	}
	isDamage := func(f undoplan.AsideFile) bool { return f.Verdict == undoplan.IsDamage }
	r.After, r.SkipsSearch = page.Next, r.SkipsSearch || slices.ContainsFunc(page.Files, isDamage)
	c.files, c.loss = append(c.files, page.Files...), cmp.Or(c.loss, page.Loss)
	return page.IsMissing, nil
}

// fetchUndoItems returns the plan of undo for the request's path, and completes the request.
// isKnown means that the path exists, or has existed since the snapshot.
func (c *cleanUp) fetchUndoItems(ctx context.Context, since when.When) (_ []undoplan.Item, isKnown bool, _ error) {
	r := &c.request
	if r.Machine == "" {
		return nil, false, nil
	}
	q := undoplan.Request{Machine: r.Machine, Since: since.Text, SinceTime: since.Time, Path: findAsideRoot(r.Path),
		Now: r.Now}
	plan, err := c.fetchNewPlan(ctx, q)
	isKnown = err == nil && q.Path == r.Path
	// A private file or directory leaves no edit under its old name.
	for lcfs.KindOf(err) == lcfs.NotFound && path.Clean(string(q.Path)) != "." {
		q.Path = undoplan.Path(path.Dir(string(q.Path)))
		plan, err = c.fetchNewPlan(ctx, q)
	}
	if err != nil || plan == nil {
		return nil, isKnown, err
	}
	r.Snapshot, r.Begin = plan.Snapshot, findBegin(since, plan, r.Now)
	if !c.acceptsLosses && hasLosses(plan) {
		c.loss = "'lcfs undo --dry-run' lists versions as lost, or changes as unknown"
	}
	return plan.Items, isKnown, nil
}

// fetchNewPlan returns nil if an earlier PATH has needed the same plan, as all set-aside names of
// one directory do.
func (c *cleanUp) fetchNewPlan(ctx context.Context, q undoplan.Request) (*undoplan.Plan, error) {
	if c.planned[q.Path] {
		return nil, nil
	}
	plan, err := c.process.PlanUndo(ctx, c.place, q)
	c.planned[q.Path] = err == nil
	return plan, err
}

// findBegin returns the time before which no work is damage. That also matters for the name of a
// snapshot, as a sleeping machine sends its work late. A wrong clock's date tells nothing.
func findBegin(since when.When, plan *undoplan.Plan, now time.Time) time.Time {
	switch {
	case since.Text != plan.Snapshot:
		return since.Time
	case plan.Taken.Before(now):
		return plan.Taken
	}
	return time.Time{}
}

// findAsideRoot cuts a path before its first name that is set aside: undo has no plan below that.
func findAsideRoot(p undoplan.Path) undoplan.Path {
	names := strings.Split(string(p), "/")
	for i, name := range names {
		if _, stamp := undoplan.CutStamp(name); stamp != "" {
			return undoplan.Path(path.Join(names[:i]...))
		}
	}
	return p
}

// completeVerdicts applies the rules that need all pages, or the plan of undo.
func (c *cleanUp) completeVerdicts(planned []undoplan.Item) {
	unknown, vacated, parked := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, i := range planned {
		switch i.Outcome {
		case undoplan.Unknown:
			unknown[path.Clean(string(i.Path))] = true
		case undoplan.IsSetAside:
			vacated[string(i.Path)] = true
		}
	}
	for _, i := range planned { // after restore-files, a copy has the old name
		if i.Outcome == undoplan.MovesBack && !vacated[string(i.Path)] {
			parked[string(i.From)] = true
		}
	}
	names := map[uint64]uint32{}
	for _, f := range c.files {
		if f.Links > 1 {
			names[f.Ino]++
		}
	}
	for i := range c.files {
		f := &c.files[i]
		if f.Verdict == undoplan.IsDamage && c.loss != "" {
			f.Verdict = undoplan.MayHoldRemains
		}
		switch {
		case f.Verdict == undoplan.IsOpen || f.Ino == 0:
		case c.discard && isDirectory(f):
			f.Verdict = undoplan.IsDirectory
		case c.discard:
			if f.Verdict.Spares() {
				f.Verdict = undoplan.IsDiscarded
			}
		case liesInAny(f.Path, parked):
			f.Verdict, f.Machine = undoplan.IsUnfinished, ""
		case f.Verdict == undoplan.IsDamage && liesInAny(f.Path, unknown):
			f.Verdict, f.Machine = undoplan.IsUnknown, ""
		case f.Links > max(1, names[f.Ino]) && (f.Verdict == undoplan.IsOnlyCopy ||
			f.Verdict == undoplan.MayHoldRemains || f.Verdict == undoplan.IsOfOtherRun):
			f.Verdict = undoplan.HasLink
		}
	}
	c.dropHoldingDirs()
}

func isDirectory(f *undoplan.AsideFile) bool { return f.Mode&unix.S_IFMT == unix.S_IFDIR }

// liesInAny reports whether the set has a path, or a directory above it.
func liesInAny(p undoplan.Path, set map[string]bool) bool {
	at := string(p)
	for len(set) > 0 && !set[at] && at != "." {
		at = path.Dir(at)
	}
	return set[at]
}

// dropHoldingDirs takes the directories around spared files out of the plan.
func (c *cleanUp) dropHoldingDirs() {
	holding := map[string]bool{}
	for _, f := range c.files {
		for dir := path.Dir(string(f.Path)); f.Verdict.Spares() && !holding[dir]; dir = path.Dir(dir) {
			holding[dir] = true
		}
	}
	c.files = slices.DeleteFunc(c.files, func(f undoplan.AsideFile) bool {
		return isDirectory(&f) && holding[string(f.Path)]
	})
}

// confirmAndRemove shows the plan, asks, and carries the plan out.
func (c *cleanUp) confirmAndRemove(ctx context.Context) error {
	out := c.cmd.OutOrStdout()
	if c.asJSON {
		out = c.cmd.ErrOrStderr()
	}
	if err := c.printPlan(out); err != nil {
		return err
	}
	planned, _ := c.countFiles()
	if c.dry {
		fmt.Fprintln(out, "nothing was changed (--dry-run)")
	} else if planned > 0 {
		if err := c.askToProceed(out); err != nil {
			return err
		}
		if err := c.removeFiles(ctx, out, uint64(planned)); err != nil {
			return err
		}
		fmt.Fprintln(out, "done")
	}
	c.done = !c.dry
	if len(c.missing) > 0 {
		return c.fail(cli.ExitFailure, strings.Join(c.missing, ", ")+": "+undoplan.NoSuchPath,
			"check the spelling, unless an earlier clean-up has removed it")
	}
	if _, spared := c.countFiles(); spared > 0 {
		return c.fail(cli.ExitFailure, units.Count(spared, "file")+" must stay, see above",
			"give the ones that you need other names; 'lcfs clean-up --help' says how to remove the rest")
	}
	return nil
}

func (c *cleanUp) askToProceed(out io.Writer) error {
	if isReadOnly(c.place.Mount) {
		return c.fail(cli.ExitFailure, "the mount is read-only", "use a mount that may write")
	}
	return cli.ConfirmPlan(c.cmd, out, "clean up", "Remove these files?")
}

func isReadOnly(mount string) bool {
	var st unix.Statfs_t
	return unix.Statfs(mount, &st) == nil && st.Flags&unix.ST_RDONLY != 0
}
