package ops

import (
	"context"
	"maps"
	"slices"
	"sync"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// File is an open file. Its fields do not change.
type File struct {
	Ino   lcfs.Ino
	FID   lcfs.FID
	Heard *losses.Handle // what was lost of it
	// writes go to the end of the file, wherever the kernel believes that to be: other mounts may
	// append too. It keeps no pages then
	Append bool
	Alone  bool // of one with Append: no other mount worked on the volume when it was opened
	// Content tells whether pages that were read through an earlier File are still good:
	// they are if it is the same.
	Content uint64
	// Read and Size are those of Attr, when the file was opened.
	Read uint64
	Size int64
	// Quiet says that the last word on a write need not wait for close: FlushFile may be left out.
	// If that has changed, Write flushes what it wrote.
	Quiet bool
}

// openFiles are the files and directories that programs have open: their content, and what has to
// be committed before the next one opens them, here or elsewhere.
type openFiles struct {
	inodes  *inodes
	names   *metadata.DB
	data    *filedata.Data
	losses  *losses.Log
	space   *freeSpace
	appends appends
}

// Open opens a regular file; every Open needs a Release. appends says that it is for O_APPEND.
func (o *openFiles) Open(ctx context.Context, ino lcfs.Ino, appends bool) (f File, err error) {
	if err := o.names.Open(ctx, ino); err != nil {
		return f, err
	}
	return o.file(ctx, &Attr{Inode: meta.Inode{Ino: ino}}, appends)
}

// OpenDir opens a directory; every OpenDir needs a CloseDir.
func (o *openFiles) OpenDir(ino lcfs.Ino) File { return File{Ino: ino, Heard: o.losses.Open(ino)} }

// CloseDir ends an OpenDir.
func (o *openFiles) CloseDir(ino lcfs.Ino) { o.losses.Close(ino) }

// file describes a file that has just been opened. It may have to wait, so what the kernel is
// told of it, a, is as of here.
func (o *openFiles) file(ctx context.Context, a *Attr, appends bool) (f File, err error) {
	ino := a.Ino
	heard := o.losses.Open(ino)
	err = o.names.Peek(ctx, func(tx *metadata.Tx) error { // the kernel has just looked the name up
		n, err := tx.Inode(ino)
		if err == nil {
			f = File{Ino: ino, FID: n.Rec.FID, Heard: heard, Append: appends, Content: tx.ContentVersion(n),
				Quiet: tx.Owns(n) && !o.space.nearlyFull.Load()}
			*a = o.inodes.attr(tx, n)
			f.Read, f.Size = a.Read, a.Size
		}
		return err
	})
	if err != nil {
		o.Release(ino)
	}
	f.Alone = appends && o.names.Alone()
	return f, err
}

// Mapped commits what came through mappings after the last close, if it has to be committed then
// (FlushFile). It comes before Release: who holds no file open must have nothing to write that
// could wait for another mount.
func (o *openFiles) Mapped(ctx context.Context, ino lcfs.Ino) {
	if _, _, dirty := o.data.Pending(ino); dirty && !o.mayCommitLater(ino) {
		_ = o.data.WriteOut(ctx, ino)
	}
}

// Release ends an Open.
func (o *openFiles) Release(ino lcfs.Ino) {
	o.losses.Close(ino)
	o.letGo(ino)
}

// letGo ends what keeps an inode. A file without names is gone with its last handle.
func (o *openFiles) letGo(ino lcfs.Ino) {
	if o.names.Close(ino) {
		o.data.Forget(ino)
	}
}

// Read reads at off; fewer bytes than dst has mean the end of the file.
func (o *openFiles) Read(ctx context.Context, f File, off int64, dst []byte) (int, error) {
	look := o.names.Peek // the kernel has just asked for the attributes
	if f.Append {
		look = o.names.View // through such a handle it does not
	}
	for tries := 1; ; tries++ {
		var size int64
		err := look(ctx, func(tx *metadata.Tx) error {
			n, err := tx.Inode(f.Ino)
			if err == nil {
				size = o.inodes.attr(tx, n).Size
			}
			return err
		})
		if err != nil || off >= size {
			return 0, err
		}
		n, err := o.data.Read(ctx, f.Ino, f.FID, off, dst, size)
		if lcfs.KindOf(err) != lcfs.NotFound || tries == maxReads {
			return n, err
		}
		// a chunk has gone since it was looked up, as while this mount was cut off: somebody has
		// written to the file, or removed it
		look = o.names.View
	}
}

// maxReads is how often one read looks up a file whose chunks go meanwhile.
const maxReads = 5

// Write writes at off. It returns when the bytes are in the mount's memory, which is bounded. Kind
// TooLarge. If something was lost since f was written to last, it says so once (NoSpace, for
// example) and does nothing.
func (o *openFiles) Write(ctx context.Context, f File, off int64, p []byte) error {
	if off < 0 || off+int64(len(p)) > lcfs.MaxFileSize {
		return &lcfs.Error{Op: "write", Kind: lcfs.TooLarge, Ino: f.Ino}
	}
	err := f.Heard.Write()
	if err != nil {
		return err
	}
	if f.Append {
		err = o.append(ctx, f, p)
	} else {
		err = o.data.Write(ctx, f.Ino, f.FID, off, p, o.names.Now())
	}
	o.space.written.Store(true)
	if err == nil && f.Quiet && !o.mayCommitLater(f.Ino) {
		// asked after the write: a recall flushes what came before it
		if err = o.commit(ctx, f.Ino); err == nil {
			err = f.Heard.Write()
		}
	}
	return err
}

// append writes at the end: as it is now if nobody else can move it, else as it is
// when the bytes are committed.
func (o *openFiles) append(ctx context.Context, f File, p []byte) error {
	done := o.appends.begin()
	if !o.names.Owns(f.Ino) {
		done()
		return o.data.Append(ctx, f.Ino, f.FID, p, o.names.Now())
	}
	defer done()
	a, err := o.inodes.GetAttr(ctx, f.Ino)
	if err != nil {
		return err
	}
	return o.data.Write(ctx, f.Ino, f.FID, a.Size, p, o.names.Now())
}

// appends are writes under way that find the end of a file, which may take a request, and write
// there, under a lease. Each has a channel that is closed at its end.
type appends struct {
	mu    sync.Mutex
	under map[chan struct{}]struct{} // guarded by mu
}

func (a *appends) begin() (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.under == nil {
		a.under = map[chan struct{}]struct{}{}
	}
	ended := make(chan struct{})
	a.under[ended] = struct{}{}
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.under, ended)
		close(ended)
	}
}

