package treecopy

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// beside is how many files are copied at the same time.
const beside = 8

// Copier copies files and trees. Files that are one file with several names stay that, across all
// that one Copier copies. The process must have no umask.
type Copier struct {
	// Failed is called for each file that was not copied, or not with all of its attributes.
	Failed func(error)
	Files  atomic.Int64 // that were copied, everything with a name counted
	Bytes  atomic.Int64 // that they have
	// Whole gives a file its name only once all of it is there, so that nothing is half made even
	// if this process is killed; that takes longer.
	Whole bool

	places chan struct{}
	mu     sync.Mutex
	links  map[inode]*first // files with several names; guarded by mu
}

type inode struct{ dev, ino uint64 }

// first is the first name that a file with several got.
type first struct {
	made chan struct{} // closed when it is there, or has failed
	ino  uint64        // 0: it has failed
	path string
}

// NewCopier returns one that tells failed of what it could not copy, one call at a time.
func NewCopier(failed func(error)) *Copier {
	var mu sync.Mutex
	return &Copier{places: make(chan struct{}, beside), links: map[inode]*first{}, Failed: func(err error) {
		mu.Lock()
		defer mu.Unlock()
		failed(err)
	}}
}

// Copy makes a copy of from/name at to/as, where nothing may be. It returns an error only if that
// does not come to be; once ctx ends, nothing new is begun.
func (c *Copier) Copy(ctx context.Context, from *Dir, name string, to *Dir, as string) error {
	st, err := from.stat(name)
	if err == nil && st == nil {
		err = from.fail("stat", name, unix.ENOENT)
	}
	if err != nil {
		return err
	}
	return c.copy(ctx, place{dir: from, name: name, Stat_t: st}, to, as, true)
}

// place is a file that is to be copied.
type place struct {
	dir  *Dir
	name string
	*unix.Stat_t
	dressed bool // its copy is made with its owner and mode
}

// copy is Copy. top: to may hand something on to what is made in it, which has to go.
func (c *Copier) copy(ctx context.Context, from place, to *Dir, as string, top bool) (err error) {
	switch from.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		err = c.tree(ctx, from, to, as, top)
	default:
		if from.Nlink > 1 {
			err = c.linked(from, to, as, top)
		} else {
			err = c.single(from, to, as, top)
		}
	}
	if err == nil {
		c.Files.Add(1)
	}
	return err
}

// tree copies a directory.
func (c *Copier) tree(ctx context.Context, from place, to *Dir, as string, top bool) error {
	made, err := to.newDir(as)
	if err != nil {
		return err
	}
	defer made.Close()
	return c.fill(ctx, from, made, top)
}

// fill copies what a directory has to a new one. That gets its attributes last: it may be one that
// nobody may write to, and each name that comes changes its times.
func (c *Copier) fill(ctx context.Context, from place, dst *Dir, top bool) error {
	src, err := from.dir.dirAs(from.name, from.Stat_t)
	if err != nil {
		return err
	}
	defer src.Close()
	if top {
		plain(self(dst.f))
	}
	names, err := src.names()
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
			case err == nil && st == nil: // gone meanwhile
			case err == nil && st.Dev != from.Dev:
				err = src.fail("copy", name, errors.New("it is another filesystem"))
			case err == nil:
				err = c.copy(ctx, place{dir: src, name: name, Stat_t: st}, dst, name, false)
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
	return dst.fail("set attributes of", "", dress(from, dst.f))
}

// linked copies a file with several names once, and links the others to that.
func (c *Copier) linked(from place, to *Dir, as string, top bool) error {
	key := inode{from.Dev, from.Ino}
	c.mu.Lock()
	f := c.links[key]
	if f == nil {
		f = &first{made: make(chan struct{}), path: to.path(as)}
		c.links[key] = f
		c.mu.Unlock()
		defer close(f.made)
		err := c.single(from, to, as, top)
		if st, e := to.stat(as); err == nil && e == nil && st != nil {
			f.ino = st.Ino
		}
		return err
	}
	c.mu.Unlock()
	<-f.made
	if f.ino != 0 && c.link(f, to, as) == nil {
		return nil
	}
	return c.single(from, to, as, top) // too many names for one file, say
}

// moved notes that a copy stands elsewhere now, for those that are to be linked to it.
func (c *Copier) moved(from, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.links {
		if below, ok := strings.CutPrefix(f.path+"/", from+"/"); ok {
			f.path = filepath.Join(to, below)
		}
	}
}

// link gives a copy another name. Its directory may have been closed, so its path is looked up
// again, and what is found there compared.
func (c *Copier) link(f *first, to *Dir, as string) error {
	err := unix.Linkat(unix.AT_FDCWD, f.path, int(to.f.Fd()), as, 0)
	if err != nil {
		return err
	}
	if st, err := to.stat(as); err != nil || st == nil || st.Ino != f.ino {
		_ = unix.Unlinkat(int(to.f.Fd()), as, 0)
		return unix.ESTALE
	}
	return nil
}

// single copies what is no directory.
func (c *Copier) single(from place, to *Dir, as string, top bool) error {
	dir := int(to.f.Fd())
	switch from.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		return c.file(from, to, as, top)
	case unix.S_IFLNK:
		target, err := os.Readlink(from.dir.at(from.name))
		if err != nil {
			return err
		}
		if err := unix.Symlinkat(target, dir, as); err != nil {
			return to.fail("make", as, err)
		}
	default:
		if err := unix.Mknodat(dir, as, from.Mode, int(from.Rdev)); err != nil {
			return to.fail("make", as, err)
		}
	}
	made, err := to.made(as, from.Stat_t)
	if err != nil {
		return err
	}
	defer made.Close()
	return to.fail("set attributes of", as, dress(from, made))
}

// file copies a file and its bytes, which both share then.
func (c *Copier) file(from place, to *Dir, as string, top bool) error {
	src, err := from.dir.openAs(from.name, from.Stat_t, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer src.Close()
	mode := uint32(0o600)
	if from.dressed = !top && ours(from); from.dressed {
		mode = from.Mode & 0o777
	}
	dst, unnamed, err := c.begin(to, as, mode)
	if err != nil {
		return err
	}
	defer dst.Close()
	if top {
		plain(self(dst))
	}
	for from.Size > 0 {
		n, err := unix.CopyFileRange(int(src.Fd()), nil, int(dst.Fd()), nil, 1<<40, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			if !unnamed {
				_ = unix.Unlinkat(int(to.f.Fd()), as, 0) // half a file is worse than none
			}
			return to.fail("copy to", as, err)
		}
		if n == 0 {
			break
		}
		c.Bytes.Add(int64(n))
	}
	err = dress(from, dst)
	if unnamed {
		if e := unix.Linkat(unix.AT_FDCWD, self(dst), int(to.f.Fd()), as, unix.AT_SYMLINK_FOLLOW); e != nil {
			return to.fail("make", as, e)
		}
	}
	if e := dst.Close(); err == nil {
		err = e // what was lost on the way to the disks
	}
	return to.fail("set attributes of", as, err)
}

// begin makes a file to copy to. unnamed: it gets its name later, and goes if it does not.
func (c *Copier) begin(to *Dir, as string, mode uint32) (f *os.File, unnamed bool, err error) {
	if c.Whole {
		f, err = to.open(".", unix.O_WRONLY|unix.O_TMPFILE, mode)
		if err == nil || !errors.Is(err, unix.EOPNOTSUPP) { // as with kernels before 6.2
			return f, true, err
		}
	}
	f, err = to.open(as, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, mode)
	return f, false, err
}
