package systemd

import (
	"iter"
	"path/filepath"
	"slices"
	"strings"
)

// Line is a line of /etc/fstab.
type Line struct{ Source, Point, Options string }

// Network reports whether systemd takes the line for a network mount.
func (l Line) Network() bool { return slices.Contains(strings.Split(l.Options, ","), "_netdev") }

// FstabEntries yields the filesystem type and the line for each entry in the text of an fstab(5).
func FstabEntries(text string) iter.Seq2[string, Line] {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	return func(yield func(string, Line) bool) {
		for line := range strings.Lines(text) {
			f := append(strings.Fields(line), "") // the options may be missing
			if len(f) < 4 || strings.HasPrefix(f[0], "#") {
				continue
			}
			if !yield(f[2], Line{f[0], filepath.Clean(unescape.Replace(f[1])), unescape.Replace(f[3])}) {
				return
			}
		}
	}
}

// ParseFstab returns the lines for lcfs in the text of an fstab(5).
func ParseFstab(text string) (lines []Line) {
	for kind, line := range FstabEntries(text) {
		if kind != "lcfs" && kind != "fuse.lcfs" {
			continue
		}
		// systemd names the unit after the real path. The mount point itself may hang.
		if parent, err := filepath.EvalSymlinks(filepath.Dir(line.Point)); err == nil {
			line.Point = filepath.Join(parent, filepath.Base(line.Point))
		}
		lines = append(lines, line)
	}
	return lines
}
