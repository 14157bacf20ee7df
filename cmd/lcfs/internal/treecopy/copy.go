package treecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// beside is the number of files that are copied in parallel.
const beside = 8

// maxDepth limits the directories inside one another, as a copy keeps two open for each, and a
// survey one. No path that the kernel takes is deeper.
const maxDepth = 2048

var errTooDeep = fmt.Errorf("it lies more than %d directories deep", maxDepth)

// Copier copies files and trees. It preserves hard links across all its copies. The umask of the
// process must be 0.
type Copier struct {
	// Failed is called for each file that was not copied, or that lacks some attributes.
	Failed func(error)
	Files  atomic.Int64 // names copied so far, of all file types
	Bytes  atomic.Int64 // bytes copied so far
	// Whole gives a file its name only once the file is complete, so that even a killed process
	// leaves no partial file. This is slower.
	Whole bool
	// Exact makes it a failure if this user may not give a copy its owner, an attribute or a link.
	Exact bool

	places chan struct{}
	mu     sync.Mutex
	links  map[inode]*firstCopy // files with several names; guarded by mu
}

type inode struct{ dev, ino uint64 }

// firstCopy is the first copy of a file with several names.
type firstCopy struct {
	made chan struct{} // closed when the copy exists or has failed
	is   inode         // zero if the copy has failed
	path string        // of the copy, or deep.Path
	deep *Dir          // the copy's directory, if that lies below maxPath
	name string        // in deep
}

// NewCopier returns a Copier that reports each failure to failed, one call at a time.
func NewCopier(failed func(error)) *Copier {
	var mu sync.Mutex
	return &Copier{places: make(chan struct{}, beside), links: map[inode]*firstCopy{}, Failed: func(err error) {
		mu.Lock()
		defer mu.Unlock()
		failed(err)
	}}
}

// Copy copies from/name to to/as, which must not exist. It returns only an error of that top entry;
// errors below it go to Failed. Once ctx ends, Copy starts no new file.
func (c *Copier) Copy(ctx context.Context, from *Dir, name string, to *Dir, as string) error {
	st, err := from.statExisting(name)
	if err != nil {
		return err
	}
	return c.copyEntry(ctx, sourceFile{dir: from, name: name, Stat_t: st}, to, as, true)
}

// Clone copies the content and the attributes of the directory from/name into the empty directory
// to, as a Copier with Exact does. It stops at the first failure.
func Clone(ctx context.Context, from *Dir, name string, to *Dir) error {
	st, err := from.statExisting(name)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	c := NewCopier(stop)
	c.Exact = true
	err = c.copyDirContent(ctx, sourceFile{dir: from, name: name, Stat_t: st, exact: true}, to, true)
	return cmp.Or(context.Cause(ctx), err)
}

// sourceFile is a file to copy.
type sourceFile struct {
	dir  *Dir
	name string
	*unix.Stat_t
	dressed   bool        // the copy is created with its final owner and mode
	regrouped bool        // the copy has another group
	exact     bool        // Copier.Exact
	like      *sourceFile // if set, the copy gets the permissions of this file
}

// copyEntry implements Copy. If top is set, the copy may inherit a group from to, and access
// control lists, which must be removed.
func (c *Copier) copyEntry(ctx context.Context, from sourceFile, to *Dir, as string, top bool) (err error) {
	from.exact = c.Exact
	switch from.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		err = c.copyDir(ctx, from, to, as, top)
	default:
		if from.Nlink > 1 {
			err = c.copyHardLinked(from, to, as, top)
		} else {
			err = c.copyNonDirectory(from, to, as, top)
		}
	}
	if err == nil {
		c.Files.Add(1)
	}
	return err
}

// copyDir copies a directory.
func (c *Copier) copyDir(ctx context.Context, from sourceFile, to *Dir, as string, top bool) error {
	if to.depth >= maxDepth {
		return from.dir.pathError("copy", from.name, errTooDeep)
	}
	made, err := to.createDir(as, from)
	if err != nil {
		return err
	}
	defer made.Close()
	if err = c.copyDirContent(ctx, from, made, top); errors.Is(err, ErrLacking) {
		_ = unix.Unlinkat(to.Fd(), as, unix.AT_REMOVEDIR) // it would pass for a copy
	}
	return err
}

