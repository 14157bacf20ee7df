package filecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/internal/units"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
)

// filesShown is the number of files that are listed before the command asks for confirmation.
const filesShown = 30

// restoreFiles holds the options and the state of one run of 'lcfs restore-files'.
type restoreFiles struct {
	cmd         *cobra.Command
	chosen      map[string]when.Snapshot // by mount point
	from, dir   string
	dry, yes    bool
	out, warn   io.Writer
	now         time.Time
	interactive bool
	lacking     map[string]bool // errors for the projects that the snapshot lacks
	compared    treecopy.Comparisons
	asJSON      bool
	report      restoreReport
}

// restoreReport is the JSON form of a plan, or of its outcome.
type restoreReport struct {
	Snapshot  string         `json:"snapshot"`
	DryRun    bool           `json:"dry_run"`
	Changes   []restoredFile `json:"changes"`
	Unchanged int            `json:"unchanged"`
}

type restoredFile struct {
	Path   string `json:"path"`
	Action string `json:"action"`
}

var restoreActions = map[treecopy.Outcome]string{
	treecopy.Back: "restore", treecopy.Replaced: "replace", treecopy.Permitted: "permissions",
}

func restoreFilesCommand() *cobra.Command {
	r := &restoreFiles{chosen: map[string]when.Snapshot{}}
	cmd := &cobra.Command{
		Use: "restore-files PATH… --from WHEN", Short: "Bring back files and directories from a snapshot",
		Long: `Restores files and directories from the last snapshot that is not after WHEN. WHEN is a time (14:00,
yesterday, 2026-12-20, "2026-12-20 14:00"), an age (30m, 2h, 3d, 1w), the name of a snapshot, or "latest". The command
first shows its plan, and asks for confirmation.

Nothing is deleted or overwritten. If a file has other content now, the present file is kept beside the restored one,
with ".until-" and the time added to its name. A file with the same content gets its old mode and owner back. Files
that are not in the snapshot stay as they are. Restored files share their bytes with the snapshot. To look at the old
files first, open .snapshots in the directory that they are or were in.`,
		Example: `  lcfs restore-files report.txt --from 14:00
  lcfs restore-files /mnt/data/project --from yesterday --dry-run
  lcfs restore-files . --from before-the-upgrade --yes`,
		Args: cli.ArgsBetween(1, 1<<20, "the PATH of a file or directory, or several"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if i := slices.IndexFunc(args, isMissingWord); r.from == "" && len(args) == 2 && i >= 0 {
				return cli.UsageError(cmd, "--from is missing: if %q is the snapshot or the time, write --from %s", args[i],
					cli.QuoteForShell(args[i]))
			}
			if r.from == "" {
				return cli.UsageError(cmd, "--from is missing: it names the snapshot or the time, as in --from latest, --from NAME or --from 2h")
			}
			if _, ok := units.ParseSwitch(r.dir); ok && !settings.OnCommandLine(cmd, "snapshots") { // the setting of lcfs mount
				r.dir = cmd.Flags().Lookup("snapshots").DefValue
			}
			r.cmd, r.out, r.warn, r.now = cmd, cmd.OutOrStdout(), cmd.ErrOrStderr(), time.Now()
			r.interactive = term.IsTerminal(int(os.Stdin.Fd()))
			if r.asJSON {
				r.out, r.report = r.warn, restoreReport{DryRun: r.dry, Changes: []restoredFile{}}
			}
			err := r.run(cmd.Context(), args)
			if r.asJSON && (err == nil || len(r.report.Changes) > 0) {
				err = cmp.Or(err, cli.PrintJSON(cmd.OutOrStdout(), r.report))
			}
			return err
		},
	}
	cmd.Flags().StringVar(&r.from, "from", "", "snapshot, time, or how long ago")
	cmd.Flags().BoolVarP(&r.dry, "dry-run", "n", false, "only show the plan")
	cmd.Flags().BoolVarP(&r.yes, "yes", "y", false, "do not ask")
	cmd.Flags().StringVar(&r.dir, "snapshots", ".snapshots", "name of the directory that has the snapshots")
	cmd.Flags().BoolVar(&r.asJSON, "json", false, "print the changes as JSON, and the plan on stderr")
	return cmd
}

// isMissingWord reports whether an argument has no slash, and names no file.
func isMissingWord(arg string) bool {
	_, err := os.Lstat(arg)
	return err != nil && !strings.Contains(arg, "/")
}

// snapshotPath is a file or directory in a snapshot, located through a directory that still exists.
type snapshotPath struct {
	now  string
	past string   // the snapshot's directory, relative to now
	rest []string // the path below past; empty: the whole directory
}

