package mountpoint

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Mount is a line of the kernel's mount table.
type Mount struct {
	Point string
	// Root is the folder of the filesystem that appears at Point: "/" for its top, and another one
	// for a bind mount of a folder, or for a subvolume of btrfs.
	Root string
	// Filesystem is the same for all mounts of a filesystem. Unlike the result of FindDevice, it
	// does not change at a subvolume.
	Filesystem uint64
}

// FindMount returns the mount on which a path lies, or would lie. It returns the zero Mount if the
// table is not available, or lacks that mount.
func FindMount(path string) Mount {
	path = ResolveLinks(path)
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil && path != filepath.Dir(path) {
		return FindMount(filepath.Dir(path))
	} else if err != nil {
		return Mount{}
	}
	defer unix.Close(fd)
	// The paths in the table do not show which mounts are hidden below others.
	about, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", fd)) // without it, no line matches
	table, _ := mountinfo.GetMounts(nil)                          // as above
	i := slices.IndexFunc(table, func(m *mountinfo.Info) bool {
		return strings.Contains(string(about), fmt.Sprintf("\nmnt_id:\t%d\n", m.ID))
	})
	if i < 0 {
		return Mount{}
	}
	m := table[i]
	return Mount{Point: m.Mountpoint, Root: m.Root, Filesystem: unix.Mkdev(uint32(m.Major), uint32(m.Minor))}
}

// IsFolder reports whether the mount shows a folder of its filesystem, and not the top.
func (m Mount) IsFolder() bool { return m.Root != "" && m.Root != "/" }

// IsOfSystem reports whether the mount's filesystem may have bare mount points.
func (m Mount) IsOfSystem() bool {
	return slices.ContainsFunc(systemDirs, func(dir string) bool { return FindMount(dir).Filesystem == m.Filesystem })
}
