package clientcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// sureWildcards make a name a pattern for rm and mv. Many real names have brackets: a repeated
// removal of "Photos [2026]" must not find "Photos 2".
const sureWildcards = "*?"

const aboutSureWildcards = `Paths begin at the volume's top, and may have the wildcards * and ?; put them in quotes.
Brackets are plain. At the top, a pattern needs more than stars.
A path that exists as it is written is no pattern. Inside a mount, each path must begin with a slash.`

const aboutChanges = `The command names each path that fails, goes on, and ends with 1. Exit status 0 means that the
changes are durable. --verbose names them.`

// changeRun is one run of rm, mv or mkdir.
type changeRun struct {
	volumeFlags
	asJSON bool

	cmd     *cobra.Command
	ctx     context.Context // ends with Ctrl-C
	session session
	root    *fs.Root // ends with ctx
	changed []changedPath
	failed  []leftOut
}

type changedPath struct {
	Path   string `json:"path"`
	Target string `json:"target,omitempty"`
}

func (r *changeRun) declare(cmd *cobra.Command) {
	r.cmd = cmd
	r.volumeFlags.declare(cmd)
	cmd.Flags().BoolVar(&r.asJSON, "json", false, "print JSON")
}

// refuseRelativePaths keeps a command that can destroy files from meeting the wrong ones.
func (r *changeRun) refuseRelativePaths(args []string) error {
	why := describeRelativePath(args)
	if why == "" {
		return nil
	}
	return &cli.Failure{What: r.cmd.Name(), Why: why, Status: cli.ExitUsage,
		Remedy: "use the shell's " + r.cmd.Name() + " here, or write the path from the top, with / at its start"}
}

// runChanges opens the volume for change, and reports its results with verb once they are durable.
func (r *changeRun) runChanges(args []string, verb string, change func() error) error {
	if slices.Contains(args, "") { // it would mean the top
		return cli.Fail(r.cmd.Name(), errors.New("a path is empty"), "check the variables of the script")
	}
	if err := r.refuseOtherVolume(r.cmd, args[len(args)-1]); err != nil {
		return err
	}
	return r.use(r.cmd, true, func(ctx context.Context, s session) error {
		r.ctx, r.session, r.root = ctx, s, s.Root(ctx)
		if err := cmp.Or(s.refuseReadOnly(r.cmd), refuseMisreadPaths(r.cmd, r.root, args...)); err != nil {
			return err
		}
		if err := cmp.Or(change(), s.Sync(s.calls), ctx.Err()); err != nil {
			return explainPath(r.cmd.Name(), err)
		}
		return r.printResult(verb)
	})
}

// changeEach goes on after the failure of a path.
func (r *changeRun) changeEach(paths []string, change func(string) error) {
	for _, p := range paths {
		err := change(p)
		if r.ctx.Err() != nil {
			return
		}
		if err != nil {
			cli.Report(r.cmd.ErrOrStderr(), explainPath(r.cmd.Name(), err))
			r.failed = append(r.failed, leftOut{p, cli.Reason(cli.WithoutPath(err))})
		}
	}
}

func (r *changeRun) printResult(verb string) error {
	out := bufio.NewWriter(r.cmd.OutOrStdout())
	var err error
	if r.asJSON {
		err = cli.PrintJSON(out, map[string]any{verb: append([]changedPath{}, r.changed...),
			"failed": append([]leftOut{}, r.failed...)})
	} else if settings.OnCommandLine(r.cmd, "verbose") {
		for _, c := range r.changed {
			fmt.Fprintln(out, verb, cli.Escape(strings.TrimSuffix(c.Path+" -> "+c.Target, " -> ")))
		}
	}
	if err = cmp.Or(err, out.Flush()); err == nil && len(r.failed) > 0 {
		return &cli.Failure{Status: cli.ExitFailure} // each path has its message
	}
	return explainPath(r.cmd.Name(), err)
}

// showWork says at a terminal how long the work on a tree has taken, until end is called.
func (r *changeRun) showWork(work string) (end func()) {
	began := time.Now()
	return cli.ShowProgress(r.ctx, r.cmd.ErrOrStderr(), func() string {
		return cli.Escape(work) + ", for " + units.RoughDuration(time.Since(began))
	})
}

// refuseTopPatterns reports the patterns that stand for the whole volume, and returns the other
// arguments. A script makes such a pattern of "$A/$B/*" if its variables are empty.
func (r *changeRun) refuseTopPatterns(args []string) (others []string) {
	r.changeEach(args, func(arg string) error {
		isTop, err := r.isTopPattern(parseVolumePath(r.root, arg))
		if isTop {
			return refusePath(arg, "the pattern has only stars, at the volume's top",
				"check the variables of the script, or name the entries")
		} else if err == nil {
			others = append(others, arg)
		}
		return err
	})
	return others
}

// isTopPattern reports whether only stars follow a path to the top. That path may have links, '..'
// and wildcards of its own.
func (r *changeRun) isTopPattern(pattern string) (bool, error) {
	names := strings.Split(pattern, "/")
	for i := len(names) - 1; i >= 0; i-- {
		if names[i] == "" || names[i] == "." {
			continue
		}
		if strings.Trim(names[i], "*") != "" {
			break
		}
		dirs, err := transfer.ExpandWildcards(r.root, cmp.Or(strings.Join(names[:i], "/"), "."), sureWildcards)
		if err != nil {
			return false, err
		}
		for _, dir := range dirs {
			if isTop, err := r.matchesAllOfTop(dir, names[i]); isTop || err != nil {
				return isTop, err
			}
		}
	}
	return false, nil
}

// matchesAllOfTop reports whether dir is the top, and no entry there has the stars as its name.
func (r *changeRun) matchesAllOfTop(dir, stars string) (bool, error) {
	info, err := r.root.Stat(dir)
	if transfer.IsMissing(err) || errors.Is(err, iofs.ErrPermission) || errors.Is(err, syscall.ELOOP) {
		return false, nil // nothing matches there
	}
	if err != nil || fs.AttrOf(info).Ino != r.session.TopIno() {
		return false, err
	}
	if _, err = r.root.Lstat(dir + "/" + stars); transfer.IsMissing(err) {
		return true, nil
	}
	return false, err
}

// inspectName describes the entry that rm or mv takes out of its directory, and returns its path
// without a slash at the end. That slash must not lead through a link.
func (r *changeRun) inspectName(typed string) (string, iofs.FileInfo, error) {
	name := strings.TrimRight(typed, "/")
	if base := path.Base(name); base == "." || base == ".." {
		return "", nil, refusePath(typed, "the volume's top, '.' and '..' stay", "name the entries")
	}
	info, err := r.root.Lstat(name)
	if err == nil && name != typed && !info.IsDir() {
		err = &iofs.PathError{Path: typed, Err: lcfs.WithRemedy(syscall.ENOTDIR, "leave out the last slash")}
	}
	return name, info, err
}

func refusePath(path, why, remedy string) error {
	return &iofs.PathError{Path: path, Err: lcfs.WithRemedy(errors.New(why), "%s", remedy)}
}
