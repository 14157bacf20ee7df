package treecopy

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Remove removes name from d, with all below it. A missing name is no error. If something is
// mounted inside, Remove leaves its files and fails. A tree may have any depth: Remove keeps only
// one directory open, and returns from it through "..".
func (d *Dir) Remove(name string) error {
	st, err := d.stat(name)
	if err != nil || st == nil {
		return err
	}
	top, err := d.Dir(".")
	if err != nil {
		return err
	}
	levels := []level{{dir: top, left: []string{name}}}
	defer func() { levels[len(levels)-1].dir.Close() }()
	for err == nil {
		switch at := &levels[len(levels)-1]; {
		case len(at.left) > 0:
			var sub *level
			if sub, err = at.removeNext(); sub != nil {
				levels = append(levels, *sub)
			}
		case len(levels) == 1:
			return nil
		default:
			levels = levels[:len(levels)-1]
			err = levels[len(levels)-1].removeEmptied(at.dir)
		}
	}
	return err
}

// level is a directory that Remove is emptying.
type level struct {
	dir  *Dir // closed while Remove is below it
	is   inode
	left []string // the first is being removed
}

// isAlreadyRemoved reports whether another process, which removes the same tree, has been faster.
func isAlreadyRemoved(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE)
}

// removeNext removes the next name. If that is a directory, removeNext enters it and closes l.dir.
func (l *level) removeNext() (sub *level, err error) {
	name := l.left[0]
	if err = unix.Unlinkat(l.dir.Fd(), name, 0); err == unix.EISDIR {
		if sub, err = l.enterSubdir(name); err == nil {
			l.dir.Close()
			return sub, nil
		}
	} else {
		err = l.dir.pathError("remove", name, err)
	}
	if l.left = l.left[1:]; isAlreadyRemoved(err) {
		return nil, nil
	}
	return nil, err
}

// enterSubdir opens and lists a subdirectory, even if its mode forbids that.
func (l *level) enterSubdir(name string) (*level, error) {
	f, err := l.dir.OpenFile(name, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var here, there unix.Stat_t
	switch err = errors.Join(unix.Fstat(l.dir.Fd(), &here), unix.Fstat(int(f.Fd()), &there)); {
	case err != nil:
	case here.Dev != there.Dev:
		err = errors.New("it is another filesystem")
	case isMountRoot(int(f.Fd()), ""):
		err = errors.New("it is a bind mount")
	case there.Mode&0o700 != 0o700:
		err = unix.Chmod(procFDPath(f), 0o700)
	}
	if err != nil {
		return nil, l.dir.pathError("remove", name, err)
	}
	l.is = inode{here.Dev, here.Ino}
	sub := &level{dir: l.dir.newSubdir(name, f)}
	if sub.dir.f, err = sub.dir.OpenFile(".", unix.O_RDONLY|unix.O_DIRECTORY, 0); err != nil {
		return nil, err
	}
	if sub.left, err = sub.dir.listNames(); err != nil {
		sub.dir.Close()
		return nil, err
	}
	return sub, nil
}

// removeEmptied returns from the subdirectory sub, and removes it.
func (l *level) removeEmptied(sub *Dir) error {
	f, err := sub.openExpectedFile("..", &unix.Stat_t{Dev: l.is.dev, Ino: l.is.ino}, unix.O_RDONLY|unix.O_DIRECTORY)
	sub.Close()
	if err != nil {
		return err
	}
	name := l.left[0]
	l.dir.f, l.left = f, l.left[1:]
	if err := unix.Unlinkat(l.dir.Fd(), name, unix.AT_REMOVEDIR); !isAlreadyRemoved(err) {
		return l.dir.pathError("remove", name, err)
	}
	return nil
}

// isMountRoot reports whether a name in fd, or fd itself for "", is the top of a mount. Linux
// before 5.8 does not say.
func isMountRoot(fd int, name string) bool {
	var st unix.Statx_t
	err := unix.Statx(fd, name, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW|unix.AT_STATX_DONT_SYNC, 0, &st)
	return err == nil && st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// removeName removes a file, or an empty directory.
func (d *Dir) removeName(name string, isDir bool) error {
	flags := 0
	if isDir {
		flags = unix.AT_REMOVEDIR
	}
	return d.pathError("remove", name, unix.Unlinkat(d.Fd(), name, flags))
}
