package clientcmd

import (
	"cmp"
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
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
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

const allWildcards = "*?["

const aboutWildcards = `Paths begin at the volume's top, and may have the wildcards *, ? and [a-z]; put them in quotes.
A path that exists as it is written is no pattern.`

// expandVolumePaths also reports whether a wildcard has matched.
func expandVolumePaths(root *fs.Root, args []string, marks string) (paths []string, hasWildcard bool, err error) {
	for _, arg := range args {
		pattern := parseVolumePath(root, arg)
		found, err := transfer.ExpandWildcards(root, pattern, marks)
		if err != nil {
			return nil, false, err
		}
		paths, hasWildcard = append(paths, found...), hasWildcard || !slices.Equal(found, []string{pattern})
	}
	return paths, hasWildcard, nil
}

// refusePatternAsTarget fails if the last argument is probably one more source, as in
// 'lcfs put *.jpg *.png'. stat describes a path on the target's side.
func refusePatternAsTarget(cmd *cobra.Command, target string, stat func(string) (iofs.FileInfo, error)) error {
	if !strings.ContainsAny(path.Base(target), sureWildcards) {
		return nil
	}
	if _, err := stat(target); err == nil {
		return nil
	}
	return cli.UsageError(cmd, "the last argument is the TARGET, but %s has a wildcard: add a directory, such as '.'", target)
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

// explainPath turns an error of a path into a failure.
func explainPath(what string, err error) error {
	remedy := "run the command again"
	switch {
	case platform.IsErrno(err, syscall.EPIPE): // the reader has had enough
		return &cli.Failure{Status: cli.ExitFailure}
	case errors.Is(err, syscall.EXDEV):
		remedy = "a file with several names or very many pieces cannot cross the border of a project; copy it"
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
