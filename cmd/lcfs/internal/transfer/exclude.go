package transfer

import (
	"errors"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/text/unicode/norm"

	"lcfs/pkg/lcfs"
)

// MaxPattern is the most bytes in a pattern.
const MaxPattern = 4096

var errAllExcluded = lcfs.WithRemedy(errors.New("--exclude matches each source itself, so nothing is copied"),
	"for the names inside a source, begin the pattern with './' or './**/'")

// A Pattern chooses sources that a copy skips. It matches the last names of a path, from the name
// of the typed source on. If it begins with a slash or with "./", it matches the whole path below
// that source. It may also be the path of a file, as the user would type it for a source. If it
// ends in a slash, it matches only directories.
type Pattern struct {
	text               string
	onlyDirs, anyCases bool
	isResolved         bool // the text is a local path, and means nothing below a source
}

// repeatedSlashes leaves the first two slashes, which name a server on Windows.
var repeatedSlashes = regexp.MustCompile(`([^/])/(\.?/)+`)

// ParsePatterns reads a pattern as the users of a system write it. Spaces and a line end around it
// may come from a list of patterns, or belong to a name, so the result then has both meanings.
func ParsePatterns(text, system string) ([]Pattern, error) {
	trimmed := strings.TrimSpace(strings.TrimPrefix(text, "\uFEFF"))
	if strings.ContainsAny(trimmed, "\r\n") {
		return nil, errors.New("it has several lines; give each one its own --exclude")
	}
	if trimmed != text && strings.Trim(trimmed, "*") == "" {
		return nil, errors.New("without its spaces it has no name, or matches all; write a space as [ ]")
	}
	p, err := parsePattern(trimmed, system)
	typed, other := parsePattern(text, system)
	switch {
	case err == nil && other == nil && p != typed:
		return []Pattern{p, typed}, nil
	case err != nil && other == nil: // a backslash quotes the last space
		return []Pattern{typed}, nil
	}
	return []Pattern{p}, err
}

// gluedStars finds "**" beside other characters of a name. rsync and rclone let it cross
// directories.
var gluedStars = regexp.MustCompile(`[^/]\*\*|\*\*[^/]`)

func parsePattern(text, system string) (Pattern, error) {
	p := Pattern{anyCases: system == "windows"}
	if system == "windows" {
		text = strings.ReplaceAll(text, `\`, "/")
	}
	home, err := os.UserHomeDir()
	if err == nil && strings.HasPrefix(text, "~/") { // no shell expands --exclude=~/x
		text = filepath.ToSlash(home) + text[1:]
	}
	text = repeatedSlashes.ReplaceAllString(text, "$1/")
	p.text, p.onlyDirs = p.fold(strings.TrimRight(text, "/")), strings.HasSuffix(text, "/")
	switch {
	case p.text == "":
		return p, errors.New("it has no name")
	case len(text) > MaxPattern:
		return p, errors.New("it has more than 4096 bytes")
	case !doublestar.ValidatePattern(p.text):
		return p, errors.New("a bracket or a brace lacks its partner, or a backslash ends it")
	case namedClass.MatchString(p.text):
		return p, errNamedClass
	case strings.Contains(p.text, "/") && gluedStars.MatchString(strings.TrimSpace(p.text)):
		return p, errors.New("** must stand alone between slashes, as in build/**/*.o")
	}
	return p, nil
}

func (p Pattern) fold(text string) string {
	if p.anyCases {
		return foldName(text)
	}
	return norm.NFC.String(text)
}

// matches takes the spellings of a typed source, and a path below it that is empty or begins with a
// slash. "./site" does not mean the only source, site, but a name in it.
func (p Pattern) matches(tops []string, below string, isOnlySource bool) bool {
	below = p.fold(below)
	pattern, isAnchored := strings.CutPrefix(p.text, "./")
	if !isAnchored {
		pattern, isAnchored = strings.CutPrefix(p.text, "/")
	}
	first, _, isPath := strings.Cut(pattern, "/")
	isWhole := func(top string) bool { return matchPath(pattern, strings.TrimPrefix(p.fold(top)+below, "/")) }
	mayBeWhole := !isOnlySource
	if isPath {
		mayBeWhole = !strings.ContainsAny(first, "*?")
	}
	if mayBeWhole && slices.ContainsFunc(tops, isWhole) {
		return true
	}
	if p.isResolved {
		return false
	}
	names := strings.TrimPrefix(below, "/")
	if isAnchored {
		return names != "" && matchPath(pattern, names)
	}
	if !meansDir(tops[0]) { // "." has no name
		names = p.fold(path.Base(tops[0])) + below
	}
	for ; names != ""; _, names, _ = strings.Cut(names, "/") {
		if matchPath(pattern, names) {
			return true
		}
	}
	return false
}

var (
	plainBraces   = strings.NewReplacer("{", `\{`, "}", `\}`)
	plainBrackets = strings.NewReplacer("{", `\{`, "}", `\}`, "[", `\[`)
)

// matchPath also takes brackets literally, for a name such as "Photos [2026]".
func matchPath(pattern, path string) bool {
	plain := plainBrackets.Replace(pattern)
	return doublestar.MatchUnvalidated(pattern, path) || doublestar.MatchUnvalidated(plain, path)
}

// listSpellings returns a typed source. For a local one, it adds the absolute path, the relative
// one, and the one without links.
func (c *copier) listSpellings(source string) []string {
	all := []string{path.Clean(source)}
	if c.fromSystem == "" || len(c.Exclude) == 0 {
		return all
	}
	here, _ := os.Getwd() // an error leaves a spelling empty
	absolute, _ := filepath.Abs(source)
	relative, _ := filepath.Rel(here, absolute)
	return append(all, filepath.ToSlash(absolute), filepath.ToSlash(relative), resolveLinks(source))
}

// resolveLinks returns the absolute path of a local file without links, or "" if there is none.
func resolveLinks(name string) string {
	absolute, _ := filepath.Abs(name) // an error leaves the path empty
	resolved, _ := filepath.EvalSymlinks(absolute)
	return filepath.ToSlash(resolved)
}

// addResolvedPatterns adds the spelling without links of each pattern that begins with a local
// directory. The source may reach that directory by another way.
func addResolvedPatterns(patterns []Pattern) []Pattern {
	all := slices.Clone(patterns)
	for _, p := range patterns {
		dir, rest := doublestar.SplitPattern(p.text)
		resolved := resolveLinks(dir)
		if dir != "." && resolved != "" {
			p.text, p.isResolved = p.fold(path.Join(resolved, rest)), true
			all = append(all, p)
		}
	}
	return all
}

func (c *copier) isExcluded(it item, isDir bool) bool {
	return slices.ContainsFunc(c.Exclude, func(p Pattern) bool {
		return (isDir || !p.onlyDirs) && p.matches(it.tops, it.below, c.hasOneSource)
	})
}