// copyDirContent copies the content of a directory into the new directory dst. dst gets its
// attributes last, because its mode may forbid writing, and each new name changes its times.
func (c *Copier) copyDirContent(ctx context.Context, from sourceFile, dst *Dir, top bool) error {
	src, err := from.dir.openExpectedDir(from.name, from.Stat_t)
	if err != nil {
		return err
	}
	defer src.Close()
	lends := dst.lendsGroup(from.Gid)
	if top {
		removeInheritedACLs(procFDPath(dst.f))
	}
	if top && !lends {
		_ = dst.f.Chmod(0o700) // an inherited set-group-ID bit would give the copies another group
	}
	names, err := src.listNames()
	if err != nil {
		c.Failed(err)
	}
	var copies sync.WaitGroup
	for _, name := range names {
		if ctx.Err() != nil {
			break
		}
		one := func() {
			st, err := src.stat(name)
			switch {
			case err == nil && st == nil: // deleted meanwhile
			case err == nil && st.Dev != from.Dev:
				err = src.pathError("copy", name, errors.New("it is another filesystem"))
			case err == nil:
				err = c.copyEntry(ctx, sourceFile{dir: src, name: name, Stat_t: st}, dst, name, lends)
			}
			if err != nil {
				c.Failed(err)
			}
		}
		select {
		case c.places <- struct{}{}:
			copies.Go(func() {
				defer func() { <-c.places }()
				one()
			})
		default:
			one()
		}
	}
	copies.Wait()
	return dst.pathError("set attributes of", "", copyAttributes(from, src.f, dst.f))
}

// copyHardLinked copies a file with several names once, and creates its other names as hard links.
func (c *Copier) copyHardLinked(from sourceFile, to *Dir, as string, top bool) error {
	key := inode{from.Dev, from.Ino}
	c.mu.Lock()
	f := c.links[key]
	if f == nil {
		f = new(locateCopy(inode{}, to, as))
		f.made, c.links[key] = make(chan struct{}), f
		c.mu.Unlock()
		defer close(f.made)
		err := c.copyNonDirectory(from, to, as, top)
		if st, e := to.stat(as); err == nil && e == nil && st != nil {
			f.is = inode{st.Dev, st.Ino}
		}
		return err
	}
	c.mu.Unlock()
	<-f.made
	if f.is != (inode{}) {
		if err := c.addHardLink(f, to, as); err == nil || c.Exact {
			return to.pathError("link", as, err)
		}
	}
	return c.copyNonDirectory(from, to, as, top) // the link failed, perhaps at the limit of links
}

func locateCopy(is inode, dir *Dir, name string) firstCopy {
	if dir.above != nil {
		return firstCopy{is: is, path: dir.Path, deep: dir, name: name}
	}
	return firstCopy{is: is, path: dir.path(name)}
}

// noteCopy records that f is the copy of a file with several names. No copy may be running.
func (c *Copier) noteCopy(of inode, f firstCopy) {
	f.made = make(chan struct{})
	close(f.made)
	c.links[of] = &f
}

// noteRename records the new name of a copy, so that later hard links find it. No copy may be
// running.
func (c *Copier) noteRename(of inode, dir *Dir, from, to string) {
	if f, old := c.links[of], locateCopy(inode{}, dir, from); f != nil && f.path == old.path && f.name == old.name {
		c.noteCopy(of, locateCopy(f.is, dir, to))
	}
}

// addHardLink gives a copy another name. The copy's directory may be closed by now, so addHardLink
// opens the path, and first checks that it still leads to the copy.
func (c *Copier) addHardLink(f *firstCopy, to *Dir, as string) error {
	dir, name := unix.AT_FDCWD, f.path
	if f.deep != nil {
		again, err := f.deep.reopen(f.path)
		if err != nil {
			return err
		}
		defer again.Close()
		dir, name = again.Fd(), f.name
	}
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	copied := os.NewFile(uintptr(fd), name)
	defer copied.Close()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || f.is != (inode{st.Dev, st.Ino}) {
		return unix.ESTALE
	}
	return unix.Linkat(unix.AT_FDCWD, procFDPath(copied), to.Fd(), as, unix.AT_SYMLINK_FOLLOW)
}

