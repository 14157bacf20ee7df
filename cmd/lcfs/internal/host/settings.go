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
	Value   any // a string or a []string
}

// String returns the line that makes the setting at the top of a file.
func (s Setting) String() string { return s.Section + "." + s.line() }

func (s Setting) line() string {
	b, _ := toml.Marshal(map[string]any{s.Key: s.Value}) // texts cannot fail
	return strings.TrimSpace(string(b))
}

// WriteSettings puts settings into the file at path, atomically. It keeps the file's other lines,
// its owner and its mode. If it cannot do that, it changes nothing.
func WriteSettings(path string, settings []Setting) error {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	old, err := os.ReadFile(path)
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
	bom := text[:len(text)-len(strings.TrimPrefix(text, "\ufeff"))]
	lines := slices.Collect(strings.Lines(text[len(bom):]))
	end := "\n"
	if strings.Contains(text, "\r\n") {
		end = "\r\n"
	}
	at, replaced, line, section := 0, 0, s.String(), ""
	for i, l := range lines {
		key, _, _ := strings.Cut(l, "=")
		key = strings.Join(strings.Fields(key), "")
		if h := header.FindStringSubmatch(l); h != nil {
			if section = h[1]; section == s.Section {
				lines[i] = strings.TrimRight(l, "\r\n") + end
				at, line = i+1, s.line()
			}
		} else if section == "" && key == s.Section+"."+s.Key || section == s.Section && key == s.Key {
			at, replaced = i, 1
			break
		}
	}
	return bom + strings.Join(slices.Replace(lines, at, at+replaced, line+end), "")
}

// hasSetting reports whether text is TOML in which the setting has its value.
func hasSetting(text string, s Setting) bool {
	var all map[string]any
	if _, err := toml.Decode(text, &all); err != nil {
		return false
	}
	section, _ := all[s.Section].(map[string]any)
	return Setting{s.Section, s.Key, section[s.Key]}.line() == s.line()
}
