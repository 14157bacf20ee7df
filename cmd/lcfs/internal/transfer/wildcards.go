package transfer

import (
	"cmp"
	"errors"
	iofs "io/fs"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/text/unicode/norm"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// maxMatches is the most paths that one pattern may stand for.
const maxMatches = 1_000_000

// namedClass finds the classes that a shell knows inside brackets, such as [[:digit:]] and [[=e=]].
var namedClass = regexp.MustCompile(`\[[^\]]*\[(:[a-z]+:|=.=|\..\.)\]`)

var (
	errNamedClass = errors.New("lcfs knows no classes such as [:digit:]")
	errTwoStars   = lcfs.WithRemedy(errors.New("** does not search directories here"),
		"write */ for each level; 'lcfs ls -R' lists a tree")
)

// IsMissing reports whether an error says that nothing has a path.
func IsMissing(err error) bool {
	return errors.Is(err, iofs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// ExpandWildcards returns the sorted paths of a volume that a pattern matches, as a shell does. So
// only a dot matches the first dot of a name, and a pattern without a match stands for itself. A
// name is a pattern only if it has one of the marks, and does not exist as it is written. Brackets
// are plain if they are no mark or a name matches that way, and braces always. "**" and named
// classes are errors, as they would mean less than in a shell.
func ExpandWildcards(root *fs.Root, pattern, marks string) ([]string, error) {
	if !strings.ContainsAny(pattern, marks) {
		return []string{pattern}, nil
	}
	found := []string{""} // all but whole matches end in a slash
	for part := range strings.SplitAfterSeq(pattern, "/") {
		var longer []string
		for _, dir := range found {
			paths, err := expandName(root, dir, part, marks)
			if longer = append(longer, paths...); len(longer) > maxMatches {
				err = &iofs.PathError{Op: "match", Path: pattern, Err: errors.New("more than a million paths match")}
			}
			if err != nil {
				return nil, err
			}
		}
		found = longer
	}
	if len(found) == 0 {
		return []string{pattern}, nil
	}
	slices.Sort(found)
	return found, nil
}

// expandName returns the paths in dir that match one name, which may have a slash behind it.
func expandName(root *fs.Root, dir, part, marks string) (paths []string, err error) {
	name := strings.TrimSuffix(part, "/")
	switch _, err := root.Lstat(dir + name); {
	case err == nil:
		return []string{dir + part}, nil
	case errors.Is(err, iofs.ErrPermission), errors.Is(err, syscall.ELOOP): // dir is a link to nowhere
		return nil, nil
	case !IsMissing(err):
		return nil, err
	case !strings.ContainsAny(name, marks):
		return nil, nil
	case strings.Contains(name, "**"):
		return nil, &iofs.PathError{Op: "match", Path: dir + name, Err: errTwoStars}
	case namedClass.MatchString(name):
		return nil, &iofs.PathError{Op: "match", Path: dir + name, Err: lcfs.WithRemedy(errNamedClass, "use ? or *")}
	}
	entries, err := readDir(root, cmp.Or(dir, "."), 0)
	if IsMissing(err) {
		return nil, nil
	}
	names := matchNames(entries, plainBrackets.Replace(name))
	if len(names) == 0 && strings.Contains(marks, "[") {
		names = matchNames(entries, plainBraces.Replace(name))
	}
	for _, found := range names {
		paths = append(paths, dir+found+part[len(name):])
	}
	return paths, err
}

func matchNames(entries []iofs.DirEntry, pattern string) (names []string) {
	pattern = norm.NFC.String(pattern)
	for _, e := range entries {
		isHidden := strings.HasPrefix(e.Name(), ".") && !strings.HasPrefix(pattern, ".")
		if !isHidden && doublestar.MatchUnvalidated(pattern, norm.NFC.String(e.Name())) {
			names = append(names, e.Name())
		}
	}
	return names
}
