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
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// asideJudge has the calls of daemon.Client that a clean-up needs.
type asideJudge interface {
	JudgeAside(context.Context, daemon.Request, undoplan.AsideRequest) (*undoplan.AsidePage, error)
	PlanUndo(context.Context, daemon.Request, undoplan.Request) (*undoplan.Plan, error)
	TakeCleanUpSnapshot(context.Context, daemon.Request) (fs.SnapshotInfo, error)
	FindSaved(context.Context, daemon.Request, undoplan.SavedRequest) (map[uint64]undoplan.Version, error)
	FindOpen(context.Context, daemon.Request, []uint64) (map[uint64]string, error)
}

// cleanUp holds the options and the state of one run of 'lcfs clean-up'.
type cleanUp struct {
	cmd                  *cobra.Command
	request              undoplan.AsideRequest
	since                string
	discard, dry, asJSON bool

	process  asideJudge
	place    daemon.Request
	volume   string // the name of a further volume
	files    []undoplan.AsideFile
	missing  []string        // the paths that may be mistyped
	snapshot fs.SnapshotInfo // keeps the removed files; zero if none is taken
	unsaved  int             // files that --discard removes although that snapshot lacks them
	failed   []failedStep
	done     bool
}

func cleanUpCommand() *cobra.Command {
	c := &cleanUp{request: undoplan.AsideRequest{SkipsSearch: true}}
	c.cmd = &cobra.Command{
		Use: "clean-up [PATH…]", Short: "Remove the files that undo or restore-files has set aside",
		Long: `Removes the files and directories at and below PATH whose names end in ".until-" and a time, and those that
were set aside from PATH itself. The default is the working directory, or else the only mount. 'lcfs undo' and
'lcfs restore-files' print this command with the right options.

The command first shows its plan, and asks. It then takes the snapshot clean-up-TIME, and removes only files that this
snapshot has as they are. For seven days, 'lcfs restore-files' brings a removed file back. Their space is free once the
snapshot has expired, or is deleted.

A file goes if it keeps another name, if a snapshot from before it was set aside has it, or if it is damage: the work of
the machine that --by names, since the time of --since. A recent snapshot does not count. The command spares and lists
each file that is open on any machine, that has arrived or changed since it was set aside, or that may be the only copy
of other work. To keep a spared file, give it a name without ".until-". --discard removes all but the open files, even
if no snapshot can keep them.

If the command is interrupted, run it again. The exit status is 1 if it spares a file.`,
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
	f.StringVar(&c.request.Machine, "by", "", "the person or machine whose work is damage")
	f.StringVar(&c.since, "since", "", "with --by: snapshot, time, or how long ago")
	f.StringVar(&c.request.Until, "until", "", "with --by: only in the files of one run, whose names end in this time")
	f.Bool("accept-losses", false, "has no effect; the pages of 0.6 show it")
	_ = f.MarkHidden("accept-losses") // the flag exists
	f.BoolVar(&c.discard, "discard", false, "also remove only copies, and files that no snapshot can keep")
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
	case r.Machine == "" && (c.cmd.Flag("by").Changed || c.since+r.Until != ""):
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
		if err != nil {
			return err
		}
		args = []string{top}
	}
	r := &c.request
	r.Now = time.Now()
	var found atomic.Int64
	defer cli.ShowProgress(ctx, c.cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("making the plan, %s, %s", units.Count(found.Load(), "file"), units.RoughDuration(time.Since(r.Now)))
	})()
	for i, top := range args {
		p, q, err := target.FindFile(ctx, top)
		if err != nil {
			return err
		} else if i == 0 {
			c.process, c.place, c.volume, p.OnSlow = p, q, membership.VolumeNameIn(p.IdentityDir), nil
			err = c.readSince(ctx, p)
		} else if q.Mount != c.place.Mount {
			return cli.UsageError(c.cmd, "%s lies in another mount than %s", top, args[0])
		}
		r.Path = undoplan.Path(q.Path)
		for more := true; more && err == nil; more = r.After != nil {
			err = c.fetchPage(ctx, top)
			found.Store(int64(len(c.files)))
		}
		if err != nil {
			return cli.Fail("clean up "+top, err, "")
		}
	}
	slices.SortFunc(c.files, func(a, b undoplan.AsideFile) int { return cmp.Compare(a.Path, b.Path) })
	c.files = slices.CompactFunc(c.files, func(a, b undoplan.AsideFile) bool { return a.Path == b.Path })
	c.completeVerdicts()
	return nil
}

// readSince puts the meaning of --since into the request.
func (c *cleanUp) readSince(ctx context.Context, p *daemon.Client) error {
	r := &c.request
	if r.Machine == "" {
		return nil
	}
	all, err := p.ListSnapshots(ctx, c.place)
	if err != nil {
		return err
	}
	since := when.Since(c.since, r.Now)
	target.WarnOfName(c.cmd, since, all)
	r.Snapshot, r.Begin, err = findBegin(since, all, r.Now)
	return err
}

// findBegin returns the snapshot that since means, and the time before which no work is damage.
// That time also matters for the name of a snapshot, as a sleeping machine sends its work late. A
// wrong clock's date tells nothing. A time needs no snapshot: a young volume may have had only
// recent ones.
func findBegin(since when.When, all []when.Snapshot, now time.Time) (snapshot string, _ time.Time, _ error) {
	i, err := since.Choose(all)
	switch {
	case err != nil && !since.Time.IsZero() && since.Time.Before(now):
		return "", since.Time, nil
	case err != nil:
		return "", time.Time{}, err
	case since.FindNamed(all) < 0:
		return all[i].Name, since.Time, nil
	case all[i].Taken.Before(now):
		return all[i].Name, all[i].Taken, nil
	}
	return all[i].Name, time.Time{}, nil
}

// fetchPage adds one page of verdicts for the PATH top, and prepares the request for the next one.
func (c *cleanUp) fetchPage(ctx context.Context, top string) error {
	r := &c.request
	page, err := c.process.JudgeAside(ctx, c.place, *r)
	if err != nil {
		return err
	}
	r.After, c.files = page.Next, append(c.files, page.Files...)
	if !page.IsMissing {
		return nil
	}
	// undo knows each path that has existed since the snapshot
	q := undoplan.Request{Machine: r.Machine, Since: c.since, SinceTime: r.Begin, Path: r.Path, Now: r.Now}
	if r.Snapshot != "" {
		q.Since, q.SinceTime = r.Snapshot, time.Time{}
	}
	if _, err = c.process.PlanUndo(ctx, c.place, q); lcfs.KindOf(err) == lcfs.NotFound {
		c.missing = append(c.missing, top)
		return nil
	}
	return err
}

// completeVerdicts applies the rules that need all pages, and --discard.
func (c *cleanUp) completeVerdicts() {
	names := map[uint64]uint32{}
	for _, f := range c.files {
		if f.Links > 1 {
			names[f.Ino]++
		}
	}
	for i := range c.files {
		switch f := &c.files[i]; {
		case !f.Verdict.Spares() || f.Verdict == undoplan.IsOpen || f.Ino == 0:
		case c.discard && isDirectory(f):
			f.Verdict = undoplan.IsDirectory
		case c.discard:
			f.Verdict = undoplan.IsDiscarded
		case f.Verdict == undoplan.IsOnlyCopy && f.Links > max(1, names[f.Ino]):
			f.Verdict = undoplan.HasLink
		}
	}
	c.dropHoldingDirs()
}

func isDirectory(f *undoplan.AsideFile) bool { return f.Mode&unix.S_IFMT == unix.S_IFDIR }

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
		if err := c.takeSnapshot(ctx, out); err != nil {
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
