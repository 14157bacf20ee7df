package fusefs

import (
	"context"
	"sync"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/meta"
)

// dirs answers requests about open directories.
type dirs struct {
	vol *ops.Volume
	trees
	handles *handles
}

// dirHandle is an open directory.
type dirHandle struct {
	ops.File
	mu   sync.Mutex
	read metadata.DirCursor // what was read last: of a small directory all, as it was at the beginning

	keeps bool // the kernel keeps the names; guarded by handles.mu
}

// opendir may have the kernel keep the names where it may keep attributes. It takes them for good
// as long as the directory's time of change is the same, which it asks for when its trust is over.
// That time can be set back, though: see dropOld.
func (d *dirs) opendir(r *request) error {
	out := result[fuse.OpenOut](r)
	out.Fh, out.OpenFlags = d.handles.addDir(d.vol.OpenDir(r.ino()), d.vol.Listing(r.ino()))
	return nil
}

// dropOld has the kernel forget the names that it keeps of a directory, or the pages of a file, if
// another mount can have changed them. It comes before each answer with attributes.
func (d *dirs) dropOld(r *request, a *ops.Attr) {
	if !a.IsDir() {
		d.handles.refresh(r, a)
	} else if d.handles.stale(a.Ino, d.vol.Listing) {
		r.conn.invalidate(a.Ino, 0)
	}
}

func (d *dirs) releasedir(r *request) error {
	d.handles.removeDir(args[fuse.ReleaseIn](r).Fh)
	d.vol.CloseDir(r.ino())
	return nil
}

func (d *dirs) fsyncdir(r *request) error {
	return d.vol.FsyncDir(r.call, d.handles.dir(args[fuse.FsyncIn](r).Fh).File)
}

// The first cookies and offsets: 0 is the beginning, 1 stands behind ".", 2 behind "..".
const lastDot = 2

// An offset (d_off) says where a program reads on, and stays valid whatever else comes and goes.
// Programs of 32 bits without support for large files have room for 31 bits. So an offset is the
// first half of a cookie, and stands behind all names whose cookies begin with it. If the next name
// is one of them, the offset is the whole cookie, and such a program fails there: that happens in
// one of 4,000 directories with 1,000 names.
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

// cookieAt returns the greatest cookie that an offset stands behind.
func cookieAt(off uint64) uint64 {
	if off <= lastDot || off >= shortOffsets {
		return off
	}
	return (off+1)<<32 - 1
}

// rest returns entries behind a cookie, none if there are no more. The directory is read anew at
// the beginning, as rewinddir(3) asks.
func (d *dirs) rest(ctx context.Context, in *fuse.ReadIn) ([]metadata.Entry, error) {
	h, cookie := d.handles.dir(in.Fh), cookieAt(in.Offset)
	h.mu.Lock()
	defer h.mu.Unlock()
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
		if err := d.at(h.Ino).Next(ctx, h.Ino, w); err != nil {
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

func (d *dirs) readdir(r *request) error {
	in := args[fuse.ReadIn](r)
	list, err := d.rest(r.call, in)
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

// listTries is how often a directory is read from the beginning while others take names away.
const listTries = 10

// readdirplus also has the kernel bind the names to inodes, as LOOKUP does. It keeps programs from
// changing the directory meanwhile, but they may have since the listing was taken: so each answer
// says what stands under its names now. If one has gone, it may stand under another name that the
// listing lacks, and the directory is read again.
func (d *dirs) readdirplus(r *request) (err error) {
	for n, again := 0, true; again && err == nil; n++ {
		again, err = d.listPlus(r, n < listTries)
	}
	return err
}

// listPlus answers readdirplus. If may, it can ask to be called again instead.
func (d *dirs) listPlus(r *request, may bool) (again bool, err error) {
	in := args[fuse.ReadIn](r)
	list, err := d.rest(r.call, in)
	if err != nil {
		return false, err
	}
	out := fuse.NewDirEntryList(r.payload(in.Size), in.Offset)
	defer func() { r.n = len(out.Bytes()) }()
	for {
		for len(list) > 0 && list[0].Plain { // as the last is, if others follow that are not in memory
			if out.AddDirLookupEntry(entryOf(list[0])) == nil {
				return false, nil
			}
			list = list[1:]
		}
		part := list[:fitting(list, int(min(in.Size, maxWrite))-len(out.Bytes()))]
		if list = list[len(part):]; len(part) == 0 {
			return false, nil
		}
		attrs, err := d.at(r.ino()).Present(r.call, r.ino(), part)
		if err != nil {
			return false, err
		}
		for i, e := range part {
			if a := &attrs[i]; a.Mode == 0 && a.Ino != 0 {
				out.AddDirLookupEntry(entryOf(e))
			} else if a.Ino != 0 {
				e.Ino, e.Type = a.Ino, uint8(a.Mode>>12)
				d.dropOld(r, a)
				if entry := out.AddDirLookupEntry(entryOf(e)); snapshotfs.Is(r.ino()) {
					r.fillPast(a, d.past.Node(r.ino(), a), entry)
				} else {
					r.fillEntry(a, entry)
				}
			} else if may && in.Offset == 0 {
				return true, nil
			}
		}
		if len(out.Bytes()) > 0 {
			// nothing would be the end of the directory; and what is told must not grow old
			// while the next part is read
			return false, nil
		}
	}
}

// maxTold is how many names one answer of readdirplus has. A program can ask for more than
// the masters tell of at once.
const maxTold = 1000

// fitting counts the entries from the first on that an answer with attributes has room for.
func fitting(list []metadata.Entry, room int) (n int) {
	// struct fuse_direntplus, without the name
	const fixed = int(unsafe.Sizeof(fuse.EntryOut{})) + 24
	for _, e := range list {
		if room -= (fixed + len(e.Name) + 7) &^ 7; room < 0 || n == maxTold || e.Plain {
			break
		}
		n++
	}
	return n
}
