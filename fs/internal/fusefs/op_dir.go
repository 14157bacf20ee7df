package fusefs

import (
	"cmp"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// dirs answers requests about open directories.
type dirs struct {
	vol *ops.Volume
	trees
	handles *handles
	places  *dirPlaces
	cutOff  *cutOff
}

// dirHandle is an open directory.
type dirHandle struct {
	ops.File
	mu   sync.Mutex
	read metadata.DirCursor // the page read last; for a small directory, all names as of the first read
	kept atomic.Int64       // the names of read that handles.names has
	// the last known rights with which the kernel has opened the top, or 0; guarded by mu
	assumed uint64

	party  shares.Party
	keeps  bool // the kernel caches the names; guarded by handles.mu
	record handover.Record
}

// opendir may let the kernel cache the names wherever it may cache attributes. The kernel uses the
// cached names as long as the directory's mtime stays the same, and asks for the mtime when the
// attributes have expired. The mtime can be set back, though: see dropStaleCache.
func (d *dirs) opendir(r *request) error {
	project, assumed := d.cutOff.prepareOpen(r)
	if err := d.handles.admitOpen(r, project); err != nil {
		return err
	}
	out := resultOf[fuse.OpenOut](r)
	dir, now := d.vol.OpenDir(r.ino()), cachedListing{content: d.vol.Listing(r.ino())}
	if assumed != 0 {
		now = cachedListing{assumed: assumed}
	}
	if now.content != 0 { // a lease covers the directory, and the kernel has just checked its rights
		if a, err := d.vol.GetAttr(r.call, r.ino()); err == nil {
			now.rights = rightsOf(&a)
		}
	}
	out.Fh, out.OpenFlags = d.handles.addDir(r.call, dir, now)
	return nil
}

// dropStaleCache makes the kernel drop the cached names of a directory, or the pages of a file, if
// another mount may have changed them. It runs before each answer with attributes.
//
// After a notification the kernel ignores the answer, and checks permissions against the mode and
// owner that it had. So a directory gets one notification for each change, and none together with
// new rights. Where no lease vouches for its names, its ctime shows the changes.
func (d *dirs) dropStaleCache(r *request, a *ops.Attr) {
	if !a.IsDir() {
		d.handles.refreshPages(r, a)
		return
	}
	state := func(dir lcfs.Ino) uint64 { return cmp.Or(d.vol.Listing(dir), uint64(a.Ctime)) }
	if stale := d.handles.noteDirAttr(a, state); stale {
		r.conn.invalidateNames(a.Ino)
	}
}

func (d *dirs) releasedir(r *request) error {
	d.closeDir(argsOf[fuse.ReleaseIn](r).Fh, r.ino())
	return nil
}

func (d *dirs) closeDir(fh uint64, ino lcfs.Ino) {
	if d.handles.removeDir(fh) {
		d.vol.CloseDir(ino)
	}
}

func (d *dirs) fsyncdir(r *request) error {
	h := d.handles.dir(argsOf[fuse.FsyncIn](r).Fh)
	if h == nil {
		return errHandleGone
	}
	return d.vol.FsyncDir(r.call, h.File)
}

// lastDot is the last of the fixed cookies and offsets: 0 is the beginning, 1 follows ".", and 2
// follows "..".
const lastDot = 2

// An offset (d_off) says where a program continues to read, and stays valid when other names come
// and go. 32-bit programs without large file support have room for 31 bits. So an offset is the
// upper half of a cookie, and points behind all names whose cookies begin with that half. If the
// next name's cookie begins with the same half, the offset is the whole cookie, and a 32-bit
// program fails there. That happens in one of 4,000 directories with 1,000 names.
const shortOffsets = 1 << 31

// setOffsets gives the entries of a page their offsets.
func setOffsets(w *metadata.DirCursor) {
	for i := range w.Page {
		e := &w.Page[i]
		e.Off = shortOffset(e.Cookie)
		if i+1 < len(w.Page) && shortOffset(w.Page[i+1].Cookie) == e.Off || i+1 == len(w.Page) && !w.End {
			e.Off = e.Cookie
		}
	}
}

func shortOffset(cookie uint64) uint64 { return max(cookie>>32, lastDot+1) }

// cookieAt returns the greatest cookie that lies before an offset.
func cookieAt(off uint64) uint64 {
	if off <= lastDot || off >= shortOffsets {
		return off
	}
	return (off+1)<<32 - 1
}

// nextEntries returns the next entries after the request's offset, or none at the end. At offset 0
// it reads the directory again, as rewinddir(3) requires.
func (d *dirs) nextEntries(r *request, in *fuse.ReadIn) (list []metadata.Entry, err error) {
	h, cookie := d.handles.dir(in.Fh), cookieAt(in.Offset)
	if h == nil {
		return nil, errHandleGone
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := d.cutOff.confirmListing(r, h); err != nil {
		return nil, err
	}
	defer func() {
		if !d.chargePage(h) {
			list, err = nil, unix.ENOMEM
		}
	}()
	w := &h.read
	if cookie == 0 || !w.Has(cookie) {
		*w = metadata.DirCursor{}
		if cookie > lastDot {
			w.From = cookie
		}
	}
	for {
		if list := w.Behind(cookie); len(list) > 0 || w.End {
			return list, nil
		}
		if err := d.treeOf(h.Ino).Next(r.call, h.Ino, w); err != nil {
			return nil, err
		}
		setOffsets(w)
		if w.From == 0 {
			w.Page = append([]metadata.Entry{{Name: ".", Ino: h.Ino, Type: meta.TypeDir >> 12, Plain: true, Cookie: 1,
				Off: 1},
				{Name: "..", Ino: w.Parent, Type: meta.TypeDir >> 12, Plain: true, Cookie: lastDot,
					Off: lastDot}}, w.Page...)
		}
	}
}

// chargePage counts the page of a handle against its party's share. If the page does not fit, the
// handle's next request must read it again. chargePage then returns false if the rest of the
// listing could not be verified. The caller holds h.mu.
func (d *dirs) chargePage(h *dirHandle) (ok bool) {
	n, ok := int64(len(h.read.Page)), true
	if more := n - h.kept.Load(); more > 0 && !d.handles.names.Fits(h.party, more) {
		h.read, n, ok = metadata.DirCursor{}, 0, !h.read.Verifies()
	}
	d.handles.names.Add(h.party, n-h.kept.Swap(n))
	return ok
}

func (d *dirs) readdir(r *request) error {
	in := argsOf[fuse.ReadIn](r)
	list, err := d.nextEntries(r, in)
	out := fuse.NewDirEntryList(r.payload(in.Size), in.Offset)
	for _, e := range list {
		if !out.AddDirEntry(entryOf(e)) {
			break
		}
	}
	r.n = len(out.Bytes())
	return err
}

func entryOf(e metadata.Entry) fuse.DirEntry {
	return fuse.DirEntry{Mode: uint32(e.Type) << 12, Name: e.Name, Ino: uint64(e.Ino), Off: e.Off}
}

// listTries is how often readdirplus restarts a listing while programs remove names.
const listTries = 10

// readdirplus lists a directory and makes the kernel bind the names to inodes, as LOOKUP does. The
// kernel keeps programs from changing the directory during the request, but they may have changed
// it since the listing was read. So each answer gives the inodes that the names have now. If a name
// has gone, its inode may have another name that the listing lacks, so the directory is read again.
func (d *dirs) readdirplus(r *request) (err error) {
	for n, again := 0, true; again && err == nil; n++ {
		again, err = d.tryReaddirplus(r, n < listTries)
	}
	return err
}

// tryReaddirplus makes one attempt to answer readdirplus. If may is set, it can return again
// instead of an answer.
func (d *dirs) tryReaddirplus(r *request, may bool) (again bool, err error) {
	in := argsOf[fuse.ReadIn](r)
	list, err := d.nextEntries(r, in)
	if err != nil {
		return false, err
	}
	out := fuse.NewDirEntryList(r.payload(in.Size), in.Offset)
	defer func() { r.n = len(out.Bytes()) }()
	for {
		for len(list) > 0 && list[0].Plain { // also the last entry, if the entries after it are not in memory
			if out.AddDirLookupEntry(entryOf(list[0])) == nil {
				return false, nil
			}
			list = list[1:]
		}
		part := list[:countFittingEntries(list, int(min(in.Size, maxWrite))-len(out.Bytes()))]
		if list = list[len(part):]; len(part) == 0 {
			return false, nil
		}
		attrs, err := d.treeOf(r.ino()).Present(r.call, r.ino(), part)
		if err != nil {
			return false, err
		}
		for i, e := range part {
			if a := &attrs[i]; a.Mode == 0 && a.Ino != 0 {
				out.AddDirLookupEntry(entryOf(e))
			} else if a.Ino != 0 {
				e.Ino, e.Type = a.Ino, uint8(a.Mode>>12)
				d.dropStaleCache(r, a)
				if entry := out.AddDirLookupEntry(entryOf(e)); snapshotfs.IsNode(r.ino()) {
					r.fillSnapshotEntry(a, d.snapshots.NoteLookup(r.ino(), a), entry)
				} else {
					r.fillEntry(a, entry)
					if a.IsDir() {
						d.places.noteEntry(place{r.ino(), e.Name}, a.Ino)
					}
				}
			} else if may && in.Offset == 0 {
				return true, nil
			}
		}
		if len(out.Bytes()) > 0 {
			// An empty answer would mean the end of the directory. With any entries, answer now:
			// they must not go stale while the next part is read.
			return false, nil
		}
	}
}

// maxPlusEntries is the most names in one answer of readdirplus. A program can ask for more than
// the masters return at once.
const maxPlusEntries = 1000

// countFittingEntries counts how many of the first entries fit, with their attributes, into room
// bytes.
func countFittingEntries(list []metadata.Entry, room int) (n int) {
	// struct fuse_direntplus, without the name
	const fixed = int(unsafe.Sizeof(fuse.EntryOut{})) + 24
	for _, e := range list {
		if room -= (fixed + len(e.Name) + 7) &^ 7; room < 0 || n == maxPlusEntries || e.Plain {
			break
		}
		n++
	}
	return n
}
