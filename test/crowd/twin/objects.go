package twin

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The steps of this file work on any object, in any state and by any way.

// onAnyObject returns a step that chooses the object for a call.
func onAnyObject(call func(*twin, target)) func(*twin) {
	return func(t *twin) { call(t, t.chooseObject()) }
}

func (t *twin) stat() {
	x := t.chooseObject()
	t.compareResults(fmt.Sprint("stat ", x), func(s *side) (any, error) {
		var st unix.Stat_t
		dir, path, flags := s.dirPathAndFlags(x)
		err := unix.Fstatat(dir, path, &st, flags)
		return s.describeAttrs(&st), err
	})
}

// modes have the setgid bit only if the group may execute; see "setgid" in
// docs/reference/semantics.md.
var modes = []uint32{0o777, 0o777, 0o666, 0o755, 0o644, 0o700, 0o444, 0o1777, 0o2777, 0o4777, 0o6775}

func (t *twin) chmod(x target) {
	mode := pickOne(t, modes...)
	t.compareErrors(fmt.Sprintf("chmod %v %o", x, mode), func(s *side) error {
		if x.way == byDescriptor {
			return unix.Fchmod(s.fds[x.slot], mode)
		}
		dir, path := s.dirAndPath(x)
		return unix.Fchmodat(dir, path, mode, 0)
	})
}

func (t *twin) chown(x target) {
	user, group := pickOne(t, -1, 0, alice, bob), pickOne(t, -1, 0, alice, bob)
	if user == -1 && group == -1 { // keeps the set-ID bits; see docs/reference/semantics.md
		return
	}
	t.compareErrors(fmt.Sprintf("chown %v %d:%d", x, user, group), func(s *side) error {
		dir, path, flags := s.dirPathAndFlags(x)
		return unix.Fchownat(dir, path, user, group, flags)
	})
}

// setTimes mostly sets old times, so that later steps show whether a call changes them.
func (t *twin) setTimes() {
	x, times := t.chooseObject(), make([]unix.Timespec, 2)
	for i := range times {
		old := unix.NsecToTimespec(t.Int64N(longAgo.UnixNano()) - 1e17)
		now, omit := unix.Timespec{Nsec: unix.UTIME_NOW}, unix.Timespec{Nsec: unix.UTIME_OMIT}
		times[i] = pickOne(t, old, old, old, old, now, omit)
	}
	t.compareErrors(fmt.Sprint("utimensat ", x, times), func(s *side) error {
		dir, path, flags := s.dirPathAndFlags(x)
		return unix.UtimesNanoAt(dir, path, times, flags)
	})
}

func (t *twin) access(x target) {
	mode := t.Uint32N(8)
	t.compareErrors(fmt.Sprint("access ", x, " ", mode), func(s *side) error {
		dir, path, flags := s.dirPathAndFlags(x)
		return unix.Faccessat2(dir, path, mode, flags|unix.AT_EACCESS)
	})
}

const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
)

// xattrs are few and short: ext4 has one block for all attributes of an inode.
var xattrs = []string{"user.a", "user.b", "trusted.c"}

func (t *twin) setXattr() {
	x, name, value := t.chooseObject(), pickOne(t, xattrs...), t.chooseBytes(pickOne[int64](t, 0, 5, 600))
	flags := pickOne(t, 0, 0, unix.XATTR_CREATE, unix.XATTR_REPLACE)
	t.compareErrors(fmt.Sprintf("setxattr %v %s, %d bytes, flags %d", x, name, len(value), flags),
		func(s *side) error { return s.setXattr(x, name, value, flags) })
}

func (s *side) setXattr(x target, name string, value []byte, flags int) error {
	if x.way == byDescriptor {
		return unix.Fsetxattr(s.fds[x.slot], name, value, flags)
	}
	return unix.Setxattr(s.path(x), name, value, flags)
}

// setACL sets a list that lets the group execute, for the reason given at modes.
func (t *twin) setACL(x target) {
	const owner, user, group, mask, others, noID = 1, 2, 4, 16, 32, 1<<32 - 1
	name := pickOne(t, accessACL, accessACL, defaultACL)
	entries := [][3]uint32{{owner, 7, noID}, {user, t.Uint32N(8), alice}, {group, t.Uint32N(8) | 1, noID},
		{mask, t.Uint32N(8) | 1, noID}, {others, t.Uint32N(8), noID}}
	if t.oneIn(4) { // the mode can say as much
		entries = [][3]uint32{entries[0], entries[2], entries[4]}
	}
	value := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range entries {
		value = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(value, e[0]|e[1]<<16), e[2])
	}
	t.compareErrors(fmt.Sprintf("setxattr %v %s %x", x, name, value), func(s *side) error { return s.setXattr(x, name, value, 0) })
}

func (t *twin) removeXattr() {
	x, name := t.chooseObject(), pickOne(t, pickOne(t, xattrs...), pickOne(t, accessACL, defaultACL))
	t.compareErrors(fmt.Sprint("removexattr ", x, " ", name), func(s *side) error {
		if x.way == byDescriptor {
			return unix.Fremovexattr(s.fds[x.slot], name)
		}
		return unix.Removexattr(s.path(x), name)
	})
}

func (t *twin) readXattrs(x target) {
	t.statIfChangedElsewhere(x) // the kernel keeps access control lists; see docs/reference/semantics.md
	t.compareResults(fmt.Sprint("read the xattrs of ", x), func(s *side) (any, error) { return s.describeXattrs(x) })
}

func (s *side) describeXattrs(x target) (string, error) {
	path, list, get := s.path(x), unix.Llistxattr, unix.Lgetxattr
	if x.way == byDescriptor || x.way == byProc {
		list, get = unix.Listxattr, unix.Getxattr
	}
	b := make([]byte, page)
	n, err := list(path, b)
	if err != nil {
		return "", err
	}
	all := strings.FieldsFunc(string(b[:n]), func(r rune) bool { return r == 0 })
	slices.Sort(all)
	for i, name := range all {
		n, err := get(path, name, b)
		all[i] = fmt.Sprintf("%s (%v)", name, outcome{describeBytes(b[:max(n, 0)]), err})
	}
	return strings.Join(all, " "), nil
}

func (t *twin) truncate(x target) {
	size := pickOne(t, 0, t.chooseSize(), t.chooseSize())
	t.compareErrors(fmt.Sprint("truncate ", x, " ", size), func(s *side) error {
		if x.way == byDescriptor {
			return unix.Ftruncate(s.fds[x.slot], size)
		}
		return unix.Truncate(s.path(x), size)
	})
}

func (t *twin) readLink() {
	x := t.chooseObject()
	if x.way == byProc { // that link contains the side's directory
		x.way = byDescriptor
	}
	t.compareResults(fmt.Sprint("readlink ", x), func(s *side) (any, error) {
		b := make([]byte, page)
		dir, path, _ := s.dirPathAndFlags(x)
		n, err := unix.Readlinkat(dir, path, b)
		return string(b[:max(n, 0)]), err
	})
}

func (t *twin) list() {
	x := t.chooseObject()
	t.compareResults(fmt.Sprint("list ", x), func(s *side) (any, error) {
		if x.way == byDescriptor && t.held[x.slot].kind == unix.S_IFDIR {
			return describeNames(s.fds[x.slot])
		}
		dir, path := s.dirAndPath(x)
		fd, err := unix.Openat(dir, path, unix.O_DIRECTORY, 0)
		if err != nil {
			return nil, err
		}
		listed, err := describeNames(fd)
		return listed, errors.Join(err, unix.Close(fd))
	})
}
