package ops

import (
	"context"
	"errors"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/quota"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// File is an open file. Its fields do not change.
type File struct {
	Ino   lcfs.Ino
	FID   lcfs.FID
	Heard *losses.Handle // reports lost writes of the file
	// Append sends writes to the real end of the file, not to the end that the kernel knows,
	// because other mounts may append too. The kernel caches no pages for such a File.
	Append bool
	Alone  bool // Append is set, and no other mount used the volume at the open
	// Content is the content version. Pages cached through an earlier File are still valid if that
	// File has the same Content.
	Content uint64
	// Read and Size are the values of Attr at the open.
	Read uint64
	Size int64
	// Quiet says that close need not commit data, so the caller may skip FlushFile. If that changes
	// later, Write commits its data itself. That would leave a far line idle, so a far mount does
	// not set Quiet. Nor does a mount whose lease rotates.
	Quiet bool

	project lcfs.ProjectID
	late    *lateProject // not nil: takes the place of project
	opened  int64        // see OpenTime
}

// openFiles serves the open files and directories: it reads and writes their content, and commits
// the content in time for the next open on any mount.
type openFiles struct {
	inodes *inodes
	db     *metadata.DB
	data   *filedata.Data
	losses *losses.Log
	space  *freeSpace
	quotas quotas
	rules  ruleFinder

	// An append under a lease first finds the end of the file, which may take a request, and then
	// writes there.
	leasedAppends underWay[lcfs.Ino]
	// An append without a lease may outlive its call, and so the kernel's lock of the file.
	sentAppends underWay[lcfs.Ino]

	truncated truncatedFiles
}

// Open opens a regular file. Every Open needs a Release. appends stands for O_APPEND.
func (o *openFiles) Open(ctx context.Context, ino lcfs.Ino, appends bool) (f File, err error) {
	if err := o.db.Open(ctx, ino); err != nil {
		return f, err
	}
	return o.newFile(ctx, &Attr{Inode: meta.Inode{Ino: ino}}, appends)
}

// OpenDir opens a directory; every OpenDir needs a CloseDir.
func (o *openFiles) OpenDir(ino lcfs.Ino) File { return File{Ino: ino, Heard: o.losses.Open(ino)} }

// CloseDir closes a directory that OpenDir has opened.
func (o *openFiles) CloseDir(ino lcfs.Ino) { o.losses.Close(ino) }

// newFile returns the File for an inode that has just been opened. It may have to wait, so it also
// updates a, the attributes for the kernel.
func (o *openFiles) newFile(ctx context.Context, a *Attr, appends bool) (f File, err error) {
	ino := a.Ino
	heard := o.losses.Open(ino)
	err = o.db.Peek(ctx, func(tx *metadata.Tx) error { // the kernel has just looked the name up
		n, err := tx.Inode(ino)
		if err == nil {
			f = File{Ino: ino, FID: n.Rec.FID, Heard: heard, Append: appends, Content: tx.ContentVersion(n),
				Quiet: tx.OwnsAlone(n) && !o.space.nearlyFull.Load() && !o.data.IsFar(), project: n.Rec.Project()}
			*a = o.inodes.attrOf(tx, n)
			f.Read, f.Size = a.Read, a.Size
		}
		return err
	})
	if err != nil {
		o.Release(ino)
	}
	f.Alone, f.opened = appends && o.db.Alone(), o.db.Now()
	return f, err
}

// Mapped commits data that came through memory mappings after the last close, if FlushFile would
// have committed it. Call it before Release: a mount without open files must have no unwritten data
// that could wait for another mount.
func (o *openFiles) Mapped(ctx context.Context, ino lcfs.Ino) {
	if _, _, dirty := o.data.PendingAttrs(ino); dirty && !o.mayCommitLater(ino) {
		_ = o.data.WriteOut(ctx, ino)
	}
}

// MayAwaitClose reports whether a change may have to wait for a file that is being closed.
func (v *Volume) MayAwaitClose() bool { return v.data.HasPendingBytes() }

// NoteClose tells the volume early that a writer has closed a file, if the Release may have to
// wait.
func (v *Volume) NoteClose(ino lcfs.Ino) { v.data.NoteClose(ino) }

// Release closes a file that Open, CreateFile or Tmpfile has opened. No later change overtakes its
// bytes. If the file was truncated, they begin to leave at once.
func (o *openFiles) Release(ino lcfs.Ino) {
	o.data.NoteClose(ino)
	if o.truncated.has(ino) {
		o.data.FlushSoon(ino)
	}
	o.losses.Close(ino)
	o.releaseHandle(ino)
}

// ReleaseReader is Release for a handle that cannot write. It sends no bytes, or a program that
// polls a log would cut the log into small extents.
func (v *Volume) ReleaseReader(ino lcfs.Ino) {
	v.losses.Close(ino)
	v.releaseHandle(ino)
}

// releaseHandle releases one handle of an inode. A file without names is gone with its last handle.
func (o *openFiles) releaseHandle(ino lcfs.Ino) {
	if o.db.Close(ino) {
		o.data.Forget(ino)
	}
}

// Read reads into dst from offset off. A short read means the end of the file.
func (o *openFiles) Read(ctx context.Context, f File, off int64, dst []byte) (int, error) {
	look := o.db.Peek // the kernel has just asked for the attributes
	if f.Append {
		look = o.db.View // the kernel does not ask before a read through such a handle
	}
	for tries := 1; ; tries++ {
		var size int64
		err := look(ctx, func(tx *metadata.Tx) error {
			n, err := tx.Inode(f.Ino)
			if err == nil {
				size = o.inodes.attrOf(tx, n).Size
			}
			return err
		})
		if err != nil || off >= size {
			return 0, err
		}
		prefetchNextFiles(o.db, o.data, f.Ino, off)
		o.db.CountFileRead(1)
		n, err := o.data.Read(ctx, f.Ino, f.FID, off, dst, size)
		o.db.CountFileRead(-1)
		if lcfs.KindOf(err) != lcfs.NotFound || tries == maxReads {
			return n, err
		}
		// a chunk was erased after the lookup, for example while this mount was cut off: another
		// mount has overwritten or removed the file
		look = o.db.View
	}
}

// maxReads limits the tries of one read while the file's chunks are being erased.
const maxReads = 5

// Write writes p at offset off. It returns when the bytes are in the mount's memory, which is
// bounded. If data of the file was lost since the last write through f, Write writes nothing and
// reports the loss once, for example as NoSpace. Kinds TooLarge, and Quota unless all of p fits.
func (o *openFiles) Write(ctx context.Context, f File, off int64, p []byte) error {
	_, err := o.write(ctx, f, off, p, len(p))
	return err
}

// WriteSome is like Write, but writes as much as the quota allows. It returns the number of bytes
// written. Kind Quota if not one byte fits.
func (o *openFiles) WriteSome(ctx context.Context, f File, off int64, p []byte) (int, error) {
	return o.write(ctx, f, off, p, min(1, len(p)))
}

// write writes the part of p that fits, unless that is shorter than least.
func (o *openFiles) write(ctx context.Context, f File, off int64, p []byte, least int) (n int, err error) {
	if off < 0 || off+int64(len(p)) > lcfs.MaxFileSize {
		return 0, &lcfs.Error{Op: "write", Kind: lcfs.TooLarge, Ino: f.Ino}
	}
	if err := o.announceWrite(ctx, f, len(p)); err != nil {
		return 0, err
	}
	if err := f.Heard.Write(); err != nil {
		return 0, err
	}
	o.losses.NoteChange(f.Ino)
	if f.Append {
		p = handover.NoteOf(ctx).Clip(p)
	}
	if _, appended := inheritedChange(ctx); appended && f.Append {
		n = len(p)
	} else {
		n, err = o.claimAndWrite(ctx, f, off, p, least)
	}
	o.space.written.Store(true)
	if err == nil && f.Quiet && !o.mayCommitLater(f.Ino) {
		// checked after the write: a recall flushes only earlier writes
		if err = o.commitUnlessDeferred(ctx, f.Ino); err == nil || waitsForRoom(err) {
			err = f.Heard.Write()
		}
	}
	return n, err
}

// announceWrite tells the leases of a write, and may wait for the write lease.
func (o *openFiles) announceWrite(ctx context.Context, f File, bytes int) error {
	owns, needsLease := o.db.NoteWrite(f.Ino, bytes, f.Append, f.Quiet), f.Quiet || f.Append
	if owns || !needsLease {
		return nil
	}
	return o.regainLease(ctx, f.Ino)
}

// regainLease is metadata.DB.RegainLease. Only the end of ctx is an error: without the lease, the
// bytes get a commit of their own.
func (o *openFiles) regainLease(ctx context.Context, ino lcfs.Ino) error {
	if err := o.db.RegainLease(ctx, ino); lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	return nil
}

// claimAndWrite claims room and takes the bytes. The claim comes first, because the return of a
// lease waits for appends, and must not wait for room.
func (o *openFiles) claimAndWrite(ctx context.Context, f File, off int64, p []byte, least int) (int, error) {
	claim, fits, err := o.quotas.claimRoom(ctx, f, lcfs.Range{Off: off, Len: int64(len(p))}, false)
	defer claim.EndWrite(f.Ino)
	if err == nil && fits >= int64(least) {
		err = o.quotas.spendOnWrite(ctx, claim.Project, f, lcfs.Range{Off: off, Len: fits})
	}
	rules := o.rules.findCached(f.Ino, claim.Project)
	switch {
	case err != nil:
		return 0, err
	case fits < int64(least):
		return 0, metadata.ProjectFullError(claim.Project)
	case !f.Append && preparesMapping(off, p):
		return len(p), o.writeMapped(ctx, f, rules, off, p)
	case !f.Append:
		return int(fits), o.data.Write(ctx, f.Ino, f.FID, rules, off, p[:fits], o.db.Now())
	}
	if fits < int64(len(p)) {
		handover.NoteOf(ctx).Shorten(int(fits))
	}
	return int(fits), o.append(ctx, f, rules, p[:fits], &claim)
}

// append writes at the end of a file. Under a write lease that is the current end. Without one, or
// if that end may have moved while the call waited, it is the end at the time of the commit.
func (o *openFiles) append(ctx context.Context, f File, rules filedata.Rules, p []byte, claim *quota.Claim) error {
	if err := awaitSteps(ctx, o.sentAppends.list(f.Ino)); err != nil {
		return err
	}
	if err := o.appendUnderLease(ctx, f, rules, p); err != filedata.ErrEndMoved {
		return err
	}
	if err := f.Heard.Write(); err != nil { // earlier bytes may have been lost while the call waited
		return err
	}
	held, end := *claim, o.sentAppends.begin(f.Ino)
	*claim = quota.Claim{}
	return o.data.Append(ctx, f.Ino, f.FID, rules, p, o.db.Now(), func() {
		held.End()
		end()
	})
}

// appendUnderLease writes at the current end of a file. It returns filedata.ErrEndMoved if the
// mount cannot know that end.
func (o *openFiles) appendUnderLease(ctx context.Context, f File, rules filedata.Rules, p []byte) error {
	defer o.leasedAppends.begin(f.Ino)()
	mark := o.data.MarkLosses()
	if !o.db.Owns(f.Ino) {
		return filedata.ErrEndMoved
	}
	var size int64
	err := o.db.ViewBytes(ctx, func(tx *metadata.Tx) error { // the return of the lease waits for this
		n, err := tx.Inode(f.Ino)
		if err == nil {
			size = o.inodes.attrOf(tx, n).Size
		}
		return err
	})
	if err != nil {
		return err
	}
	return o.data.WriteAtEnd(ctx, f.Ino, f.FID, rules, size, p, o.db.Now(), mark)
}

// Appended waits for the appends in progress, which may have found the end of their file under a
// lease that has been recalled since. Their data must be flushed before the mount returns the
// lease.
func (o *openFiles) Appended() {
	for _, ended := range o.leasedAppends.listAll() {
		<-ended
	}
}

// FlushFile is called at each close(2), and reports lost data. In through mode it first commits the
// file's data, so that the next open on any mount sees the data. FlushFile also commits when the
// disks are nearly full.
func (o *openFiles) FlushFile(ctx context.Context, f File) error {
	if o.data.PendingBytes(f.Ino) > 0 {
		if err := o.regainLease(ctx, f.Ino); err != nil {
			return err
		}
	}
	err := o.commitUnlessDeferred(ctx, f.Ino)
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	if lost := f.Heard.Flush(); lost != nil {
		return lost
	}
	return err
}

// commitUnlessDeferred commits the data of a file, unless that may wait (mayCommitLater).
func (o *openFiles) commitUnlessDeferred(ctx context.Context, ino lcfs.Ino) error {
	if o.mayCommitLater(ino) {
		return nil
	}
	_, _, dirty := o.data.PendingAttrs(ino)
	o.settleCompression(ctx, ino)
	if err := o.data.WriteOut(ctx, ino); err != nil || !dirty {
		return err
	}
	return o.checkExists(ctx, ino)
}

// mayCommitLater reports whether data may be committed after the program has closed its file: no
// other mount has to see the data, and the cluster has space.
func (o *openFiles) mayCommitLater(ino lcfs.Ino) bool {
	return !o.space.nearlyFull.Load() && o.db.MayCommitLater(ino)
}

// FsyncFile makes a file's content, attributes and names durable, or reports their loss.
func (o *openFiles) FsyncFile(ctx context.Context, f File) error {
	o.settleCompression(ctx, f.Ino)
	if err := o.logOrCommit(ctx, f); err != nil {
		return err
	}
	if err := o.FsyncDir(ctx, f); err != nil {
		return err
	}
	if err := o.checkExists(ctx, f.Ino); err != nil {
		return err
	}
	return f.Heard.Fsync() // checkExists may have waited for masters that have gone back
}

// logOrCommit makes a file's bytes durable, in the sync log if it can. Pending changes go first, so
// that a replay finds the file as the writes did. They need a commit, so a file that is not logged
// yet gains nothing from the log then; it is usually new, and about to be renamed.
func (o *openFiles) logOrCommit(ctx context.Context, f File) error {
	// after a crash, a replay would overwrite the bytes that another mount has appended meanwhile
	mayLog := o.data.MayLog() && o.mayCommitLater(f.Ino) && !o.db.IsOpenElsewhere(f.Ino)
	if mayLog && o.db.HasPendingChanges() {
		if !o.data.IsLogged(f.Ino) {
			return o.data.Fsync(ctx, f.Ino)
		}
		if err := o.FsyncDir(ctx, f); err != nil {
			return err
		}
	}
	if mayLog && o.data.LogWrites(ctx, f.Ino) {
		return nil
	}
	return o.data.Fsync(ctx, f.Ino)
}

// LoseOpenChanges records a loss of each open file that programs have changed or may write, after
// the masters have gone back. It returns the number of these files.
func (v *Volume) LoseOpenChanges() int {
	v.RegainLocks(nil) // the files have changed under the locks
	return v.losses.LoseOpenChanges(lcfs.WithRemedy(errors.New("the masters have gone back while the file was open"),
		"write it again"))
}

// HasWriters reports whether a program has a file open for writing.
func (v *Volume) HasWriters() bool { return v.losses.HasWriters() }

// FsyncDir makes all changes of names and attributes durable, in all directories. It reports
// earlier losses of f, and any loss that occurs while it waits.
func (o *openFiles) FsyncDir(ctx context.Context, f File) error {
	err := o.db.Flush(ctx)
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	if lost := f.Heard.Fsync(); lost != nil {
		return lost
	}
	return err
}

// makeContentDurable makes a file's content durable before the file gets a durable name or replaces
// another file. It fails once if the file has a loss that no program has been told of.
func (o *openFiles) makeContentDurable(ctx context.Context, ino lcfs.Ino) error {
	err := o.data.Flush(ctx, ino)
	if err != nil && lcfs.KindOf(err) != lcfs.Interrupted {
		o.losses.MarkReported(ino)
	}
	return err
}

// checkExists returns an error of Kind Stale if an open file is gone, with all its data. That
// happens only if the session ended before the masters knew of the file, or of the handle on a file
// without a name.
func (o *openFiles) checkExists(ctx context.Context, ino lcfs.Ino) error {
	_, err := ReadRecord(ctx, o.db.Peek, ino)
	return err
}

// Flush is FlushFile for a caller that has no File.
func (o *openFiles) Flush(ctx context.Context, ino lcfs.Ino) error {
	return o.withTemporaryFile(ctx, ino, o.FlushFile)
}

// Fsync is FsyncFile for a caller that has no File.
func (o *openFiles) Fsync(ctx context.Context, ino lcfs.Ino) error {
	return o.withTemporaryFile(ctx, ino, o.FsyncFile)
}

// SyncNames is FsyncDir for a caller that has no File.
func (o *openFiles) SyncNames(ctx context.Context, ino lcfs.Ino) error {
	return o.withTemporaryFile(ctx, ino, o.FsyncDir)
}

func (o *openFiles) withTemporaryFile(ctx context.Context, ino lcfs.Ino, do func(context.Context, File) error) error {
	defer o.CloseDir(ino)
	return do(ctx, o.OpenDir(ino))
}
