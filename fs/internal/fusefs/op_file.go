package fusefs

import (
	"cmp"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// files answers requests about open files.
type files struct {
	vol     *ops.Volume
	handles *handles
	locks   *fileLocks
	syncer  *mappingSyncer

	creators    creators
	lookupDirs  lookupDirs
	openRetries *ops.OpenRetries
}

func (f *files) create(r *request) error {
	if err := f.admitCreate(r); err != nil {
		return err
	}
	in, name := argsOf[fuse.CreateIn](r), nameAfter[fuse.CreateIn](r)
	a, file, err := f.vol.CreateFile(r.call, r.ino(), name, meta.TypeFile|in.Mode&0o7777,
		r.callerWithUmask(in.Umask), in.Flags&unix.O_APPEND != 0)
	if err == nil {
		f.vol.NoteName(name, a.Ino)
	}
	if lcfs.KindOf(err) == lcfs.Exist && in.Flags&unix.O_EXCL == 0 {
		return unix.ESTALE // the file was just created: the kernel looks the name up again and opens it
	}
	return r.noteNameChange(f.answerCreate(r, &a, file, err), r.ino())
}

// tmpfile is open(2) with O_TMPFILE.
func (f *files) tmpfile(r *request) error {
	in := argsOf[fuse.CreateIn](r)
	if in.Uid == noID || in.Gid == noID {
		return unix.EOVERFLOW // the idmapping lacks the program's user, which older kernels overlook here
	}
	if err := f.admitCreate(r); err != nil {
		return err
	}
	a, file, err := f.vol.Tmpfile(f.handles.kernelHoldContext(r), r.ino(), meta.TypeFile|in.Mode&0o7777,
		r.callerWithUmask(in.Umask), in.Flags&unix.O_APPEND != 0)
	return f.answerCreate(r, &a, file, err)
}

// admitCreate refuses a request to create and open a file, if its party has its share of the
// handles. A request that the previous process may have carried out goes on.
func (f *files) admitCreate(r *request) error {
	if r.mayBeDone || !f.handles.areHandlesScarce() {
		return nil
	}
	return f.handles.admitOpen(r, f.vol.FindProject(r.call, r.ino()))
}

// answerCreate answers with a new file that is open.
func (f *files) answerCreate(r *request, a *ops.Attr, file ops.File, err error) error {
	if err == nil {
		out := resultOf[fuse.CreateOut](r)
		r.fillEntry(a, &out.EntryOut)
		if out.EntryOut.AttrTimeout() == 0 {
			f.creators.add(a.Ino, r.thread)
		}
		in := argsOf[fuse.CreateIn](r)
		_ = f.handles.admitOpen(r, file.Project()) // admitCreate has decided
		f.handles.addFile(r.call, file, in.Flags, f.handles.sight.CanInspect(r.uidInHeader(), r.thread), &out.OpenOut)
	}
	return err
}

func (f *files) open(r *request) error {
	in := argsOf[fuse.OpenIn](r)
	file, err := f.vol.Open(r.call, r.ino(), in.Flags&unix.O_APPEND != 0)
	if err != nil {
		return err
	}
	if err := f.handles.admitOpen(r, file.Project()); err != nil {
		f.vol.Release(r.ino())
		return err
	}
	if in.Flags&unix.O_TRUNC != 0 {
		// truncate only after Open: if the file is gone, the kernel opens the file that has its
		// name now
		c := ops.Change{Size: new(int64), DropPrivileges: in.Mode&fuse.OPEN_KILL_SUIDGID != 0}
		if _, err := f.vol.SetAttr(r.call, r.ino(), c); err != nil {
			f.vol.Release(r.ino())
			return err
		}
		file.Size = 0
		f.handles.noteTruncation(r, file.Ino, 0)
	}
	keep, out := f.mayKeepPages(r.call, r.ino()), resultOf[fuse.OpenOut](r)
	locked := f.vol.Locked(r.ino()) // perhaps by this program
	if locked {
		// do it now, before the new descriptor takes the number of one that the program has closed
		f.locks.owners.releaseIfProgramClosed(r.call, r.ino(), r.thread)
	}
	seen := in.Flags&unix.O_ACCMODE == unix.O_RDONLY && f.handles.sight.CanInspect(r.uidInHeader(), r.thread) && !locked
	f.handles.addFile(r.call, file, in.Flags, seen, out)
	f.handles.trackReader(file.Ino, r.thread)
	if !keep {
		out.OpenFlags &^= fuse.FOPEN_KEEP_CACHE
	}
	return nil
}

func (f *files) readFile(r *request) (err error) {
	in := argsOf[fuse.ReadIn](r)
	f.handles.trackReader(r.ino(), r.thread)
	f.handles.noteCachedEnd(r.ino(), in.Offset+uint64(in.Size))
	r.n, err = f.vol.Read(r.call, f.handles.file(in.Fh), int64(in.Offset), r.payload(in.Size))
	return err
}

// write answers a WRITE, and records its effect on the kernel's size and pages of the file.
func (f *files) write(r *request) error {
	in := argsOf[fuse.WriteIn](r)
	byCall := in.WriteFlags&fuse.WRITE_CACHE == 0
	if byCall {
		f.handles.resizes.begin(r, r.ino(), in.Fh)
	}
	n, err := f.writeBytes(r, in)
	if byCall {
		if n > 0 {
			f.handles.noteGrowth(r.ino(), in.Offset+uint64(n))
		}
		if n < in.Size {
			f.handles.dropRefusedPages(r.conn, r.ino())
		}
	}
	resultOf[fuse.WriteOut](r).Size = n
	return err
}

// writeBytes returns how many bytes of a WRITE the volume has accepted: none after an error.
func (f *files) writeBytes(r *request, in *fuse.WriteIn) (uint32, error) {
	if uint64(in.Size)+uint64(unsafe.Sizeof(*in)) > uint64(r.length()) {
		return 0, unix.EINVAL
	}
	h := f.handles.get(in.Fh)
	file := h.File
	r.party = h.party
	// the write-back of a mapped page, for which the kernel uses any handle of the file
	mapped := in.WriteFlags&fuse.WRITE_CACHE != 0
	// the write bypasses the kernel's pages, and the kernel leaves more work to the mount
	direct := file.Append && !mapped
	// fcntl may have set or cleared O_APPEND since the file was opened. If fcntl has set it, the
	// kernel also stores the bytes in its pages, at the end of the file as it knows it. The kernel
	// drops those pages when the mtime differs from the one it knows, and asks for the mtime before
	// each read.
	file.Append = in.Flags&unix.O_APPEND != 0 && !mapped
	if mapped {
		file.Heard = nil // report no earlier loss: the kernel would not retry, and the page would be lost
	}
	if err := f.dropPrivileges(r, r.ino(), in.WriteFlags&fuse.WRITE_KILL_SUIDGID != 0, direct); err != nil {
		return 0, err
	}
	p := r.in[unsafe.Sizeof(*in):][:in.Size]
	n := len(p)
	write := func() (err error) {
		if mapped {
			return f.vol.WriteMapped(r.call, file, int64(in.Offset), p)
		}
		n, err = f.vol.WriteSome(r.call, file, int64(in.Offset), p)
		return err
	}
	var err error
	if direct {
		err = f.writeBypassingCache(r, file.Ino, int64(in.Offset), write)
	} else {
		f.handles.noteCachedEnd(file.Ino, in.Offset+uint64(in.Size))
		err = write()
	}
	if err != nil {
		return 0, err
	}
	if direct && in.Flags&unix.O_DSYNC != 0 { // O_SYNC has this bit too; other writes are followed by a FSYNC
		if err := f.vol.FsyncFile(r.call, file); err != nil {
			return 0, err
		}
	}
	return uint32(n), nil
}

// dropPrivileges removes the privileges that a changed file must lose: with ids its setuid and
// setgid bits, with capabilities its capabilities.
func (f *files) dropPrivileges(r *request, ino lcfs.Ino, ids, capabilities bool) error {
	if ids {
		dropped, err := f.vol.DropPrivileges(r.call, ino)
		if err != nil {
			return err
		}
		if dropped {
			r.conn.invalidate(ino, -1)
		}
	}
	if capabilities {
		return f.vol.DropCapability(r.call, ino)
	}
	return nil
}

// keepsSetID reports whether a file keeps its setuid and setgid bits when the request changes it.
// The kernel says that only in a WRITE. Otherwise they stay if the program is known to be root's.
func (f *files) keepsSetID(r *request, ino lcfs.Ino) bool {
	if uid, ok := r.senderUID(); !ok || uid != 0 {
		return false
	}
	return !r.conn.idmapped || !f.vol.MayBeSetID(r.call, ino) || !caller.ActsForOthers(r.thread)
}

// flush comes at each close of a descriptor, unless the handle has FOPEN_NOFLUSH.
func (f *files) flush(r *request) error {
	in := argsOf[fuse.FlushIn](r)
	h := f.handles.get(in.Fh)
	// Locks go first, so that a later request of their owner finds the release under way. The
	// release of a lock commits the file, too.
	dropErr := f.vol.DropLocks(r.call, r.ino(), in.LockOwner)
	f.locks.owners.noteFlush(r.call, in.Fh, in.LockOwner)
	var err error
	if !h.reads { // a read-only handle has nothing to commit
		err = f.vol.FlushFile(r.call, h.File)
	}
	r.noteWriteBack(h)
	return cmp.Or(err, dropErr)
}

// release comes when the last descriptor of a handle is closed.
func (f *files) release(r *request) error {
	return f.closeHandle(r, argsOf[fuse.ReleaseIn](r).Fh, r.ino())
}

func (f *files) closeHandle(r *request, fh uint64, ino lcfs.Ino) error {
	h, found := f.handles.removeFile(fh)
	if !found { // the previous process has released it
		return nil
	}
	if h.atClose != nil {
		h.atClose()
	}
	f.handles.resizes.release(ino, fh)
	err := f.locks.owners.removeAll(r.call, fh)
	f.vol.Mapped(r.call, ino)
	h.record.Drop()
	if h.reads {
		f.vol.ReleaseReader(ino)
	} else {
		f.vol.Release(ino)
	}
	return err
}

func (f *files) fsync(r *request) error {
	if f.syncer.noteSync(r) {
		return nil // the kernel has already written back its dirty pages
	}
	h := f.handles.get(argsOf[fuse.FsyncIn](r).Fh)
	r.noteWriteBack(h)
	return f.vol.FsyncFile(r.call, h.File)
}

// noteWriteBack is called after the kernel has written back the pages that a program may have
// changed through a mapping. A notification during the write of a page would be too early: the
// kernel may wait for that write before it accepts anything else about the file.
func (r *request) noteWriteBack(h openFile) {
	if h.maps {
		r.noteChange(false, h.Ino)
	}
}

func (f *files) fallocate(r *request) error {
	in := argsOf[fuse.FallocateIn](r)
	if err := f.dropPrivileges(r, r.ino(), !f.keepsSetID(r, r.ino()), true); err != nil {
		return err
	}
	f.handles.resizes.begin(r, r.ino(), in.Fh)
	err := f.vol.Allocate(r.call, r.ino(), in.Mode, lcfs.Range{Off: int64(in.Offset), Len: int64(in.Length)})
	if err != nil {
		return err
	}
	if in.Mode&unix.FALLOC_FL_KEEP_SIZE == 0 {
		f.handles.noteGrowth(r.ino(), in.Offset+in.Length)
	}
	r.noteChange(false, r.ino())
	return nil
}

// lseek finds data and holes.
func (f *files) lseek(r *request) error {
	in := argsOf[fuse.LseekIn](r)
	return r.answerSeek(func(off int64, hole bool) (int64, error) { return f.seek(r, in.Fh, off, hole) })
}

func (r *request) answerSeek(seek func(off int64, hole bool) (int64, error)) error {
	in := argsOf[fuse.LseekIn](r)
	if in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE {
		return unix.ENOSYS
	}
	off, err := seek(int64(in.Offset), in.Whence == unix.SEEK_HOLE)
	if lcfs.KindOf(err) == lcfs.RangeInvalid {
		return unix.ENXIO
	}
	resultOf[fuse.LseekOut](r).Offset = uint64(off)
	return err
}
