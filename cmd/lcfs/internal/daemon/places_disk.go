package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/pkg/mountpoint"
)

// Location is the place of a directory on a disk.
type Location struct {
	// ID has the filesystem's type, its UUID if statfs(2) derives an id from one, and the
	// directory's path from the top of the filesystem. It has no device number, which may change at
	// a boot. In a container, the path is that of the bind mount's source.
	ID string
	// Disk names the filesystem for a person.
	Disk string
}

// FindLocation returns where a directory lies, or would lie. It reports false if the mount table
// does not tell, as in some chroots.
func FindLocation(dir string) (Location, bool) {
	dir = mountpoint.ResolveLinks(dir)
	fd, err := openNearestDir(dir)
	if err != nil {
		return Location{}, false
	}
	defer unix.Close(fd)
	info, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", fd)) // without it no mount matches
	for _, m := range listPlaces("") {
		below, isBelow := Below(m.point, dir)
		if isBelow && strings.Contains(string(info), "\nmnt_id:\t"+m.id+"\n") {
			return Location{ID: fmt.Sprintf("%s %s %q", m.kind, readStableID(fd, m.kind), filepath.Join(m.root, below)),
				Disk: fmt.Sprintf("%s on %s", m.source, m.point)}, true
		}
	}
	return Location{}, false
}

// openNearestDir opens dir, or the nearest of its parents that exists, with O_PATH.
func openNearestDir(dir string) (int, error) {
	for ; ; dir = filepath.Dir(dir) {
		fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err == nil || dir == filepath.Dir(dir) {
			return fd, err
		}
	}
}

// readStableID returns the id of a filesystem, or "-" for a type whose id may change at a boot.
func readStableID(fd int, kind string) string {
	var st unix.Statfs_t
	switch kind {
	case "ext2", "ext3", "ext4", "btrfs", "zfs":
		if unix.Fstatfs(fd, &st) == nil {
			return fmt.Sprintf("%08x%08x", uint32(st.Fsid.Val[0]), uint32(st.Fsid.Val[1]))
		}
	}
	return "-"
}
