package systemd

import (
	"path/filepath"
	"slices"
	"strings"
)

// Line is a line of /etc/fstab with the type lcfs.
type Line struct{ Source, Point, Options string }

// Network reports whether systemd takes the line for a network mount.
func (l Line) Network() bool { return slices.Contains(strings.Split(l.Options, ","), "_netdev") }

// ParseFstab returns the lines for lcfs in the text of an fstab(5).
func ParseFstab(text string) (lines []Line) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(text) {
		f := append(strings.Fields(line), "") // the options may be missing
		if len(f) < 4 || strings.HasPrefix(f[0], "#") || f[2] != "lcfs" && f[2] != "fuse.lcfs" {
			continue
		}
		point := filepath.Clean(unescape.Replace(f[1]))
		// systemd names the unit after the real path. The mount point itself may hang.
		if parent, err := filepath.EvalSymlinks(filepath.Dir(point)); err == nil {
			point = filepath.Join(parent, filepath.Base(point))
		}
		lines = append(lines, Line{f[0], point, unescape.Replace(f[3])})
	}
	return lines
}
