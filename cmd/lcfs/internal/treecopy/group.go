package treecopy

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// GiveToGroup lets a group read and change d and all files below it. Directories get the setgid
// bit, so that new files have the group, too. A program whose group or mode changes loses its
// set-ID bits, as after chgrp(1).
//
// GiveToGroup leaves out symbolic links and other mounts. It also leaves out damaged files and
// directories that lie too deep, and passes their errors to failed. Any other error ends it.
//
// d itself changes last, and loses the mark of another group first. So if HasGroup is true, no walk
// has stopped halfway.
func (d *Dir) GiveToGroup(ctx context.Context, gid uint32, failed func(error)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	st, err := d.statExisting(".")
	if err == nil && st.Gid != gid && st.Mode&unix.S_ISGID != 0 {
		err = d.pathError("change the mode of", ".", unix.Fchmod(d.Fd(), st.Mode&0o7777&^unix.S_ISGID))
	}
	if err == nil {
		err = d.giveEntriesToGroup(ctx, gid, failed)
	}
	if err != nil {
		return err
	}
	_, err = giveFileToGroup(d.f, gid)
	return d.pathError("change the group of", ".", err)
}

// HasGroup reports whether a directory is as GiveToGroup leaves it.
func HasGroup(dir *unix.Stat_t, gid uint32) bool {
	const bits = unix.S_ISGID | 0o770
	return dir.Gid == gid && dir.Mode&bits == bits
}

// giveEntriesToGroup takes one name at a time, because a user chooses how many there are.
func (d *Dir) giveEntriesToGroup(ctx context.Context, gid uint32, failed func(error)) error {
	list, err := d.Dir(".")
	if err != nil {
		return err
	}
	defer list.Close()
	for {
		next, err := list.f.Readdirnames(1)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		switch err := d.giveEntryToGroup(ctx, next[0], gid, failed); {
		case err == nil, isAlreadyRemoved(err):
		case errors.Is(err, unix.EIO), errors.Is(err, errTooDeep):
			failed(err)
		default:
			return err
		}
	}
}

// giveEntryToGroup resolves the name only once, because a user may replace it at any time.
func (d *Dir) giveEntryToGroup(ctx context.Context, name string, gid uint32, failed func(error)) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, err := d.OpenFile(name, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if isMountRoot(int(f.Fd()), "") {
		return nil
	}
	isDir, err := giveFileToGroup(f, gid)
	if isDir && err == nil {
		if d.depth < maxDepth {
			return d.newSubdir(name, f).giveEntriesToGroup(ctx, gid, failed)
		}
		err = errTooDeep
	}
	return d.pathError("change the group of", name, err)
}

// giveFileToGroup changes an open file only as far as necessary, so a second call changes nothing.
func giveFileToGroup(f *os.File, gid uint32) (isDir bool, err error) {
	var st unix.Stat_t
	fd := int(f.Fd())
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return false, err
	}
	if st.Gid != gid {
		if err := unix.Fchownat(fd, "", -1, int(gid), unix.AT_EMPTY_PATH); err != nil {
			return false, err
		}
		if err := unix.Fstat(fd, &st); err != nil { // the set-ID bits may have gone
			return false, err
		}
	}
	want := st.Mode | 0o660
	if isDir = st.Mode&unix.S_IFMT == unix.S_IFDIR; isDir {
		want |= unix.S_ISGID | 0o110
	} else if want != st.Mode { // a write through a mapping would keep these bits
		want &^= unix.S_ISUID | unix.S_ISGID
	}
	if want != st.Mode {
		err = unix.Chmod(procFDPath(f), want&0o7777)
	}
	return isDir, err
}
