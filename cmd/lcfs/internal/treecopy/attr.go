package treecopy

import (
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// acls are the extended attributes that a directory hands on to what is made in it.
var acls = []string{"system.posix_acl_access", "system.posix_acl_default"}

// plain takes away what a new file has got from its directory.
func plain(path string) {
	for _, name := range acls {
		_ = unix.Removexattr(path, name) // mostly there is none
	}
}

// ours reports whether what this process makes can have owner and mode of a file from the first
// moment.
func ours(from place) bool {
	return int(from.Uid) == os.Geteuid() && int(from.Gid) == os.Getegid() && from.Mode&0o7000 == 0
}

// dress gives an open copy the attributes of its source.
func dress(from place, copied *os.File) error {
	if err := permit(from, copied); err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, self(copied), []unix.Timespec{from.Atim, from.Mtim}, 0)
}

// permit gives it owner, mode and extended attributes.
func permit(from place, f *os.File) error {
	path, mode := self(f), from.Mode&0o7777
	if !from.dressed {
		err := unix.Chown(path, int(from.Uid), int(from.Gid))
		if errors.Is(err, unix.EPERM) {
			// as for every user but root, who may not run as another then
			mode &^= 0o6000
		} else if err != nil {
			return err
		}
	}
	if err := xattrs(from, path); err != nil {
		return err
	}
	if from.Mode&unix.S_IFMT == unix.S_IFLNK || from.dressed {
		return nil
	}
	return unix.Chmod(path, mode)
}

// xattrs copies extended attributes, access control lists among them. Those of the system's own
// that only root may set are left out for others.
func xattrs(from place, path string) error {
	src := from.dir.at(from.name)
	list, err := grown(func(b []byte) (int, error) { return unix.Llistxattr(src, b) })
	if errors.Is(err, unix.ENOTSUP) || len(list) == 0 && err == nil {
		return nil
	}
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(list), "\x00"), "\x00") {
		value, err := grown(func(b []byte) (int, error) { return unix.Lgetxattr(src, name, b) })
		if err == nil {
			err = unix.Setxattr(path, name, value, 0)
		}
		own := strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.")
		if err != nil && !errors.Is(err, unix.ENODATA) && (own || !errors.Is(err, unix.EPERM)) {
			return err
		}
	}
	return nil
}

// Xattr returns an extended attribute.
func Xattr(path, name string) ([]byte, error) {
	return grown(func(b []byte) (int, error) { return unix.Getxattr(path, name, b) })
}

// grown calls read with room for what it wants to return.
func grown(read func([]byte) (int, error)) ([]byte, error) {
	for {
		n, err := read(nil)
		if n == 0 || err != nil {
			return nil, err
		}
		b := make([]byte, n)
		n, err = read(b)
		if !errors.Is(err, unix.ERANGE) {
			return b[:max(n, 0)], err
		}
	}
}
