package sim

import (
	"context"
	"errors"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
	"lcfs/test/harness/workload"
)

// mount is a mounted volume without a kernel, for the programs of package workload.
type mount struct {
	c      *cluster
	ip     string
	host   *memnet.Host
	volume *fs.Volume
	files  *fs.Files
	ctx    context.Context // ends when it is killed
	cancel context.CancelFunc
	killed sync.Once
	owners atomic.Uint64 // of locks, so far
	kernel remembered

	// what is pending may be lost, though it lives: see isolateUntilSessionEnds
	doubted  atomic.Bool
	stranded atomic.Bool // its programs are taken for dead too
}

var _ workload.FS = (*mount)(nil)

// mountAt opens the main volume on a machine. It tries until there is a master.
func (c *cluster) mountAt(ip string) (*mount, error) { return c.mountVolume(c.main, ip) }

func (c *cluster) mountVolume(v *volume, ip string) (*mount, error) {
	m := &mount{c: c, ip: ip, host: c.net.NewHost(ip), kernel: remembered{names: map[name]answer{}}}
	m.ctx, m.cancel = context.WithCancel(bg)
	ctx, cancel := context.WithTimeout(m.ctx, patience)
	defer cancel()
	var err error
	if m.volume, err = fs.Open(ctx, c.volumeConfig(v, m.host)); err != nil {
		return nil, err
	}
	m.files = m.volume.Files()
	c.mounts = append(c.mounts, m)
	return m, nil
}

// kill ends the mount as kill -9 does: what it has not sent is lost, and the others hear of it by
// the end of its connections, or not even that if its machine has lost its power.
func (m *mount) kill(silent bool) {
	m.killed.Do(func() {
		m.host.Kill(silent)
		m.cancel()
		m.c.zombies.Go(func() { _ = m.volume.Close(m.ctx) })
	})
}

var errOver = errors.New("the mount is cut off, or has died")

// callIfAlive does something for a program. Of a mount that is stranded or dead nothing more is
// asked, and no answer counts.
func (m *mount) callIfAlive(f func() error) error {
	over := func() bool { return m.stranded.Load() || m.ctx.Err() != nil }
	if over() {
		return errOver
	}
	if err := f(); !over() {
		return err
	}
	return errOver
}

// collectSyncErrors syncs a directory and all that is in it, so that each has said what was lost of
// it.
func (m *mount) collectSyncErrors(ino lcfs.Ino) {
	_ = m.files.Fsync(bg, ino)
	list, _, _ := m.files.List(bg, ino)
	for _, e := range list {
		m.collectSyncErrors(e.Ino)
	}
}

// canFlush reports whether the mount can still flush what is pending.
func (m *mount) canFlush() bool { return m.ctx.Err() == nil && !m.doubted.Load() }

// resolvePath follows a name from the root.
func (m *mount) resolvePath(name string) (ino lcfs.Ino, attr fs.Attr, err error) {
	ino = m.volume.RootIno()
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part == "." {
			continue
		}
		if attr, err = m.files.Lookup(m.ctx, ino, part); err != nil {
			return 0, attr, err
		}
		ino = attr.Ino
	}
	return ino, attr, nil
}

// resolveParent finds the directory of a name.
func (m *mount) resolveParent(name string) (lcfs.Ino, string, error) {
	dir, last := path.Split(name)
	ino, _, err := m.resolvePath(dir)
	return ino, last, err
}

func (m *mount) createInode(name string, mode uint32) (ino lcfs.Ino, err error) {
	err = m.callIfAlive(func() error {
		dir, last, err := m.resolveParent(name)
		if err != nil {
			return err
		}
		a, err := m.files.Create(m.ctx, dir, last, mode, 0, fs.Caller{})
		ino = a.Ino
		return err
	})
	return ino, err
}

func (m *mount) Mkdir(name string) error {
	_, err := m.createInode(name, meta.TypeDir|0o755)
	return err
}

func (m *mount) Rename(from, to string) error {
	return m.callIfAlive(func() error {
		oldDir, old, err := m.resolveParent(from)
		if err != nil {
			return err
		}
		dir, last, err := m.resolveParent(to)
		if err != nil {
			return err
		}
		return m.files.Rename(m.ctx, oldDir, old, dir, last, 0)
	})
}

