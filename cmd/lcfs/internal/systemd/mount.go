package systemd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Mount describes what one mount needs of the machine.
type Mount struct {
	Point   string
	Dirs    []string // directories in which its process keeps data and keys
	Network bool     // a network mount, not a local one
}

// servers are the units that a network mount may use on its own machine.
const servers = "lcfs-master.service lcfs-chunkserver.service"

// Unit returns the name of the mount unit.
func (m Mount) Unit() string { return escapePath(m.Point) + ".mount" }

// DropIn returns the text of a drop-in that makes a mount's unit wait for its disks and servers.
func (m Mount) DropIn() string {
	text := "[Unit]\nRequiresMountsFor=" + strings.ReplaceAll(quoteWords(withSymlinkTargets(m.Dirs)...), "%", "%%") + "\n"
	if m.Network {
		text += "After=" + servers + "\n"
	}
	return text
}

// withSymlinkTargets adds the places to which symbolic links in dirs lead, because
// RequiresMountsFor follows no link. The targets need not exist, as their disks may not be mounted
// yet.
func withSymlinkTargets(dirs []string) []string {
	all := slices.Clone(dirs)
	for _, dir := range dirs {
		for link := dir; link != filepath.Dir(link); link = filepath.Dir(link) {
			target, err := os.Readlink(link)
			if err != nil {
				continue
			}
			if !filepath.IsAbs(target) {
				target = filepath.Join(filepath.Dir(link), target)
			}
			all = append(all, filepath.Join(target, strings.TrimPrefix(dir, link)))
		}
	}
	return all
}

// quoteWords joins words to a list in the syntax of systemd.syntax(7).
func quoteWords(words ...string) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, `"`+escape.Replace(word)+`"`)
	}
	return strings.Join(quoted, " ")
}

// escapePath turns an absolute path into a part of a unit's name, as 'systemd-escape --path' does.
func escapePath(path string) string {
	path = strings.Trim(filepath.Clean(path), "/")
	if path == "" {
		return "-"
	}
	var name strings.Builder
	for i, c := range []byte(path) {
		switch {
		case c == '/':
			name.WriteByte('-')
		case c == '_', c == ':', c == '.' && i > 0, '0' <= c && c <= '9', 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z':
			name.WriteByte(c)
		default:
			fmt.Fprintf(&name, `\x%02x`, c)
		}
	}
	return name.String()
}
