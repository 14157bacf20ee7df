package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/units"
)

// filesShown is the number of files that are listed before the command asks for confirmation.
const filesShown = 30

// restoreFiles holds the options and the state of one run of 'lcfs restore-files'.
type restoreFiles struct {
	cmd                *cobra.Command
	from, dir          string
	dry, exact, asJSON bool
	out, warn          io.Writer
	now                time.Time
	histories          map[string]*history // by mount point
	paths              []restorePath
	restorer           *treecopy.Restorer
	lacking            map[string]bool // errors for the projects that the snapshot lacks
	told               map[string]bool // the other errors that were printed
	report             restoreReport
}

func restoreFilesCommand() *cobra.Command {
	r := &restoreFiles{histories: map[string]*history{}, lacking: map[string]bool{}, told: map[string]bool{}}
	cmd := &cobra.Command{
		Use: "restore-files PATH… [--from WHEN]", Short: "Bring back files and directories from a snapshot",
		Long: `Restores files and directories from the last snapshot that is not after WHEN. WHEN is a time (14:00,
yesterday, 2026-12-20, "2026-12-20 14:00"), an age (30m, 2h, 3d, 1w), the name of a snapshot, or "latest". A name that
reads as a time needs the form .snapshots/NAME. The command first shows its plan, and asks for confirmation.

A PATH that is missing needs no --from: it comes from the last snapshot that has it. If that snapshot may have fallen
into the removal of a directory, the command names the snapshots before it, and lets you choose.

Nothing is deleted or overwritten. If a file has other content now, the present file is kept beside the restored one,
with ".until-" and the time added to its name. A file with the same content gets its old mode, owner, access control
lists and extended attributes back. Files that are not in the snapshot are listed, and stay; --exact sets them aside,
too. A database needs that, as a newer journal would corrupt it. If PATH is a symbolic link, only the link is restored.
A deleted project comes back as a plain directory, without its quota and its rules.

In the end, the command compares the files with the snapshot. If one still differs or cannot be compared, it is listed,
and the exit status is 1. Restored files share their bytes with the snapshot, so the command then reads them, and fails
if one cannot be read. To look at the old files first, open .snapshots in the directory that they are or were in.`,
		Example: `  lcfs restore-files deleted.txt
  lcfs restore-files project --from 5m
  lcfs restore-files report.txt --from 14:00
  lcfs restore-files /mnt/data/project --from yesterday --dry-run
  lcfs restore-files . --from before-the-upgrade --exact --yes`,
		Args: cli.ArgsBetween(1, 1<<20, "the PATH of a file or directory, or several"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.checkFrom(cmd, args); err != nil {
				return err
			}
			if _, ok := units.ParseSwitch(r.dir); ok && !settings.OnCommandLine(cmd, "snapshots") { // the setting of lcfs mount
				r.dir = cmd.Flags().Lookup("snapshots").DefValue
			}
			r.cmd, r.out, r.warn, r.now = cmd, cmd.OutOrStdout(), cmd.ErrOrStderr(), time.Now()
			if r.asJSON {
				r.out, r.report = r.warn, restoreReport{DryRun: r.dry, Changes: []restoredFile{}}
			}
			err := r.run(cmd.Context(), args)
			if r.asJSON && (err == nil || len(r.report.Changes)+len(r.report.Differs)+len(r.report.Uncompared) > 0) {
				err = cmp.Or(err, cli.PrintJSON(cmd.OutOrStdout(), r.report))
			}
			return err
		},
	}
	cmd.Flags().StringVar(&r.from, "from", "", "snapshot, time, or how long ago")
	cmd.Flags().BoolVarP(&r.dry, "dry-run", "n", false, "only show the plan")
	cmd.Flags().BoolP("yes", "y", false, "do not ask")
	cmd.Flags().BoolVar(&r.exact, "exact", false, "also set aside the files that the snapshot lacks")
	cmd.Flags().StringVar(&r.dir, "snapshots", ".snapshots", "name of the directory that has the snapshots")
	cmd.Flags().BoolVar(&r.asJSON, "json", false, "print the changes as JSON, and the plan on stderr")
	return cmd
}

// checkFrom demands --from, unless all paths are missing.
func (r *restoreFiles) checkFrom(cmd *cobra.Command, args []string) error {
	exists := func(arg string) bool {
		_, err := os.Lstat(arg)
		return err == nil
	}
	isEmpty := r.from == "" && cmd.Flag("from").Changed // probably an unset variable of a script
	isNeeded := r.from == "" && slices.ContainsFunc(args, exists)
	if !isEmpty && !isNeeded {
		return nil
	}
	word := slices.IndexFunc(args, isMissingWord)
	if len(args) == 2 && word >= 0 {
		return cli.UsageError(cmd, "--from is missing: if %q is the snapshot or the time, write --from %s", args[word],
			cli.QuoteForShell(args[word]))
	}
	return cli.UsageError(cmd, "--from is missing: a path that exists needs the snapshot or the time, "+
		"as in --from 5m, --from latest or --from NAME")
}

