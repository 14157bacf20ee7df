package mountpoint

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// systemDirs lie on the system's disk, or on filesystems that hold mount points.
var systemDirs = []string{"/", "/usr", "/var", "/var/lib", "/home", "/opt", "/srv", "/mnt", "/media", "/run", "/tmp"}

// IsOnSystemDisk reports whether a path lies on a filesystem that may have bare mount points.
func IsOnSystemDisk(path string) bool {
	device := FindDevice(path)
	return slices.ContainsFunc(systemDirs, func(dir string) bool { return FindDevice(dir) == device })
}

// IsUnmounted reports whether a path now lies on a filesystem above the one that it had, which was
// mounted at noted.
func IsUnmounted(path, noted string) bool {
	above := strings.TrimSuffix(Find(path), "/") + "/"
	return noted != above && strings.HasPrefix(noted, above)
}

// Find returns the top of the filesystem on which a path lies, or would lie.
func Find(path string) string {
	point, device := ResolveLinks(path), FindDevice(path)
	for point != "/" && FindDevice(filepath.Dir(point)) == device {
		point = filepath.Dir(point)
	}
	return point
}

// ResolveLinks returns the full path, without symbolic links in the part that exists.
func ResolveLinks(path string) string {
	path, _ = filepath.Abs(path) // fails only without a working directory
	real, _ := filepath.EvalSymlinks(path)
	if _, err := os.Stat(path); err != nil && path != filepath.Dir(path) {
		real = filepath.Join(ResolveLinks(filepath.Dir(path)), filepath.Base(path))
	}
	return cmp.Or(real, path)
}

// FindDevice returns the filesystem on which a path lies, or would lie.
func FindDevice(path string) uint64 {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return st.Dev
}