// Appended returns when no append is under way that found the end of its file under a lease that
// has gone since. Its data has to be flushed before the lease is given back.
func (o *openFiles) Appended() {
	o.appends.mu.Lock()
	under := slices.Collect(maps.Keys(o.appends.under))
	o.appends.mu.Unlock()
	for _, ended := range under {
		<-ended
	}
}

// FlushFile is called at each close(2), and says what was lost. In through mode the
// file's data is committed first, so that whoever opens it next, wherever, sees it; and
// when the disks are nearly full.
func (o *openFiles) FlushFile(ctx context.Context, f File) error {
	err := o.commit(ctx, f.Ino)
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	if lost := f.Heard.Flush(); lost != nil {
		return lost
	}
	return err
}

// commit has others see what was written to a file, if there may be any, or little room.
func (o *openFiles) commit(ctx context.Context, ino lcfs.Ino) error {
	if o.mayCommitLater(ino) {
		return nil
	}
	_, _, dirty := o.data.Pending(ino)
	if err := o.data.WriteOut(ctx, ino); err != nil || !dirty {
		return err
	}
	return o.exists(ctx, ino)
}

// mayCommitLater reports whether data may be committed after the program has closed its file: no
// other mount has to see it, and there is room.
func (o *openFiles) mayCommitLater(ino lcfs.Ino) bool {
	return !o.space.nearlyFull.Load() && o.names.Owns(ino)
}

// FsyncFile makes a file's content, its attributes and its names durable, or says what was lost of
// them.
func (o *openFiles) FsyncFile(ctx context.Context, f File) error {
	if err := o.data.WriteOut(ctx, f.Ino); err != nil {
		return err
	}
	if err := o.FsyncDir(ctx, f); err != nil {
		return err
	}
	return o.exists(ctx, f.Ino)
}

// FsyncDir makes all changes of names and attributes durable, wherever. It says what was lost of f,
// and if anything is lost while it waits.
func (o *openFiles) FsyncDir(ctx context.Context, f File) error {
	err := o.names.Flush(ctx)
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	if lost := f.Heard.Fsync(); lost != nil {
		return lost
	}
	return err
}

// whole makes a file's content durable before it gets a name that outlives a crash, or takes
// another file's place. It fails, once, if there is a loss of which nobody has heard.
func (o *openFiles) whole(ctx context.Context, ino lcfs.Ino) error {
	err := o.data.Flush(ctx, ino)
	if err != nil && lcfs.KindOf(err) != lcfs.Interrupted {
		o.losses.Told(ino)
	}
	return err
}

// exists returns an error of Kind Stale if an open file has gone, with all that was written to
// it: that happens only if the session ended before the masters knew of the file, or of the
// handle on one without a name.
func (o *openFiles) exists(ctx context.Context, ino lcfs.Ino) error {
	return o.names.Peek(ctx, func(tx *metadata.Tx) error {
		_, err := tx.Inode(ino)
		return err
	})
}

// Flush is FlushFile for whoever opens an inode just for that.
func (o *openFiles) Flush(ctx context.Context, ino lcfs.Ino) error {
	return o.with(ctx, ino, o.FlushFile)
}

// Fsync is FsyncFile in the same way.
func (o *openFiles) Fsync(ctx context.Context, ino lcfs.Ino) error {
	return o.with(ctx, ino, o.FsyncFile)
}

// SyncNames is FsyncDir in the same way.
func (o *openFiles) SyncNames(ctx context.Context, ino lcfs.Ino) error {
	return o.with(ctx, ino, o.FsyncDir)
}

func (o *openFiles) with(ctx context.Context, ino lcfs.Ino, do func(context.Context, File) error) error {
	defer o.CloseDir(ino)
	return do(ctx, o.OpenDir(ino))
}
