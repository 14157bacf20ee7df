package sim

import (
	"cmp"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/test/histories"
)

// system is what the kernel makes of a program's calls, for package histories.
type system struct {
	m    *mount
	dirs [3]lcfs.Ino
}

var _ histories.System = (*system)(nil)

var errnos = map[lcfs.Kind]unix.Errno{lcfs.NotFound: unix.ENOENT, lcfs.Exist: unix.EEXIST, lcfs.NotDir: unix.ENOTDIR,
	lcfs.IsDir:    unix.EISDIR,
	lcfs.NotEmpty: unix.ENOTEMPTY, lcfs.NotPermitted: unix.EPERM, lcfs.Stale: unix.ESTALE, lcfs.Locked: unix.EAGAIN}

// toErrno is what a program hears of an error.
func (m *mount) toErrno(err error) error {
	switch n := errnos[lcfs.KindOf(err)]; {
	case err == nil:
		return nil
	case m.ctx.Err() != nil:
		return unix.ENOTCONN
	case n != 0:
		return n
	}
	m.c.log.Warn("a program gets EIO", "at", m.ip, "err", err)
	return unix.EIO
}

// remembered is what the kernel was told of names. It believes that for as long as it was told to,
// or until a change goes through it.
type remembered struct {
	mu      sync.Mutex
	changes int
	names   map[name]answer
}

type name struct {
	dir  lcfs.Ino
	name string
}

type answer struct {
	fs.Attr
	err   error
	until time.Time
}

// callAndDropCache makes a call after which the kernel knows nothing any more.
func (m *mount) callAndDropCache(call func() error) error {
	forget := func() {
		m.kernel.mu.Lock()
		defer m.kernel.mu.Unlock()
		m.kernel.changes++
		m.kernel.names = map[name]answer{}
	}
	forget()
	defer forget()
	return m.toErrno(call())
}

func (s *system) lookup(dir int, text string) (fs.Attr, error) {
	k, at := &s.m.kernel, name{s.dirs[dir], text}
	k.mu.Lock()
	known, changes := k.names[at], k.changes
	k.mu.Unlock()
	if time.Now().Before(known.until) {
		return known.Attr, known.err
	}
	a, err := s.m.files.Lookup(s.m.ctx, at.dir, text)
	k.mu.Lock()
	defer k.mu.Unlock()
	if a.Trust > 0 && k.changes == changes {
		k.names[at] = answer{a, err, time.Now().Add(a.Trust)}
	}
	return a, err
}

func (s *system) Open(dir int, name string, flags int) (histories.File, uint64, error) {
	for tries := 0; ; tries++ {
		f, err := s.open(dir, name, flags)
		kind := lcfs.KindOf(err)
		if again := kind == lcfs.Stale && tries == 0 || kind == lcfs.Exist && flags&unix.O_EXCL == 0; !again {
			return f, uint64(f.open.Ino), s.m.toErrno(err)
		}
		_ = s.m.callAndDropCache(func() error { return nil }) // others were faster: look again
	}
}

func (s *system) open(dir int, name string, flags int) (f plain, err error) {
	f = plain{&file{m: s.m}, s.m.owners.Add(1)}
	appends := flags&unix.O_APPEND != 0
	a, err := s.lookup(dir, name)
	switch {
	case err == nil && flags&unix.O_EXCL != 0:
		err = &lcfs.Error{Kind: lcfs.Exist}
	case err == nil && a.IsDir():
		err = &lcfs.Error{Kind: lcfs.IsDir}
	case err == nil:
		f.open, err = s.m.files.Open(s.m.ctx, a.Ino, appends)
	case lcfs.KindOf(err) == lcfs.NotFound && flags&unix.O_CREAT != 0:
		_ = s.m.callAndDropCache(func() error {
			a, f.open, err = s.m.files.CreateFile(s.m.ctx, s.dirs[dir], name, meta.TypeFile|0o644, fs.Caller{}, appends)
			return err
		})
	}
	if err == nil && flags&unix.O_TRUNC != 0 {
		_ = s.m.callAndDropCache(func() error {
			err = f.truncate(0)
			return err
		})
	}
	return f, err
}

