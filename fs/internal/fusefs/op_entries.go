package fusefs

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

func (r *request) ino() lcfs.Ino { return r.conn.inoOf(argsOf[fuse.InHeader](r).NodeId) }

func (r *request) callerWithUmask(umask uint32) ops.Caller {
	h := argsOf[fuse.InHeader](r)
	return r.conn.owners.StoredCaller(ops.Caller{UID: h.Uid, GID: h.Gid, Umask: umask & 0o777})
}

func (fs *filesystem) lookup(r *request) error {
	name := nameAfter[fuse.InHeader](r)
	if fs.fault != nil {
		_ = fs.fault.At("fuse.name." + name)
	}
	if name == "." || name == ".." {
		return fs.lookupByNumber(r, name == "..")
	}
	if ino, ok := fs.syncer.findHiddenName(r, name); ok {
		a, err := fs.vol.GetAttr(r.call, ino)
		a.Trust = 0
		return fs.answerEntry(r, &a, err)
	}
	a, err := fs.vol.Lookup(r.call, r.ino(), name)
	if err == nil {
		fs.vol.NoteName(name, a.Ino)
	} else if lcfs.KindOf(err) == lcfs.NotFound {
		if ok, err := fs.lookupSnapshotsDir(r, name); ok {
			return err
		}
	}
	return fs.answerLookup(r, &a, err)
}

// lookupByNumber answers a lookup of "." with the inode itself, and of ".." with its parent. The
// kernel sends these lookups when a program has a file handle (open_by_handle_at(2)) for an inode
// that the kernel has forgotten. NFS servers have such handles for all files.
func (fs *filesystem) lookupByNumber(r *request, above bool) error {
	a, err := fs.vol.GetAttr(r.call, r.ino())
	if err == nil && above && a.Ino != r.conn.top {
		a, err = fs.vol.GetAttr(r.call, a.Parent)
	}
	return fs.answerEntry(r, &a, err)
}

// answerLookup answers a lookup with the inode, or with how long the kernel may cache the name's
// absence.
func (fs *filesystem) answerLookup(r *request, a *ops.Attr, err error) error {
	if lcfs.KindOf(err) == lcfs.NotFound && a.Trust > 0 {
		// node 0: the name does not exist, and the kernel may cache that
		resultOf[fuse.EntryOut](r).SetEntryTimeout(r.entryTimeout(a))
		return nil
	}
	return fs.answerEntry(r, a, err)
}

func (fs *filesystem) answerEntry(r *request, a *ops.Attr, err error) error {
	if err == nil {
		fs.dropStaleCache(r, a)
		r.fillEntry(a, resultOf[fuse.EntryOut](r))
	}
	return err
}

// answerNewName answers with an inode that has just got a name in the directory.
func (fs *filesystem) answerNewName(r *request, a *ops.Attr, err error) error {
	return r.noteNameChange(fs.answerEntry(r, a, err), r.ino())
}

// noteNameChange is called after names have changed in dirs.
func (r *request) noteNameChange(err error, dirs ...lcfs.Ino) error {
	if err == nil {
		r.noteChange(true, dirs...)
	}
	return err
}

func (fs *filesystem) mknod(r *request) error {
	in, name := argsOf[fuse.MknodIn](r), nameAfter[fuse.MknodIn](r)
	if err := fs.refuseReservedName(r, name); err != nil {
		return err
	}
	a, err := fs.vol.Create(r.call, r.ino(), name, in.Mode, in.Rdev, r.callerWithUmask(in.Umask))
	return fs.answerNewName(r, &a, err)
}

func (fs *filesystem) mkdir(r *request) error {
	in, name := argsOf[fuse.MkdirIn](r), nameAfter[fuse.MkdirIn](r)
	if err := fs.refuseReservedName(r, name); err != nil {
		return err
	}
	a, err := fs.vol.Create(r.call, r.ino(), name, meta.TypeDir|in.Mode&0o7777, 0, r.callerWithUmask(in.Umask))
	return fs.answerNewName(r, &a, err)
}

func (fs *filesystem) symlink(r *request) error {
	link, end := r.stringAt(unsafe.Sizeof(fuse.InHeader{}))
	target, _ := r.stringAt(end)
	if err := fs.refuseReservedName(r, link); err != nil {
		return err
	}
	a, err := fs.vol.Symlink(r.call, r.ino(), link, target, r.callerWithUmask(0))
	return fs.answerNewName(r, &a, err)
}

func (fs *filesystem) readlink(r *request) error {
	target, err := fs.treeOf(r.ino()).Readlink(r.call, r.ino())
	r.n = copy(r.payload(maxWrite), target)
	return err
}

func (fs *filesystem) link(r *request) error {
	file, name := r.conn.inoOf(argsOf[fuse.LinkIn](r).Oldnodeid), nameAfter[fuse.LinkIn](r)
	if snapshotfs.IsNode(file) {
		return unix.EROFS
	}
	if err := fs.refuseReservedName(r, name); err != nil {
		return err
	}
	a, err := fs.vol.LinkForKernel(r.call, file, r.ino(), name)
	if err == nil {
		fs.vol.ReleaseForKernel(file)
	}
	return fs.answerNewName(r, &a, err)
}

func (fs *filesystem) unlink(r *request) error {
	name := nameAfter[fuse.InHeader](r)
	err := fs.vol.Unlink(fs.files.handles.kernelHoldContext(r), r.ino(), name)
	return r.noteNameChange(fs.adjustRemoveError(r, name, err), r.ino())
}

func (fs *filesystem) rmdir(r *request) error {
	name := nameAfter[fuse.InHeader](r)
	err := fs.vol.Rmdir(fs.files.handles.kernelHoldContext(r), r.ino(), name)
	return r.noteNameChange(fs.adjustRemoveError(r, name, err), r.ino())
}

// rename handles the request without flags: the names begin where the flags would be.
func (fs *filesystem) rename(r *request) error {
	return fs.renameWithFlags(r, unsafe.Offsetof(fuse.RenameIn{}.Flags), 0)
}

func (fs *filesystem) rename2(r *request) error {
	return fs.renameWithFlags(r, unsafe.Sizeof(fuse.RenameIn{}), argsOf[fuse.RenameIn](r).Flags)
}

func (fs *filesystem) renameWithFlags(r *request, names uintptr, flags uint32) error {
	from, end := r.stringAt(names)
	to, _ := r.stringAt(end)
	dir := r.conn.inoOf(argsOf[fuse.RenameIn](r).Newdir)
	if snapshotfs.IsNode(dir) {
		return unix.EROFS
	}
	if err := fs.refuseReservedName(r, to); err != nil && fs.vol.Known(dir, to) == 0 {
		return err
	}
	err := fs.vol.Rename(fs.files.handles.kernelHoldContext(r), r.ino(), from, dir, to, flags)
	err = r.noteNameChange(fs.adjustRemoveError(r, from, err), r.ino(), dir)
	if err == nil {
		r.noteChange(false, fs.vol.Known(dir, to), fs.vol.Known(r.ino(), from))
	}
	return err
}
