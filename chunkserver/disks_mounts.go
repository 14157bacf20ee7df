package chunkserver

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/disk"
	"lcfs/pkg/mountpoint"
)

// These notes are JSON objects with a value for each directory, as of the last start with that
// disk.
const (
	mountsFile = "mounts"      // the mount point
	rootsFile  = "mount-roots" // mountpoint.Mount.Root, unless it is the top of the filesystem
)

// IsNewDisk reports whether Run would make dir a disk of the server. That holds for an empty or
// missing directory, unless it may be the bare mount point of a disk that is away.
func (c *Config) IsNewDisk(dir string) bool {
	isEmpty, _ := store.Check(dir, store.Owner{}) // any owner may have an empty directory
	return isEmpty && c.hasOwnFilesystem(dir)
}

// hasOwnFilesystem reports whether a disk is mounted for dir, at dir or above it.
func (c *Config) hasOwnFilesystem(dir string) bool {
	mount := mountpoint.FindMount(dir)
	if mount.Point == "" || mount.Filesystem == mountpoint.FindMount("/").Filesystem {
		return false
	}
	if mount.IsFolder() && mount.Root != readMountRoots(c.Disks)[dir] {
		return false
	}
	if mount.Point == mountpoint.ResolveLinks(dir) {
		return true
	}
	wasFurtherDown := c.ListUnmountedDisks()[dir] != ""
	isListedAndAway := c.CheckMounted != nil && c.CheckMounted(dir) != nil
	if wasFurtherDown || isListedAndAway || mount.IsOfSystem() {
		return false
	}
	var taken []string
	for _, other := range c.Disks {
		for at := mountpoint.ResolveLinks(other); other != dir && at != filepath.Dir(at); at = filepath.Dir(at) {
			taken = append(taken, at)
		}
	}
	return !slices.ContainsFunc(taken, func(path string) bool {
		return mountpoint.FindMount(path).Filesystem == mount.Filesystem
	})
}

// describeMount says why the filesystem of dir does not count as its own.
func describeMount(dir string) string {
	if mount := mountpoint.FindMount(dir); mount.IsFolder() {
		return fmt.Sprintf("%s shows only the folder %s of a filesystem, which may be a bare mount point "+
			"(see 'The disks of a chunkserver' in docs/reference/servers.md)", mount.Point, mount.Root)
	}
	return "no disk of its own is mounted there"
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
		for path, point := range readNote(dir, mountsFile) {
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

// readNote returns the content of mountsFile or rootsFile on one disk, or nil.
func readNote(dir, name string) (noted map[string]string) {
	b, _ := disk.ReadSmall(filepath.Join(dir, name))
	_ = json.Unmarshal(b, &noted) // the other disks make up for a missing or damaged note
	return noted
}

// readMountRoots returns the roots on which all notes agree, or nil if no disk has that note. A
// disk that was away may have an old one.
func readMountRoots(disks []string) (agreed map[string]string) {
	for _, dir := range disks {
		noted := readNote(dir, rootsFile)
		if agreed == nil {
			agreed = noted
		} else if noted != nil {
			maps.DeleteFunc(agreed, func(path, root string) bool { return noted[path] != root })
		}
	}
	return agreed
}

// saveMountRoots writes rootsFile, unless no disk has ever been a mounted folder. A disk that
// cannot be used keeps its entry.
func saveMountRoots(st *store.Store, disks []string, unusable map[string]store.Sick) error {
	noted, roots := readMountRoots(disks), map[string]string{}
	for _, dir := range disks {
		mount := mountpoint.Mount{Root: noted[dir]}
		if !unusable[dir].Failed {
			mount = mountpoint.FindMount(dir)
		}
		if mount.IsFolder() {
			roots[dir] = mount.Root
		}
	}
	if noted == nil && len(roots) == 0 {
		return nil
	}
	b, _ := json.Marshal(roots) // strings always marshal
	return st.SaveNote(rootsFile, b)
}