// copyNonDirectory copies a file of any type other than a directory.
func (c *Copier) copyNonDirectory(from sourceFile, to *Dir, as string, top bool) error {
	if from.Mode&unix.S_IFMT == unix.S_IFREG {
		return c.copyRegularFile(from, to, as, top)
	}
	src, err := from.dir.openExpectedFile(from.name, from.Stat_t, unix.O_PATH)
	if err != nil {
		return err
	}
	defer src.Close()
	if from.Mode&unix.S_IFMT == unix.S_IFLNK {
		var target [unix.PathMax]byte // the kernel makes no longer one
		n, failed := unix.Readlinkat(int(src.Fd()), "", target[:])
		if failed != nil {
			return from.dir.pathError("readlink", from.name, failed)
		}
		err = unix.Symlinkat(string(target[:n]), to.Fd(), as)
	} else {
		err = unix.Mknodat(to.Fd(), as, from.Mode, int(from.Rdev))
	}
	if err != nil {
		return to.pathError("make", as, err)
	}
	made, err := to.openNewNode(as, from.Stat_t)
	if err != nil {
		return err
	}
	defer made.Close()
	if top {
		removeInheritedACLs(procFDPath(made))
	}
	return to.pathError("set attributes of", as, copyAttributes(from, src, made))
}

// copyRegularFile copies a regular file. Source and copy then share their bytes.
func (c *Copier) copyRegularFile(from sourceFile, to *Dir, as string, top bool) error {
	src, err := from.dir.openExpectedFile(from.name, from.Stat_t, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer src.Close()
	mode := uint32(0o600)
	if from.dressed = !top && !c.Exact && canCreateWithFinalOwner(from); from.dressed {
		mode = from.Mode & 0o777
	}
	dst, unnamed, err := c.createTarget(to, as, mode)
	if err != nil {
		return err
	}
	defer dst.Close()
	if top {
		removeInheritedACLs(procFDPath(dst))
	}
	if err := c.copyBytes(src, dst, from.Size); err != nil {
		if !unnamed {
			_ = unix.Unlinkat(to.Fd(), as, 0) // half a file is worse than none
		}
		return to.pathError("copy to", as, err)
	}
	err = copyAttributes(from, src, dst)
	if unnamed {
		if e := unix.Linkat(unix.AT_FDCWD, procFDPath(dst), to.Fd(), as, unix.AT_SYMLINK_FOLLOW); e != nil {
			return to.pathError("make", as, e)
		}
	}
	if e := dst.Close(); err == nil {
		err = e // close reports errors of writing back
	}
	return to.pathError("set attributes of", as, err)
}

// seekAbove is the size above which a file's holes are skipped. One request copies only so much,
// also of a hole, and a sparse file may have petabytes.
const seekAbove = 1 << 30

// copyBytes copies the bytes of src, which had this size a moment ago, into the empty file dst.
func (c *Copier) copyBytes(src, dst *os.File, size int64) error {
	for off := int64(0); size > 0; {
		if size > seekAbove {
			data, err := src.Seek(off, unix.SEEK_DATA)
			if errors.Is(err, unix.ENXIO) { // the rest is a hole
				c.Bytes.Add(max(0, size-off))
				return dst.Truncate(max(size, off))
			} else if err == nil {
				c.Bytes.Add(data - off)
				off = data
			}
		}
		from, to := off, off
		n, err := unix.CopyFileRange(int(src.Fd()), &from, int(dst.Fd()), &to, 1<<40, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || n == 0 {
			return err
		}
		off += int64(n)
		c.Bytes.Add(int64(n))
	}
	return nil
}

// createTarget creates the target file. If unnamed is true, the file has no name yet, and vanishes
// unless the caller links it.
func (c *Copier) createTarget(to *Dir, as string, mode uint32) (f *os.File, unnamed bool, err error) {
	if c.Whole {
		f, err = to.OpenFile(".", unix.O_WRONLY|unix.O_TMPFILE, mode)
		if err == nil || !errors.Is(err, unix.EOPNOTSUPP) { // kernels before 6.2 lack O_TMPFILE here
			return f, true, err
		}
	}
	f, err = to.OpenFile(as, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, mode)
	return f, false, err
}