func (m *mount) Remove(name string) error {
	return m.callIfAlive(func() error {
		dir, last, err := m.resolveParent(name)
		if err != nil {
			return err
		}
		if err = m.files.Unlink(m.ctx, dir, last); lcfs.KindOf(err) == lcfs.IsDir {
			err = m.files.Rmdir(m.ctx, dir, last)
		}
		return err
	})
}

// file is an open file or directory.
type file struct {
	m    *mount
	open fs.File
	dir  bool
}

func (m *mount) Open(name string, write bool) (workload.File, error) {
	return m.open(name, write, false)
}

// open opens a file or a directory. If write is set, it creates a missing file. If appends is set,
// writes go to the end of the file.
func (m *mount) open(name string, write, appends bool) (workload.File, error) {
	f := &file{m: m}
	return f, m.callIfAlive(func() error {
		ino, attr, err := m.resolvePath(name)
		if lcfs.KindOf(err) == lcfs.NotFound && write {
			ino, err = m.createInode(name, meta.TypeFile|0o644)
		}
		if f.dir = attr.IsDir(); err != nil {
			return err
		}
		if f.dir {
			f.open = m.files.OpenDir(ino)
			return nil
		}
		f.open, err = m.files.Open(m.ctx, ino, appends)
		return err
	})
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	return len(p), f.m.callIfAlive(func() error { return f.m.files.Write(f.m.ctx, f.open, off, p) })
}

func (f *file) Sync() error {
	return f.m.callIfAlive(func() error { return f.m.files.FsyncFile(f.m.ctx, f.open) })
}

func (f *file) Close() error {
	if f.dir {
		f.m.files.CloseDir(f.open.Ino)
		return nil
	}
	defer f.m.files.Release(f.open.Ino)
	return f.m.callIfAlive(func() error { return f.m.files.FlushFile(f.m.ctx, f.open) })
}

func (m *mount) Read(name string) (p []byte, err error) {
	err = m.callIfAlive(func() error {
		ino, attr, err := m.resolvePath(name)
		if err != nil {
			return err
		}
		f, err := m.files.Open(m.ctx, ino, false)
		if err != nil {
			return err
		}
		defer m.files.Release(ino)
		p = make([]byte, attr.Size)
		n, err := m.files.Read(m.ctx, f, 0, p)
		p = p[:n]
		return err
	})
	return p, err
}

// Copy makes the calls that cp and the kernel make to copy a file.
func (m *mount) Copy(from, to string) error {
	return m.callIfAlive(func() error {
		_, attr, err := m.resolvePath(from)
		if err != nil {
			return err
		}
		src := fs.Source{Ino: attr.Ino, FID: attr.FID}
		f, err := m.open(to, true, false)
		if err != nil {
			return err
		}
		for off := int64(0); off < attr.Size && err == nil; {
			var n int64
			n, err = m.files.Copy(m.ctx, src, off, f.(*file).open, off, attr.Size-off)
			if off += n; lcfs.KindOf(err) == lcfs.Unsupported {
				var content []byte
				if content, err = m.Read(from); err == nil {
					_, err = f.WriteAt(content[off:], off)
				}
				break
			}
		}
		return errors.Join(err, f.Close())
	})
}

func (m *mount) Look(dir string) (map[string][]byte, error) {
	found := map[string][]byte{}
	ino, _, err := m.resolvePath(dir)
	if lcfs.KindOf(err) == lcfs.NotFound {
		return found, nil
	}
	if err == nil {
		found[dir] = nil
		err = m.readTree(ino, dir, found)
	}
	return found, err
}

func (m *mount) readTree(ino lcfs.Ino, dir string, found map[string][]byte) error {
	list, _, err := m.files.List(m.ctx, ino)
	if err != nil {
		return err
	}
	for _, e := range list {
		name := path.Join(dir, e.Name)
		_, attr, err := m.resolvePath(name)
		if err != nil {
			return err
		}
		if found[name] = nil; attr.IsDir() {
			err = m.readTree(attr.Ino, name, found)
		} else {
			found[name], err = m.Read(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// patience in virtual time is longer than anything may take.
const patience = 10 * time.Minute
