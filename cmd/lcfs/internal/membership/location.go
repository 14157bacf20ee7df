//go:build linux && !portable

package membership

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/disk"
)

// locationFile returns the file of a membership that records where the data directory data has
// lain. Each path has a file of its own, so a mounted copy does not replace the original's record.
func locationFile(dir, data string) string {
	sum := sha256.Sum256([]byte(data))
	return filepath.Join(dir, fmt.Sprintf("disk-%x", sum[:4]))
}

// KeepLocation records on which filesystem the data directory of a mount's own cluster lies. Errors
// are ignored, because a full disk must not prevent the mount.
func (m *Membership) KeepLocation(data string) {
	at, isKnown := daemon.FindLocation(data)
	path, record := locationFile(m.Dir, data), at.ID+"\n"+at.Disk+"\n"
	if was, _ := disk.ReadSmall(path); isKnown && string(was) != record {
		_ = disk.Replace(path, []byte(record))
	}
}

// FindAbsentDisk names the disk on which this machine has had a volume at the path data, if that
// path leads to another filesystem now. It also returns the files that say so, or none.
func FindAbsentDisk(stateDir, data string) (name string, records []string) {
	now, isKnown := daemon.FindLocation(data)
	for _, dir := range settings.ListMembershipDirs(stateDir) {
		path := locationFile(dir, data)
		record, _ := disk.ReadSmall(path) // a volume that was never there has none
		id, was, isWhole := strings.Cut(strings.TrimSpace(string(record)), "\n")
		if isKnown && isWhole && id != now.ID {
			name, records = was, append(records, path)
		}
	}
	return name, records
}
