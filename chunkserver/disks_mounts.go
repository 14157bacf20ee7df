package chunkserver

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"

	"lcfs/chunkserver/internal/store"
	"lcfs/internal/mountpoint"
	"lcfs/pkg/disk"
)

// mountsFile is a note with a JSON object: the mount point that each directory had as a disk.
const mountsFile = "mounts"

// IsNewDisk reports whether Run would make dir a disk of the server. That holds for an empty or
// missing directory, unless it may be the bare mount point of a disk that is away.
func (c *Config) IsNewDisk(dir string) bool {
	isEmpty, _ := store.Check(dir, store.Owner{}) // any owner may have an empty directory
	return isEmpty && c.hasOwnFilesystem(dir)
}

// hasOwnFilesystem reports whether a disk is mounted for dir, at dir or above it.
func (c *Config) hasOwnFilesystem(dir string) bool {
	device, point := mountpoint.FindDevice(dir), mountpoint.Find(dir)
	if device == mountpoint.FindDevice("/") {
		return false
	}
	if point == mountpoint.ResolveLinks(dir) {
		return true
	}
	wasFurtherDown := c.ListUnmountedDisks()[dir] != ""
	isListedAndAway := c.CheckMounted != nil && c.CheckMounted(dir) != nil
	if wasFurtherDown || isListedAndAway || mountpoint.IsOnSystemDisk(dir) {
		return false
	}
	var taken []string
	for _, other := range c.Disks {
		for at := mountpoint.ResolveLinks(other); other != dir && at != filepath.Dir(at); at = filepath.Dir(at) {
			taken = append(taken, at)
		}
	}
	return !slices.ContainsFunc(taken, func(path string) bool { return mountpoint.FindDevice(path) == device })
}

// ListUnmountedDisks returns the directories that were disks of the server at its last start, and
// whose filesystems are not mounted now, with their mount points. They need not be among c.Disks.
func (c *Config) ListUnmountedDisks() map[string]string {
	points := readMountPoints(c.Disks)
	maps.DeleteFunc(points, func(dir, noted string) bool { return !mountpoint.IsUnmounted(dir, noted) })
	return points
}

// readMountPoints returns the mount points that the disks have noted. If they differ, the deepest
// one counts, as it lets the server adopt the fewest directories.
func readMountPoints(disks []string) map[string]string {
	all := map[string]string{}
	for _, dir := range disks {
		var noted map[string]string
		b, _ := disk.ReadSmall(filepath.Join(dir, mountsFile))
		_ = json.Unmarshal(b, &noted) // the other disks make up for a missing or damaged note
		for path, point := range noted {
			if len(point) > len(all[path]) {
				all[path] = point
			}
		}
	}
	return all
}

// formatMountPoints returns the note for mountsFile. A disk that cannot be used keeps its entry.
func formatMountPoints(disks []string, unusable map[string]store.Sick) []byte {
	noted, points := readMountPoints(disks), map[string]string{}
	for _, dir := range disks {
		points[dir] = noted[dir]
		if !unusable[dir].Failed {
			points[dir] = mountpoint.Find(dir)
		}
	}
	b, _ := json.Marshal(points) // strings always marshal
	return b
}