func (s *system) Stat(dir int, name string) (st unix.Stat_t, err error) {
	a, err := s.lookup(dir, name)
	return unix.Stat_t{Ino: uint64(a.Ino), Mode: a.Mode, Nlink: uint64(a.Nlink), Size: a.Size}, s.m.toErrno(err)
}

func (s *system) List(dir int) (map[string]uint64, error) {
	list, _, err := s.m.files.List(s.m.ctx, s.dirs[dir])
	found := map[string]uint64{}
	for _, e := range list {
		found[e.Name] = uint64(e.Ino)
	}
	return found, s.m.toErrno(err)
}

func (s *system) Mkdir(dir int, name string) error {
	return s.m.callAndDropCache(func() error {
		_, err := s.m.files.Create(s.m.ctx, s.dirs[dir], name, meta.TypeDir|0o755, 0, fs.Caller{})
		return err
	})
}

func (s *system) Unlink(dir int, name string) error {
	return s.m.callAndDropCache(func() error { return s.m.files.Unlink(s.m.ctx, s.dirs[dir], name) })
}

func (s *system) Rmdir(dir int, name string) error {
	return s.m.callAndDropCache(func() error { return s.m.files.Rmdir(s.m.ctx, s.dirs[dir], name) })
}

func (s *system) Rename(dir int, name string, to int, newName string) error {
	return s.m.callAndDropCache(func() error {
		return s.m.files.Rename(s.m.ctx, s.dirs[dir], name, s.dirs[to], newName, 0)
	})
}

func (s *system) Link(dir int, name string, to int, newName string) error {
	a, err := s.lookup(dir, name)
	if err != nil {
		return s.m.toErrno(err)
	}
	return s.m.callAndDropCache(func() error {
		_, err := s.m.files.Link(s.m.ctx, a.Ino, s.dirs[to], newName)
		return err
	})
}

// plain is a file whose errors are errnos.
type plain struct {
	*file
	owner uint64 // of its locks
}

func (p plain) ReadAt(b []byte, off int64) (int, error) {
	_, err := p.m.files.GetAttr(p.m.ctx, p.open.Ino) // so does the kernel
	if err != nil {
		return 0, p.m.toErrno(err)
	}
	n, err := p.m.files.Read(p.m.ctx, p.open, off, b)
	return n, p.m.toErrno(err)
}

func (p plain) WriteAt(b []byte, off int64) (int, error) {
	return len(b), p.m.callAndDropCache(func() error { return p.m.files.Write(p.m.ctx, p.open, off, b) })
}

func (p plain) Sync() error { return p.m.toErrno(p.file.Sync()) }

// Close drops the owner's locks, as the kernel does. A call may have got one although it failed,
// and the loss of that lock would stop the mount's programs for ever.
func (p plain) Close() error {
	dropped := p.m.files.DropLocks(p.m.ctx, p.open.Ino, p.owner)
	return p.m.toErrno(cmp.Or(p.file.Close(), dropped))
}

func (p plain) Truncate(size int64) error {
	return p.m.callAndDropCache(func() error { return p.truncate(size) })
}

func (p plain) truncate(size int64) error {
	_, err := p.m.files.SetAttr(p.m.ctx, p.open.Ino, fs.Change{Size: &size})
	return err
}

func (p plain) Lock(how int) error {
	l := locks.Lock{Ino: p.open.Ino, Flock: true, Owner: locks.Owner{ID: p.owner}, Range: lcfs.Range{Len: locks.End},
		Write: true}
	if how == unix.LOCK_UN {
		return p.m.toErrno(p.m.files.Unlock(p.m.ctx, l))
	}
	return p.m.toErrno(p.m.files.Lock(p.m.ctx, l, false))
}