func (r *restoreFiles) run(ctx context.Context, paths []string) error {
	var all []snapshotPath
	for _, path := range paths {
		f, name, err := r.locateInSnapshot(path)
		if errors.Is(err, daemon.ErrNotMounted) {
			return target.NotMountedError(path)
		}
		if err != nil {
			err = target.ExplainNoSnapshots(ctx, "bring back "+path, path, err)
			return cli.Fail("bring back "+path, err, "'ls' of "+r.dir+" in a directory shows the snapshots that have it")
		}
		if len(all) == 0 {
			r.report.Snapshot = name
			fmt.Fprintf(r.out, "from snapshot %s:\n", cli.Escape(name))
		}
		all = append(all, f)
	}
	r.lacking, r.compared = map[string]bool{}, treecopy.Comparisons{}
	if err := r.confirmAndRestore(ctx, all); err != nil || len(r.lacking) == 0 {
		return err
	}
	return cli.Fail("bring back files", fmt.Errorf("the snapshot lacks %s, see above", units.Count(len(r.lacking), "project")),
		"'ls' of "+r.dir+" in a project shows the snapshots that have it")
}

// confirmAndRestore shows the plan, asks, and carries the plan out.
func (r *restoreFiles) confirmAndRestore(ctx context.Context, all []snapshotPath) error {
	plan := treecopy.Plan{}
	counts, err := r.planOrRestore(ctx, all, plan, true)
	if err != nil || countChanges(counts) == 0 {
		return err
	}
	if r.dry {
		_, err = fmt.Fprintln(r.out, "nothing was changed (--dry-run)")
		return err
	}
	if err := r.askToProceed(ctx); err != nil {
		return err
	}
	_, err = r.planOrRestore(ctx, all, plan, false)
	return err
}

// locateInSnapshot locates path in the chosen snapshot, and returns the snapshot's name. It looks
// first in the snapshots of path itself, wherever that directory was at the time, and then in those
// of the parent directories.
func (r *restoreFiles) locateInSnapshot(path string) (f snapshotPath, name string, err error) {
	mount, below, err := daemon.MountOf(path)
	if err != nil {
		return f, "", err
	}
	s, err := r.chooseSnapshot(mount)
	if err != nil {
		return f, "", err
	}
	name, path = s.Name, filepath.Join(mount, below)
	none := fmt.Errorf("snapshot %s does not have it", name)
	for dir := path; ; dir = filepath.Dir(dir) {
		f = snapshotPath{now: dir, past: filepath.Join(r.dir, name)}
		if rest := strings.Trim(strings.TrimPrefix(path, dir), "/"); rest != "" {
			f.rest = strings.Split(rest, "/")
		}
		if _, err := os.Lstat(filepath.Join(append([]string{f.now, f.past}, f.rest...)...)); err == nil {
			return f, name, nil
		} else if errors.Is(err, os.ErrPermission) {
			none = cli.WithoutPath(err)
		}
		if dir == mount || dir == "/" {
			past := filepath.Join(mount, r.dir, name)
			if meant, ok := strings.CutPrefix(cli.NearestPath(filepath.Join(past, below)), past); ok {
				none = lcfs.WithRemedy(none, "did you mean %s?", cli.QuoteForShell(mount+meant))
			}
			return f, "", none
		}
	}
}

// chooseSnapshot returns the snapshot that --from selects in a mount.
func (r *restoreFiles) chooseSnapshot(mount string) (when.Snapshot, error) {
	if s, known := r.chosen[mount]; known {
		return s, nil
	}
	dir, taken := filepath.Join(mount, r.dir), map[string]time.Time{}
	list, err := treecopy.Xattr(dir, fs.SnapshotTimes)
	if err == nil {
		err = json.Unmarshal(list, &taken)
	}
	if err != nil {
		return when.Snapshot{}, &cli.Failure{What: "find " + r.dir + " in " + mount, Why: cli.WithoutPath(err).Error(),
			Remedy: "use a mount without --snapshots=off; if 'lcfs snapshot schedule' shows another name, give that with --snapshots",
			Status: cli.ExitFailure}
	}
	latest, _ := os.Readlink(filepath.Join(dir, "latest")) // after a wrong clock, its date is not the newest
	var all []when.Snapshot
	for name, at := range taken {
		if name != latest {
			all = append(all, when.Snapshot{Name: name, Taken: at})
		}
	}
	slices.SortFunc(all, func(a, b when.Snapshot) int { return a.Taken.Compare(b.Taken) })
	if latest != "" {
		all = append(all, when.Snapshot{Name: latest, Taken: cmp.Or(taken[latest], time.Now())})
	}
	from := when.UpTo(r.from, r.now)
	target.WarnOfName(r.cmd, from, all)
	i, err := from.Choose(all)
	if err != nil {
		return when.Snapshot{}, cli.Fail("find a snapshot", err, "")
	}
	r.chosen[mount] = all[i]
	return all[i], nil
}