// isMissingWord reports whether an argument has no slash, and names no file.
func isMissingWord(arg string) bool {
	_, err := os.Lstat(arg)
	return err != nil && !strings.Contains(arg, "/")
}

func (r *restoreFiles) run(ctx context.Context, args []string) (err error) {
	for _, arg := range args {
		p, err := r.locateInSnapshot(ctx, arg)
		if errors.Is(err, daemon.ErrNotMounted) {
			return target.NotMountedError(arg)
		}
		if err != nil {
			err = target.ExplainNoSnapshots(ctx, "bring back "+arg, arg, err)
			return cli.Fail("bring back "+arg, err, "'ls' of "+r.dir+" in a directory shows the snapshots that have it")
		}
		r.paths = append(r.paths, p)
	}
	for mount := range r.histories {
		defer holdRecent(ctx, filepath.Join(mount, r.dir))()
	}
	r.report.Snapshot = r.paths[0].snapshot
	r.printSources(ctx)
	r.restorer = &treecopy.Restorer{SetsAside: r.exact, Now: r.now}
	if r.restorer.Fault, err = process.ReadFaults(); err != nil {
		return err
	}
	if err := r.confirmAndRestore(ctx, listTargets(r.paths)); err != nil || len(r.lacking) == 0 {
		return err
	}
	return cli.Fail("bring back files", fmt.Errorf("the snapshot lacks %s, see above", units.Count(len(r.lacking), "project")),
		"'ls' of "+r.dir+" in a project shows the snapshots that have it")
}

// confirmAndRestore shows the plan, asks, and carries the plan out.
func (r *restoreFiles) confirmAndRestore(ctx context.Context, targets []treecopy.Target) error {
	plan := r.compare(ctx, targets)
	if ctx.Err() != nil {
		return cli.Fail("bring back files", errors.New("interrupted"), "nothing was changed")
	}
	r.report.Unchanged = plan.Unchanged
	for _, path := range plan.Newer {
		r.report.Newer = append(r.report.Newer, newRestoredFile(path))
	}
	for i := 0; i < len(plan.Changes) && r.dry && r.asJSON; i++ {
		r.report.Changes = append(r.report.Changes, describeChange(plan.Changes[i]))
	}
	r.printPlan(plan)
	r.warnOfJournals(targets)
	r.warnOfRemovals(ctx, plan)
	target.WarnOfLostRule(ctx, r.warn, slices.Collect(maps.Keys(r.histories))...)
	switch {
	case len(plan.Changes) == 0 && r.dry:
		return r.checkCompared()
	case len(plan.Changes) == 0:
		return cmp.Or(r.checkReadable(ctx, targets, plan), r.checkCompared())
	case r.dry:
		_, err := fmt.Fprintln(r.out, "nothing was changed (--dry-run)")
		return cmp.Or(err, r.checkCompared())
	}
	if err := cli.ConfirmPlan(r.cmd, r.out, "bring back files", "Bring them back?"); err != nil {
		return err
	}
	cleanUps := r.describeCleanUps(ctx, plan)
	err := r.checkResult(ctx, targets, r.runPlan(ctx, plan))
	if ctx.Err() == nil { // also after a failure
		err = cmp.Or(err, r.checkReadable(ctx, targets, plan))
	}
	if len(cleanUps) > 0 && (err == nil || slices.ContainsFunc(plan.Changes, isSetAside)) {
		fmt.Fprintln(r.out, "Check the result ('lcfs verify' reads it all), and that you need nothing of the newer "+
			"versions. Then remove the files that were set aside:\n  "+strings.Join(cleanUps, "\n  "))
	}
	return err
}

// isSetAside reports whether a change has set its file aside, even if it has failed after that.
func isSetAside(c *treecopy.Change) bool {
	if c.Aside == "" {
		return false
	}
	_, err := os.Lstat(describeChange(c).Aside)
	return err == nil
}

// compare returns the differences from the snapshot, and reports the files that it cannot compare.
func (r *restoreFiles) compare(ctx context.Context, targets []treecopy.Target) *treecopy.Plan {
	for mount := range r.histories {
		_ = fs.SyncAll(mount) // for changes through mappings; the mount knows of all others
	}
	finish := r.beginPass(ctx)
	defer finish()
	plan := r.restorer.Compare(ctx, targets)
	r.report.Uncompared = describeReasons(plan.Uncompared)
	return plan
}

// checkCompared fails if the last comparison has left files out.
func (r *restoreFiles) checkCompared() error {
	if len(r.report.Uncompared) == 0 {
		return nil
	}
	return cli.Fail("bring back files", fmt.Errorf("%s cannot be compared, see above",
		units.Count(len(r.report.Uncompared), "path")), "become root for files of other users; --json lists all paths")
}

