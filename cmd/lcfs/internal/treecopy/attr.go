package treecopy

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// acls lists the extended attributes that new files inherit from their directory.
var acls = []string{"system.posix_acl_access", "system.posix_acl_default"}

// removeInheritedACLs removes the access control lists that a new file has inherited.
func removeInheritedACLs(path string) {
	for _, name := range acls {
		_ = unix.Removexattr(path, name) // usually there is none
	}
}

// canCreateWithFinalOwner reports whether this process can create the copy with its final owner and
// mode.
func canCreateWithFinalOwner(from sourceFile) bool {
	return int(from.Uid) == os.Geteuid() && int(from.Gid) == os.Getegid() && from.Mode&0o7000 == 0
}

// copyAttributes gives an open copy the attributes of its source, which is open as src.
func copyAttributes(from sourceFile, src, copied *os.File) error {
	if err := copyPermissions(from, src, copied); err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, procFDPath(copied), []unix.Timespec{from.Atim, from.Mtim}, 0)
}

// copyPermissions gives an open copy the owner, mode and extended attributes of its source, which
// is open as src. The source's name may lead to another file by now.
func copyPermissions(from sourceFile, src, copied *os.File) error {
	if like := from.like; like != nil {
		f, err := like.dir.openExpectedFile(like.name, like.Stat_t, unix.O_PATH)
		if err != nil {
			return err
		}
		defer f.Close()
		from, src = *like, f
	}
	path, mode := procFDPath(copied), from.Mode&0o7777
	if !from.dressed {
		err := unix.Chown(path, int(from.Uid), int(from.Gid))
		if errors.Is(err, unix.EPERM) && !from.exact {
			// Only root may give files away, but a member may give them to a group.
			if mode &^= unix.S_ISUID; unix.Chown(path, -1, int(from.Gid)) != nil {
				from.regrouped, mode = true, narrowMode(mode, src)
			}
		} else if err != nil {
			return err
		}
	}
	if err := copyXattrs(from, procFDPath(src), path); err != nil {
		return err
	}
	if from.Mode&unix.S_IFMT == unix.S_IFLNK || from.dressed {
		return nil
	}
	if is := new(unix.Stat_t); mode&unix.S_ISGID != 0 && unix.Stat(path, is) == nil && is.Mode&0o7777 == mode {
		return nil // see lendsGroup
	}
	return unix.Chmod(path, mode)
}

// narrowMode returns the mode for a copy of src that has another group. Users move between the
// group and the others, so both get only their common rights.
func narrowMode(mode uint32, src *os.File) uint32 {
	if list, _ := Xattr(procFDPath(src), acls[0]); len(list) > 0 { // the group's bits are its mask
		return mode&^(unix.S_ISGID|0o007) | narrowACL(list)
	}
	return mode&^(unix.S_ISGID|0o077) | (mode>>3&mode&7)*0o011
}

// The tags of an access control list. The layout is that of linux/posix_acl_xattr.h.
const tagGroup, tagNamedGroup, tagMask, tagOther = 0x04, 0x08, 0x10, 0x20

// closeACL gives rights to the owner alone, in place, as chmod does.
func closeACL(list []byte) {
	for i := 4; i+8 <= len(list); i += 8 {
		if list[i] == tagMask || list[i] == tagOther {
			list[i+2] = 0
		}
	}
}

// narrowACL does to an access control list what narrowMode does, in place, and returns the others'
// rights. Named users and groups keep theirs.
func narrowACL(list []byte) uint32 {
	var denied [256]byte // by tag
	for i := 4; i+8 <= len(list); i += 8 {
		denied[list[i]] |= ^list[i+2]
	}
	common := ^(denied[tagGroup] | denied[tagMask] | denied[tagOther])
	for i := 4; i+8 <= len(list); i += 8 {
		switch list[i] {
		case tagGroup:
			list[i+2] = common &^ denied[tagNamedGroup] // a user may be in both groups
		case tagOther:
			list[i+2] = common
		}
	}
	return uint32(common & 7)
}

// isOutsideGroup reports whether this user may not give files to a group. Every chmod by such a
// user clears the set-group-ID bit of the group's files.
func isOutsideGroup(gid uint32) bool {
	groups, _ := os.Getgroups()
	return os.Geteuid() != 0 && !slices.Contains(append(groups, os.Getegid()), int(gid))
}

// lendsGroup reports whether new files in d inherit a group that this user cannot give them.
func (d *Dir) lendsGroup(gid uint32) bool {
	var is unix.Stat_t
	return isOutsideGroup(gid) && unix.Fstat(d.Fd(), &is) == nil && is.Mode&0o2700 == 0o2700 && is.Gid == gid
}

// lacksACL reports whether a name surely lacks an access control list.
func (d *Dir) lacksACL(name, list string) bool {
	_, err := unix.Lgetxattr(d.procPath(name), list, nil)
	return errors.Is(err, unix.ENODATA)
}

// matchPermissions gives a file the owner, the mode and exactly the extended attributes of another.
func matchPermissions(like, to sourceFile) error {
	f, err := to.dir.openExpectedFile(to.name, to.Stat_t, unix.O_PATH)
	if err != nil {
		return err
	}
	defer f.Close()
	src, err := like.dir.openExpectedFile(like.name, like.Stat_t, unix.O_PATH)
	if err != nil {
		return err
	}
	defer src.Close()
	wanted, err := listXattrs(procFDPath(src))
	if err != nil {
		return err
	}
	names, err := listXattrs(procFDPath(f))
	for _, name := range names {
		if err == nil && !slices.Contains(wanted, name) {
			err = unix.Removexattr(procFDPath(f), name)
		}
	}
	if err != nil {
		return err
	}
	return copyPermissions(like, src, f)
}

func listXattrs(path string) ([]string, error) {
	list, err := readWithGrowingBuffer(func(b []byte) (int, error) { return unix.Listxattr(path, b) })
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	return strings.FieldsFunc(string(list), func(c rune) bool { return c == 0 }), err
}

// copyXattrs copies extended attributes, including access control lists. For users other than root
// it skips the attributes that only root may set.
func copyXattrs(from sourceFile, src, path string) error {
	names, err := listXattrs(src)
	if err != nil {
		return err
	}
	if i := slices.Index(names, acls[0]); i >= 0 { // last, as it may forbid writing the others
		names = append(slices.Delete(names, i, i+1), acls[0])
	}
	for _, name := range names {
		value, err := Xattr(src, name)
		if from.regrouped && slices.Contains(acls, name) {
			narrowACL(value)
		}
		if name == acls[0] && from.Mode&0o077 == 0 { // the list must not open it until the chmod
			closeACL(value)
		}
		if err == nil {
			err = unix.Setxattr(path, name, value, 0)
		}
		own := strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.")
		if err != nil && !errors.Is(err, unix.ENODATA) && (own || from.exact || !errors.Is(err, unix.EPERM)) {
			return err
		}
	}
	return nil
}

// Xattr returns an extended attribute.
func Xattr(path, name string) ([]byte, error) {
	return readWithGrowingBuffer(func(b []byte) (int, error) { return unix.Getxattr(path, name, b) })
}

// readWithGrowingBuffer calls read with a buffer that is large enough for the result.
func readWithGrowingBuffer(read func([]byte) (int, error)) ([]byte, error) {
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