// countChanges counts the files that the restore changes.
func countChanges(counts [4]int) int {
	return counts[treecopy.Back] + counts[treecopy.Replaced] + counts[treecopy.Permitted]
}

func (r *restoreFiles) askToProceed(ctx context.Context) error {
	if r.yes {
		return nil
	}
	if !r.interactive {
		return &cli.Failure{What: "bring back files", Why: "there is no terminal to ask for confirmation",
			Remedy: "run it with --yes", Status: cli.ExitUsage}
	}
	if !cli.Confirm(ctx, r.out, "Bring them back?") {
		return &cli.Failure{What: "bring back files", Why: "nothing was changed", Status: cli.ExitFailure}
	}
	return nil
}

// planOrRestore walks over all files to restore. With dry it shows the plan; without, it carries
// the plan out.
func (r *restoreFiles) planOrRestore(ctx context.Context, all []snapshotPath, plan treecopy.Plan,
	dry bool) (counts [4]int, err error) {
	c, finish := newCopier(ctx, r.warn)
	c.Whole = true
	r.skipMissingProjects(c)
	const kept = ".until-"
	now := r.now.Format("2006-01-02_15.04.05")
	restorer := &treecopy.Restorer{Copier: c, Dry: dry, Plan: plan, Compared: r.compared, Kept: kept, Now: now}
	restorer.Told = func(o treecopy.Outcome, path string) {
		counts[o]++
		if r.asJSON && dry == r.dry && o != treecopy.Stays {
			r.report.Changes = append(r.report.Changes, restoredFile{path, restoreActions[o]})
		}
		if n := countChanges(counts); o == treecopy.Stays || !dry || n > filesShown && !r.dry {
			return
		}
		switch o {
		case treecopy.Back:
			fmt.Fprintln(r.out, "  comes back  "+cli.Escape(path))
		case treecopy.Permitted:
			fmt.Fprintln(r.out, "  mode, owner "+cli.Escape(path))
		default:
			fmt.Fprintln(r.out, "  to replace  "+cli.Escape(path)+", which stays as "+cli.Escape(filepath.Base(path))+kept+now)
		}
	}
	for _, f := range all {
		if e := restorePath(ctx, restorer, f); e != nil {
			c.Failed(e)
		}
	}
	failed := finish()
	r.report.Unchanged = counts[treecopy.Stays]
	if dry && ctx.Err() != nil {
		return counts, cli.Fail("bring back files", errors.New("interrupted"), "nothing was changed")
	}
	summary := "%d to bring back, %d to replace, %d to get mode and owner, %d as they were\n"
	if !dry {
		summary = "%d brought back, %d replaced, %d with mode and owner of then, %d as they were\n"
	}
	fmt.Fprintf(r.out, summary, counts[treecopy.Back], counts[treecopy.Replaced], counts[treecopy.Permitted],
		counts[treecopy.Stays])
	switch {
	case ctx.Err() != nil:
		return counts, cli.Fail("bring back files", errors.New("interrupted"), "run the command again to resume")
	case failed > 0 && dry:
		return counts, cli.Fail("bring back files", fmt.Errorf("%d files cannot be compared, so nothing was changed", failed),
			"see above")
	case failed > 0:
		return counts, cli.Fail("bring back files", fmt.Errorf("%d files were left as they are, or lack attributes", failed), "see above")
	}
	return counts, nil
}

// skipMissingProjects names each project that the snapshot lacks once, and lets the restore go on.
func (r *restoreFiles) skipMissingProjects(c *treecopy.Copier) {
	var mu sync.Mutex
	failed := c.Failed
	c.Failed = func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if !errors.Is(err, treecopy.ErrLacking) {
			failed(err)
		} else if text := cli.OneLine(err); !r.lacking[text] {
			r.lacking[text] = true
			fmt.Fprintln(r.warn, "lcfs: "+text)
		}
	}
}

func restorePath(ctx context.Context, r *treecopy.Restorer, f snapshotPath) error {
	now, err := treecopy.Open(f.now)
	if err != nil {
		return err
	}
	defer now.Close()
	past, err := now.Dir(f.past) // relative to now, even if f.now has been renamed
	if err != nil {
		return err
	}
	defer past.Close()
	if len(f.rest) == 0 {
		return r.All(ctx, past, now)
	}
	err = r.Path(ctx, past, now, f.rest)
	if errors.Is(err, unix.ENOTDIR) {
		return fmt.Errorf("%s: a file has replaced one of its parent directories: move that file away first",
			filepath.Join(append([]string{f.now}, f.rest...)...))
	}
	return err
}
