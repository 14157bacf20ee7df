package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/text/unicode/norm"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
	"lcfs/internal/platform"
	"lcfs/pkg/lcfs"
)

// parseVolumePath returns the path for root. Users may begin it with a slash, and on Windows they
// may type backslashes. The shell of a Mac completes a name in the decomposed form, which put has
// composed.
func parseVolumePath(root *fs.Root, arg string) string {
	names := strings.Split(cmp.Or(strings.TrimLeft(filepath.ToSlash(arg), "/"), "."), "/")
	for i, name := range names {
		if composed := norm.NFC.String(name); platform.System == "darwin" && composed != name {
			if _, err := root.Lstat(strings.Join(names[:i+1], "/")); err != nil {
				names[i] = composed
			}
		}
	}
	return strings.Join(names, "/")
}

func parseVolumePaths(root *fs.Root, args []string) (paths []string) {
	for _, arg := range args {
		paths = append(paths, parseVolumePath(root, arg))
	}
	return paths
}

// parseLocalPath returns a path with slashes, which still means the same with names behind it.
func parseLocalPath(arg string) string {
	drive := filepath.VolumeName(arg)
	if drive == "" {
		return filepath.ToSlash(arg)
	}
	rest := filepath.ToSlash(arg[len(drive):])
	if dir, err := filepath.Abs(drive + "."); err == nil && len(drive) == 2 && !strings.HasPrefix(rest, "/") {
		drive = strings.TrimSuffix(dir, `\`) // C:name begins at the working directory of that drive
	}
	return filepath.ToSlash(drive) + "/" + cmp.Or(strings.TrimPrefix(rest, "/"), ".")
}

// parseSources also expands wildcards on Windows, as no shell does there.
func parseSources(args []string) (paths []string, hasWildcard bool) {
	for _, arg := range args {
		var found []string
		if arg = parseLocalPath(arg); platform.System == "windows" {
			found = expandWildcards(arg)
		}
		if hasWildcard = hasWildcard || len(found) > 0; len(found) == 0 {
			found = []string{arg}
		}
		paths = append(paths, found...)
	}
	return paths, hasWildcard
}

// lastMarks finds the question marks before a dot or the end, which also match nothing.
var lastMarks = regexp.MustCompile(`(\\\?)+(\\\.|$)`)

// expandWildcards follows the rules of Windows: only the last name has wildcards, case does not
// count, brackets are plain, and ".*" also matches no extension.
func expandWildcards(arg string) (found []string) {
	dir, name := path.Split(arg)
	if !strings.ContainsAny(name, "*?") {
		return nil
	}
	stem, anyExtension := strings.CutSuffix(name, ".*")
	expression := lastMarks.ReplaceAllStringFunc(regexp.QuoteMeta(stem),
		strings.NewReplacer(`\?`, "[^.]{0,1}").Replace)
	expression = strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(expression)
	if anyExtension {
		expression += `(\..*)?`
	}
	pattern, err := regexp.Compile("(?i)^" + expression + "$")
	entries, _ := os.ReadDir(cmp.Or(dir, ".")) // the copy reports that nothing has the name
	for _, e := range entries {
		if err == nil && pattern.MatchString(e.Name()) {
			found = append(found, dir+e.Name())
		}
	}
	return found
}

func declareFrom(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVar(to, "from", "", "read this snapshot, or 'latest', instead of the present files")
}

// openRoot returns the top of the volume, or with a name that of a snapshot.
func (s session) openRoot(cmd *cobra.Command, snapshot string) (*fs.Root, error) {
	root := s.Root(s.calls)
	if snapshot == "" && cmd.Flags().Changed("from") { // probably an unset variable of a script
		return nil, cli.UsageError(cmd, "--from is empty")
	} else if snapshot == "" {
		return root, nil
	}
	what := "open the snapshot " + snapshot
	found, err := s.Snapshot(s.calls, snapshot)
	if lcfs.KindOf(err) == lcfs.NotFound {
		return nil, cli.Fail(what, errors.New("there is none"), s.adviseSnapshots(s.calls))
	}
	dir, unknown := s.SnapshotDir(s.calls)
	if err = cmp.Or(err, unknown); err == nil && dir == "" {
		err = lcfs.WithRemedy(errors.New("the volume hides its snapshots"),
			"its operator can show them with 'lcfs snapshot schedule dir=.snapshots'")
	}
	if err == nil {
		root, err = root.OpenRoot(dir + "/" + found.Name)
	}
	return root, cli.Fail(what, err, "")
}

func (s session) adviseSnapshots(ctx context.Context) string {
	all, _ := s.History(ctx)
	dir, _ := s.SnapshotDir(ctx)
	if len(all) == 0 {
		return "the volume has no snapshots"
	}
	if !slices.ContainsFunc(all, func(i fs.SnapshotInfo) bool { return !i.Recent }) {
		dir = "-a " + dir
	}
	return "'lcfs ls " + dir + "' lists the snapshots"
}

// explainPath turns an error of a path into a failure.
func explainPath(what string, err error) error {
	remedy := "run the command again"
	switch {
	case platform.IsErrno(err, syscall.EPIPE): // the reader has had enough
		return &cli.Failure{Status: cli.ExitFailure}
	case errors.Is(err, iofs.ErrNotExist), errors.Is(err, syscall.ENOTDIR), errors.Is(err, iofs.ErrExist):
		remedy = "check the path; 'lcfs ls' lists the volume, whose paths begin at its top"
	case platform.IsErrno(err, syscall.EDQUOT):
		remedy = "delete files there, or have the quota raised; then run the command again"
	case platform.IsErrno(err, syscall.ENOSPC):
		remedy = "make room in the target, and run the command again"
	case platform.IsErrno(err, syscall.EROFS):
		remedy = "choose a target that can be written"
	case errors.Is(err, iofs.ErrPermission):
		remedy = "check the permissions of a local path; in the volume, no path leads above the top, or into a " +
			"snapshot of a project that has none"
	case lcfs.KindOf(err) == lcfs.Corrupt:
		remedy = "the stored bytes are damaged: see 'lcfs status'"
	case lcfs.KindOf(err) != lcfs.Other && lcfs.KindOf(err) != lcfs.Fenced:
		remedy = ""
	}
	if at, ok := errors.AsType[*iofs.PathError](err); ok {
		err = fmt.Errorf("%s: %w", at.Path, at.Err)
	}
	return cli.Fail(what, err, remedy)
}
