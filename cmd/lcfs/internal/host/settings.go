package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/BurntSushi/toml"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// Setting is one line of the settings file, for one service.
type Setting struct {
	Section string // such as lcfs-master
	Key     string
	Value   any // a string, a bool or a []string
}

// String returns the line that makes the setting at the top of a file.
func (s Setting) String() string { return s.Section + "." + s.line() }

func (s Setting) line() string {
	b, _ := toml.Marshal(map[string]any{s.Key: s.Value}) // these types cannot fail
	return strings.TrimSpace(string(b))
}

// WriteSettings puts settings into the file at path, atomically. It keeps the file's other lines,
// its owner and its mode. If it cannot do that, it changes nothing.
func WriteSettings(path string, settings []Setting) error {
	old, err := disk.ReadSmall(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := string(old)
	for _, s := range settings {
		if text = withSetting(text, s); !hasSetting(text, s) {
			return lcfs.WithRemedy(fmt.Errorf("%s sets %s in a way that lcfs cannot change", path, s.Key),
				"edit it so that %s", s)
		}
	}
	return replaceSettings(path, text)
}

// DisableSettings turns some settings of a section into comments, and returns those that the file
// had. It treats the file as WriteSettings does.
func DisableSettings(path, section string, keys ...string) (disabled []string, err error) {
	old, err := disk.ReadSmall(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	text := string(old)
	for _, key := range keys {
		s := Setting{Section: section, Key: key}
		if s.Value, _ = lookUpSetting(text, s); s.Value == nil {
			continue
		}
		var ok bool
		if text, ok = withoutSetting(text, s); !ok {
			return nil, lcfs.WithRemedy(fmt.Errorf("%s sets %s in a way that lcfs cannot change", path, key),
				"remove %s there, and run this again", s)
		}
		disabled = append(disabled, s.String())
	}
	if len(disabled) == 0 {
		return nil, nil
	}
	return disabled, replaceSettings(path, text)
}

// withoutSetting returns text with the lines of a setting as comments.
func withoutSetting(text string, s Setting) (_ string, ok bool) {
	bom, lines := splitLines(text)
	at, found, _ := findLine(lines, s)
	for ; found && at < len(lines); at++ { // a list may go on for several lines
		lines[at] = "# " + lines[at]
		text = bom + strings.Join(lines, "")
		if value, err := lookUpSetting(text, s); err == nil {
			return text, value == nil
		}
	}
	return "", false
}

func replaceSettings(path, text string) error {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	mode, uid, gid := fs.FileMode(0o644), os.Geteuid(), os.Getegid()
	if info, err := os.Stat(path); err == nil {
		owner := info.Sys().(*syscall.Stat_t)
		mode, uid, gid = info.Mode(), int(owner.Uid), int(owner.Gid)
	}
	return disk.ReplaceBy(filepath.Dir(path), path, func(f *os.File) error {
		_, err := f.WriteString(text)
		return errors.Join(err, f.Chown(uid, gid), f.Chmod(mode))
	})
}

var header = regexp.MustCompile(`^\s*\[\s*([^\]\s]*)\s*\]\s*(#.*)?\s*$`)

// withSetting returns text with the setting in place of an earlier line for it. Without such a
// line, the setting goes below its section's header, or else to the top.
func withSetting(text string, s Setting) string {
	bom, lines := splitLines(text)
	end := "\n"
	if strings.Contains(text, "\r\n") {
		end = "\r\n"
	}
	at, found, inSection := findLine(lines, s)
	line := s.String()
	if inSection {
		line = s.line()
		lines[at-1] = strings.TrimRight(lines[at-1], "\r\n") + end
	}
	if found {
		lines = slices.Delete(lines, at, at+1)
	}
	return bom + strings.Join(slices.Insert(lines, at, line+end), "")
}

func splitLines(text string) (bom string, lines []string) {
	bom = text[:len(text)-len(strings.TrimPrefix(text, "\ufeff"))]
	return bom, slices.Collect(strings.Lines(text[len(bom):]))
}

// findLine returns the index of a setting's line, or else the place for a new one. inSection says
// that the index is below the header of the setting's section.
func findLine(lines []string, s Setting) (at int, found, inSection bool) {
	section := ""
	for i, l := range lines {
		key, _, _ := strings.Cut(l, "=")
		key = strings.Join(strings.Fields(key), "")
		if h := header.FindStringSubmatch(l); h != nil {
			if section = h[1]; section == s.Section {
				at, inSection = i+1, true
			}
		} else if section == "" && key == s.Section+"."+s.Key || section == s.Section && key == s.Key {
			return i, true, inSection
		}
	}
	return at, false, inSection
}

// hasSetting reports whether text is TOML in which the setting has its value.
func hasSetting(text string, s Setting) bool {
	value, err := lookUpSetting(text, s)
	return err == nil && Setting{s.Section, s.Key, value}.line() == s.line()
}

// lookUpSetting returns the value that text gives to the key of s, or nil.
func lookUpSetting(text string, s Setting) (any, error) {
	var all map[string]any
	_, err := toml.Decode(text, &all)
	section, _ := all[s.Section].(map[string]any)
	return section[s.Key], err
}