// runPlan makes the changes durable, and returns the failures.
func (r *restoreFiles) runPlan(ctx context.Context, plan *treecopy.Plan) (failed []error) {
	var counts restoreCounts
	finish := r.beginPass(ctx)
	r.restorer.Run(ctx, plan, func(c *treecopy.Change) {
		if counts[c.Outcome]++; r.asJSON {
			r.report.Changes = append(r.report.Changes, describeChange(c))
		}
	})
	for mount := range r.histories {
		top, err := treecopy.Open(mount)
		if err == nil {
			err = top.Sync()
			top.Close()
		}
		if err != nil {
			r.restorer.Failed(err)
		}
	}
	failed = finish()
	r.printCounts("%d brought back, %d replaced, %d with mode and owner of then, %d as they were", ", %d set aside", counts)
	return failed
}

// checkResult compares the files with the snapshot again, and lists those that still differ.
func (r *restoreFiles) checkResult(ctx context.Context, targets []treecopy.Target, failed []error) error {
	again := "run the command again with --from " + target.QuoteSnapshot(r.report.Snapshot)
	if slices.ContainsFunc(r.paths, func(p restorePath) bool { return p.snapshot != r.report.Snapshot }) {
		again = "run the command again for each path, with --from and its snapshot"
	}
	rest := r.compare(ctx, targets)
	if ctx.Err() != nil {
		return cli.Fail("bring back files", errors.New("interrupted"), again)
	}
	r.report.Differs = describeReasons(rest.Changes)
	r.printLines(len(rest.Changes), func(i int) (label, text string) {
		return "differs", rest.Changes[i].Path + ": " + rest.Changes[i].Reason
	})
	switch {
	case len(rest.Changes) > 0:
		return cli.Fail("bring back files", fmt.Errorf("the result differs from the snapshot in %s, see above",
			units.Count(len(rest.Changes), "file")), findRemedy(cmp.Or(failed...))+", and "+again)
	case len(failed) > 0:
		return cli.Fail("bring back files", fmt.Errorf("%s failed, see above", units.Count(len(failed), "step")), again)
	}
	return r.checkCompared()
}

// checkReadable fails if a file that the plan has brought back cannot be read.
func (r *restoreFiles) checkReadable(ctx context.Context, targets []treecopy.Target, plan *treecopy.Plan) error {
	failed, err := readRestored(ctx, r.cmd, "bring back files",
		func(b *treecopy.ReadBack) { b.AddRestored(ctx, targets, plan) })
	for _, f := range failed {
		file := newRestoredFile(f.Path)
		file.Reason = f.Error
		r.report.Differs = append(r.report.Differs, file)
	}
	return err
}

// readRestored reads the files that add names, and prints and returns the failures.
func readRestored(ctx context.Context, cmd *cobra.Command, action string,
	add func(*treecopy.ReadBack)) (failed []failedStep, _ error) {
	b := treecopy.NewReadBack()
	stop := cli.ShowProgress(ctx, cmd.ErrOrStderr(), func() string {
		return "the files are in place; reading them, " + units.Count(b.Files.Load(), "file") + " so far"
	})
	add(b)
	errs := b.Wait(ctx)
	stop()
	for _, err := range errs {
		cmd.PrintErrln("lcfs: " + cli.OneLine(err))
		failed = append(failed, failedStep{err.Path, err.Error()})
	}
	switch {
	case len(failed) > 0:
		return failed, cli.Fail(action, errors.New("some files cannot be read, as no intact replica of their bytes answers"),
			"'lcfs verify' names them all; bring back the chunkservers and disks, or use another snapshot or an offsite copy")
	case ctx.Err() != nil:
		return nil, cli.Fail(action, errors.New("the files are in place, but reading them was interrupted"),
			"'lcfs verify' checks them")
	}
	return nil, nil
}

// findRemedy returns the action that lets a further run restore the files that still differ.
func findRemedy(failure error) string {
	switch {
	case errors.Is(failure, unix.EDQUOT):
		return "raise the quota"
	case errors.Is(failure, unix.ENOSPC):
		return "make room as 'lcfs status' says"
	case errors.Is(failure, unix.EACCES):
		return "get the permission to write their directories"
	}
	return "stop the programs that change them, become root for files of other users"
}

// beginPass gives the restorer a new copier, which prints only the failures that no earlier pass
// had. finish returns all its failures, except for the projects that the snapshot lacks.
func (r *restoreFiles) beginPass(ctx context.Context) (finish func() []error) {
	var mu sync.Mutex
	var failed []error
	c, end := newCopier(ctx, r.warn)
	c.Whole, r.restorer.Copier = true, c
	c.Failed = func(err error) {
		mu.Lock()
		defer mu.Unlock()
		text, told := cli.OneLine(err), r.told
		if errors.Is(err, treecopy.ErrLacking) {
			told = r.lacking
		} else if failed = append(failed, err); len(failed) > filesShown && !r.dry {
			return
		}
		if !told[text] {
			told[text] = true
			fmt.Fprintln(r.warn, "lcfs: "+text)
		}
	}
	return func() []error {
		end()
		return failed
	}
}
