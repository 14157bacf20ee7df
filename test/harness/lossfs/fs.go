package lossfs

import (
	"context"
	"path/filepath"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// node is a file or directory of the backing directory. All that changes something
// goes through the journal.
type node struct {
	*fs.LoopbackNode
	j *journal
}

func (n *node) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{child.(*fs.LoopbackNode), n.j}
}

func (n *node) path() string { return filepath.Join(n.RootData.Path, n.Path(n.Root())) }

func (n *node) placeOf(name string) place {
	return place{n.j.openDirOnce(n.StableAttr().Ino, n.path()), name}
}

// Statfs answers for the backing directory, or as Disk.Fill has said.
func (n *node) Statfs(ctx context.Context, out *fuse.StatfsOut) syscall.Errno {
	n.j.mu.Lock()
	percent, ok := n.j.filled[filepath.Base(n.path())]
	n.j.mu.Unlock()
	if !ok {
		return n.LoopbackNode.Statfs(ctx, out)
	}
	const size, gib = 4096, 1 << 30 / 4096
	free := (100 - percent) * gib
	*out = fuse.StatfsOut{Bsize: size, Frsize: size, Blocks: 100 * gib, Bfree: free, Bavail: free, NameLen: 255}
	return 0
}

// createChild lets do make name in this directory.
func (n *node) createChild(name string, do func() (*fs.Inode, syscall.Errno)) (child *fs.Inode, errno syscall.Errno) {
	errno = n.j.applyChange(func() (errno syscall.Errno) {
		if child, errno = do(); errno == 0 {
			n.j.names = append(n.j.names, nameChange{to: n.placeOf(name)})
		}
		return errno
	})
	return child, errno
}

func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.createChild(name, func() (*fs.Inode, syscall.Errno) { return n.LoopbackNode.Mkdir(ctx, name, mode, out) })
}

func (n *node) Mknod(ctx context.Context, name string, mode, rdev uint32, out *fuse.EntryOut) (*fs.Inode,
	syscall.Errno) {
	return n.createChild(name, func() (*fs.Inode, syscall.Errno) {
		return n.LoopbackNode.Mknod(ctx, name, mode, rdev, out)
	})
}

func (n *node) Symlink(ctx context.Context, target, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.createChild(name, func() (*fs.Inode, syscall.Errno) {
		return n.LoopbackNode.Symlink(ctx, target, name, out)
	})
}

func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (*fs.Inode,
	syscall.Errno) {
	return n.createChild(name, func() (*fs.Inode, syscall.Errno) { return n.LoopbackNode.Link(ctx, target, name, out) })
}

func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (*fs.Inode,
	fs.FileHandle, uint32, syscall.Errno) {
	child, errno := n.createChild(name, func() (*fs.Inode, syscall.Errno) {
		child, h, _, errno := n.LoopbackNode.Create(ctx, name, flags|unix.O_EXCL, mode, out)
		if errno == 0 {
			errno = h.(fs.FileReleaser).Release(ctx)
		}
		return child, errno
	})
	if errno != 0 {
		return nil, nil, 0, errno
	}
	h, openFlags, errno := n.open(filepath.Join(n.path(), name), child.StableAttr().Ino)
	return child, h, openFlags, errno
}

// Tmpfile is refused, because the journal would not see such files.
func (n *node) Tmpfile(context.Context, uint32, uint32, *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32,
	syscall.Errno) {
	return nil, nil, 0, unix.EOPNOTSUPP
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	return n.j.applyChange(func() syscall.Errno { return n.j.remove(n.placeOf(name)) })
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno { return n.Unlink(ctx, name) }

func (n *node) Rename(_ context.Context, name string, newParent fs.InodeEmbedder, newName string,
	flags uint32) syscall.Errno {
	to, ok := newParent.(*node)
	if !ok || flags != 0 {
		return unix.EINVAL
	}
	return n.j.applyChange(func() syscall.Errno { return n.j.rename(n.placeOf(name), to.placeOf(newName)) })
}

func (n *node) Setattr(ctx context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	return n.j.applyChange(func() syscall.Errno {
		if size, ok := in.GetSize(); ok {
			fd, err := unix.Open(n.path(), unix.O_RDWR|unix.O_CLOEXEC, 0)
			if err != nil {
				return fs.ToErrno(err)
			}
			defer unix.Close(fd)
			if err := n.j.recordResize(fd, n.StableAttr().Ino, int64(size)); err != nil {
				return fs.ToErrno(err)
			}
		}
		return n.LoopbackNode.Setattr(ctx, nil, in, out)
	})
}

func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return n.open(n.path(), n.StableAttr().Ino)
}

func (n *node) open(path string, ino uint64) (fs.FileHandle, uint32, syscall.Errno) {
	// the journal reads what is written over
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, 0, fs.ToErrno(err)
	}
	return &file{fd, ino, path, n.j}, fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) OpendirHandle(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	entries, errno := fs.NewLoopbackDirStream(n.path())
	if errno != 0 {
		return nil, 0, errno
	}
	return &dirHandle{entries.(dirStream), n}, fuse.FOPEN_CACHE_DIR | fuse.FOPEN_KEEP_CACHE, 0
}

type dirStream interface {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileReleasedirer
}

type dirHandle struct {
	dirStream
	n *node
}

func (d *dirHandle) Fsyncdir(context.Context, uint32) syscall.Errno {
	return d.n.j.applyChange(func() syscall.Errno { d.n.j.syncDir(d.n.placeOf("").dir); return 0 })
}

// file is an open file.
type file struct {
	fd   int
	ino  uint64
	path string // when it was opened
	j    *journal
}

func (f *file) Read(_ context.Context, buf []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, err := unix.Pread(f.fd, buf, off)
	return fuse.ReadResultData(buf[:max(n, 0)]), fs.ToErrno(err)
}

func (f *file) Write(_ context.Context, p []byte, off int64) (written uint32, errno syscall.Errno) {
	errno = f.j.applyChange(func() syscall.Errno {
		if err := f.j.recordOverwrite(f.fd, f.ino, off, len(p)); err != nil {
			return fs.ToErrno(err)
		}
		n, err := unix.Pwrite(f.fd, p, off)
		written = uint32(max(n, 0))
		return fs.ToErrno(err)
	})
	return written, errno
}

// Allocate supports the modes with which programs reserve space.
func (f *file) Allocate(_ context.Context, off, size uint64, mode uint32) syscall.Errno {
	if mode&^unix.FALLOC_FL_KEEP_SIZE != 0 {
		return unix.EOPNOTSUPP
	}
	return f.j.applyChange(func() syscall.Errno {
		if mode == 0 {
			if err := f.j.recordOverwrite(f.fd, f.ino, 0, 0); err != nil { // notes the size
				return fs.ToErrno(err)
			}
		}
		return fs.ToErrno(unix.Fallocate(f.fd, mode, int64(off), int64(size)))
	})
}

func (f *file) Fsync(context.Context, uint32) syscall.Errno {
	return f.j.applyChange(func() syscall.Errno { f.j.syncFile(f.ino, f.path); return 0 })
}

func (f *file) Getattr(_ context.Context, out *fuse.AttrOut) syscall.Errno {
	var st syscall.Stat_t
	err := syscall.Fstat(f.fd, &st)
	out.FromStat(&st)
	return fs.ToErrno(err)
}

func (f *file) Release(context.Context) syscall.Errno { return fs.ToErrno(unix.Close(f.fd)) }

// Flush returns ENOSYS, so that the kernel sends no more flush requests.
func (f *file) Flush(context.Context) syscall.Errno { return unix.ENOSYS }
