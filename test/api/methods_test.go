package api

import (
	"context"
	iofs "io/fs"
	"reflect"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

type root interface {
	FS() iofs.FS
	OpenRoot(name string) (*fs.Root, error)
	Open(name string) (*fs.Handle, error)
	Create(name string) (*fs.Handle, error)
	OpenFile(name string, flag int, perm iofs.FileMode) (*fs.Handle, error)
	Stat(name string) (iofs.FileInfo, error)
	Lstat(name string) (iofs.FileInfo, error)
	Readlink(name string) (string, error)
	ReadFile(name string) ([]byte, error)
	WriteFile(name string, data []byte, perm iofs.FileMode) error
	Mkdir(name string, perm iofs.FileMode) error
	MkdirAll(name string, perm iofs.FileMode) error
	Symlink(oldname, newname string) error
	Remove(name string) error
	RemoveAll(name string) error
	Rename(oldname, newname string) error
	RenameOverDir(oldname, newname string) error
	RenameNoReplace(oldname, newname string) error
	Chmod(name string, mode iofs.FileMode) error
	CopyAccess(from, to string) error
	Chtimes(name string, atime, mtime time.Time) error
	Lchtimes(name string, atime, mtime time.Time) error
}

type handle interface {
	Name() string
	Stat() (iofs.FileInfo, error)
	Read(p []byte) (int, error)
	ReadAt(p []byte, off int64) (int, error)
	Write(p []byte) (int, error)
	WriteAt(p []byte, off int64) (int, error)
	Seek(offset int64, whence int) (int64, error)
	Truncate(size int64) error
	Chmod(mode iofs.FileMode) error
	Chtimes(atime, mtime time.Time) error
	ReadDir(n int) ([]iofs.DirEntry, error)
	Sync() error
	Close() error
}

type files interface {
	Lookup(ctx context.Context, parent lcfs.Ino, name string) (fs.Attr, error)
	Create(ctx context.Context, parent lcfs.Ino, name string, mode, rdev uint32, who fs.Caller) (fs.Attr, error)
	CreateFile(ctx context.Context, parent lcfs.Ino, name string, mode uint32, who fs.Caller,
		appends bool) (fs.Attr, fs.File, error)
	Tmpfile(ctx context.Context, parent lcfs.Ino, mode uint32, who fs.Caller, appends bool) (fs.Attr, fs.File, error)
	Symlink(ctx context.Context, parent lcfs.Ino, name, target string, who fs.Caller) (fs.Attr, error)
	Readlink(ctx context.Context, ino lcfs.Ino) ([]byte, error)
	Link(ctx context.Context, ino, parent lcfs.Ino, name string) (fs.Attr, error)
	Unlink(ctx context.Context, parent lcfs.Ino, name string) error
	Rmdir(ctx context.Context, parent lcfs.Ino, name string) error
	Rename(ctx context.Context, from lcfs.Ino, name string, to lcfs.Ino, newName string, flags uint32) error

	OpenDir(ino lcfs.Ino) fs.File
	CloseDir(ino lcfs.Ino)
	List(ctx context.Context, dir lcfs.Ino) ([]fs.Entry, lcfs.Ino, error)
	Next(ctx context.Context, dir lcfs.Ino, w *fs.DirCursor) error
	Present(ctx context.Context, dir lcfs.Ino, part []fs.Entry) ([]fs.Attr, error)

	GetAttr(ctx context.Context, ino lcfs.Ino) (fs.Attr, error)
	Attrs(ctx context.Context, inos []lcfs.Ino) (map[lcfs.Ino]fs.Attr, error)
	SetAttr(ctx context.Context, ino lcfs.Ino, c fs.Change) (fs.Attr, error)
	GetXattr(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error)
	ListXattr(ctx context.Context, ino lcfs.Ino) ([]string, error)
	SetXattr(ctx context.Context, ino lcfs.Ino, name string, value []byte, flags uint32) error
	SetACL(ctx context.Context, ino lcfs.Ino, name string, value []byte, dropGroup bool) error
	DropPrivileges(ctx context.Context, ino lcfs.Ino) (bool, error)
	DropCapability(ctx context.Context, ino lcfs.Ino) error
	StatFS(ctx context.Context) (*wire.StatFSReply, error)
	StatFSOf(ctx context.Context, ino lcfs.Ino) (*wire.StatFSReply, error)

	Open(ctx context.Context, ino lcfs.Ino, appends bool) (fs.File, error)
	Release(ino lcfs.Ino)
	Read(ctx context.Context, file fs.File, off int64, dst []byte) (int, error)
	Write(ctx context.Context, file fs.File, off int64, p []byte) error
	WriteSome(ctx context.Context, file fs.File, off int64, p []byte) (int, error)
	Allocate(ctx context.Context, ino lcfs.Ino, mode uint32, r lcfs.Range) error
	Copy(ctx context.Context, from fs.Source, off int64, to fs.File, at, n int64) (int64, error)
	HasHoles(ctx context.Context, ino lcfs.Ino) (bool, error)
	Seek(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error)

	FlushFile(ctx context.Context, file fs.File) error
	FsyncFile(ctx context.Context, file fs.File) error
	FsyncDir(ctx context.Context, file fs.File) error
	Flush(ctx context.Context, ino lcfs.Ino) error
	Fsync(ctx context.Context, ino lcfs.Ino) error
	SyncNames(ctx context.Context, ino lcfs.Ino) error
	Persist(ctx context.Context, inos ...lcfs.Ino) error
	SyncAll(ctx context.Context) error

	Lock(ctx context.Context, l locks.Lock, wait bool) error
	Unlock(ctx context.Context, l locks.Lock) error
	TestLock(ctx context.Context, l locks.Lock) (*locks.Lock, error)
	DropLocks(ctx context.Context, ino lcfs.Ino, owner uint64) error
}

// TestMethods holds that each type has the methods of its list, and no others, because the manual
// promises all of them.
func TestMethods(t *testing.T) {
	for typ, list := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[*fs.Root]():   reflect.TypeFor[root](),
		reflect.TypeFor[*fs.Handle](): reflect.TypeFor[handle](),
		reflect.TypeFor[*fs.Files]():  reflect.TypeFor[files](),
	} {
		for promised := range list.Methods() {
			method, exists := typ.MethodByName(promised.Name)
			if !exists || reflect.Zero(typ).Method(method.Index).Type() != promised.Type {
				t.Errorf("%v lacks the method %s of the type %v", typ, promised.Name, promised.Type)
			}
		}
		for method := range typ.Methods() {
			if _, isListed := list.MethodByName(method.Name); !isListed {
				t.Errorf("%v has the new method %s; add it to the list if programs may rely on it", typ, method.Name)
			}
		}
	}
}
