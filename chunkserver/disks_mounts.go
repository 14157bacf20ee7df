package chunkserver

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/disk"
)

// mountsFile is a note with a JSON object: the mount point that each directory had as a disk.
const mountsFile = "mounts"

// systemDirs lie on the system's disk, or on filesystems that hold mount points.
var systemDirs = []string{"/usr", "/var", "/var/lib", "/home", "/opt", "/srv", "/mnt", "/media", "/run", "/tmp"}

// IsNewDisk reports whether Run would make dir a disk of the server. That holds for an empty or
// missing directory, unless it may be the bare mount point of a disk that is away.
func (c *Config) IsNewDisk(dir string) bool {
	isEmpty, _ := store.Check(dir, store.Owner{}) // any owner may have an empty directory
	return isEmpty && c.hasOwnFilesystem(dir)
}

// hasOwnFilesystem reports whether a disk is mounted for dir, at dir or above it.
func (c *Config) hasOwnFilesystem(dir string) bool {
	device, point := findDevice(dir), findMountPoint(dir)
	if device == findDevice("/") {
		return false
	}
	if point == resolveLinks(dir) {
		return true
	}
	wasFurtherDown := c.ListUnmountedDisks()[dir] != ""
	isListedAndAway := c.CheckMounted != nil && c.CheckMounted(dir) != nil
	if wasFurtherDown || isListedAndAway {
		return false
	}
	taken := slices.Clone(systemDirs)
	for _, other := range c.Disks {
		for at := resolveLinks(other); other != dir && at != filepath.Dir(at); at = filepath.Dir(at) {
			taken = append(taken, at)
		}
	}
	return !slices.ContainsFunc(taken, func(path string) bool { return findDevice(path) == device })
}

// ListUnmountedDisks returns the directories that were disks of the server at its last start, and
// whose filesystems are not mounted now, with their mount points. They need not be among c.Disks.
func (c *Config) ListUnmountedDisks() map[string]string {
	points := readMountPoints(c.Disks)
	maps.DeleteFunc(points, func(dir, noted string) bool {
		above := strings.TrimSuffix(findMountPoint(dir), "/") + "/"
		return noted == above || !strings.HasPrefix(noted, above)
	})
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
			points[dir] = findMountPoint(dir)
		}
	}
	b, _ := json.Marshal(points) // strings always marshal
	return b
}

// findMountPoint returns the top of the filesystem on which a path lies, or would lie.
func findMountPoint(path string) string {
	point, device := resolveLinks(path), findDevice(path)
	for point != "/" && findDevice(filepath.Dir(point)) == device {
		point = filepath.Dir(point)
	}
	return point
}

// resolveLinks returns the full path, without symbolic links in the part that exists.
func resolveLinks(path string) string {
	path, _ = filepath.Abs(path) // fails only without a working directory
	real, _ := filepath.EvalSymlinks(path)
	if _, err := os.Stat(path); err != nil && path != filepath.Dir(path) {
		real = filepath.Join(resolveLinks(filepath.Dir(path)), filepath.Base(path))
	}
	return cmp.Or(real, path)
}

// findDevice returns the filesystem on which a path lies, or would lie.
func findDevice(path string) uint64 {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return st.Dev
}
