package metadata

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// FlagWindows is set in the record of a file that has, or once had, more windows than the first.
const FlagWindows uint32 = 1

// FlagHoles is set in the record of a file that has, or once had, holes. Without the flag, the size
// alone tells how much space the file takes.
const FlagHoles uint32 = 2

// FlagACL and FlagDefaultACL are set in the record of an inode that has, or once had, an access
// control list or a default list for new inodes.
const (
	FlagACL        uint32 = 4
	FlagDefaultACL uint32 = 8
)

// FlagUnnamed is set in the record of a file that was created without a name and has never had one.
const FlagUnnamed uint32 = 16

// HoldsUnnamedBytes reports whether n has no name, and may have committed bytes that no other file
// has. The masters free these at the end of the session, and the mount has no copy of them.
func (n *Node) HoldsUnnamedBytes() bool {
	if n.Rec.Nlink > 0 || n.Rec.Size == 0 {
		return false
	}
	for _, w := range n.windows.of {
		if !w.loaded {
			return true
		}
		for e := range w.rows.all() {
			if e.Origin == (lcfs.FID{}) {
				return true
			}
		}
	}
	return !n.listed
}

// countWindows is the largest number of windows that Stored reads to count the bytes of a file.
const countWindows = 16

// window covers 64 MiB of a file's offsets. A window without extents may be absent. The node's sums
// include the extents of window 0, and one item for each other window.
type window struct {
	rows   extentList
	stored int64 // bytes of rows
	loaded bool
	digest seal.Digest // of rows; not used by window 0
	key    *seal.Keys  // of the digest and the window's record; window 0 uses the inode's key
	v      uint64      // random, new with each change that is sent; 0 = not sent yet
}

// windows holds the windows of a file by number. Only knownWindows.dropWindow removes any.
type windows struct {
	of    map[uint32]*window
	order []uint32 // the keys of the map, ascending; valid if the lengths are equal
	taken int64    // bytes of all extents; a window that is not loaded counts as full
	read  int      // extents loaded since the last eviction
}

// maxRead is the number of extents of a file that are loaded before the earlier ones are evicted.
// Window 0 is never evicted. One operation may need half as many extents.
const maxRead = 2 << 20

func newWindows() windows { return windows{of: map[uint32]*window{}} }

func (ws *windows) put(i uint32, w *window) {
	if old := ws.of[i]; old != nil {
		ws.taken -= old.storedBytes()
	}
	ws.of[i] = w
	ws.taken += w.storedBytes()
}

func (w *window) storedBytes() int64 {
	if w.loaded {
		return w.stored
	}
	return lcfs.WindowSize
}

// loadExtents caches the extents of a window. No change of the file may be pending.
func (ws *windows) loadExtents(i uint32, rows []meta.Extent) {
	if ws.read += len(rows); ws.read > maxRead {
		for k, w := range ws.of {
			if k > 0 && w.loaded {
				ws.taken += lcfs.WindowSize - w.stored
				w.rows, w.stored, w.loaded = extentList{}, 0, false
			}
		}
		ws.read = len(rows)
	}
	w := ws.of[i]
	ws.taken -= w.storedBytes()
	w.rows, w.stored, w.loaded = newExtentList(rows), sumExtentBytes(rows), true
	ws.taken += w.stored
}

// Parts is an ascending list of ranges of a file. Each range lies in one window.
type Parts struct {
	r    lcfs.Range
	list []uint32 // window numbers; read-only
}

// Len returns the number of ranges.
func (p Parts) Len() int { return len(p.list) }

// At returns range i.
func (p Parts) At(i int) lcfs.Range {
	return p.r.Intersect(lcfs.Range{Off: int64(p.list[i]) * lcfs.WindowSize, Len: lcfs.WindowSize})
}

// Extents returns the committed extents that overlap r, in ascending order. They are not clipped to
// r.
func (tx *Tx) Extents(n *Node, r lcfs.Range) ([]meta.Extent, error) {
	parts, err := tx.Windows(n, r)
	if err != nil {
		return nil, err
	}
	var out []meta.Extent
	var missing []uint32
	for i, number := range parts.list {
		p, w := parts.At(i), n.windows.of[number]
		if !w.loaded {
			missing = append(missing, number)
		}
		if missing != nil {
			continue
		}
		out = slices.AppendSeq(out, w.rows.overlapping(p))
	}
	if missing != nil {
		return nil, tx.requireWindows(n, missing...)
	}
	return out, nil
}

// Windows returns the parts of r that may have extents. A sparse file can be too large to scan, so
// code that covers a large range iterates over these parts.
func (tx *Tx) Windows(n *Node, r lcfs.Range) (Parts, error) {
	if !n.listed && r.Len > 0 && (r.Off < lcfs.WindowSize || n.Rec.Flags&FlagWindows != 0) {
		return Parts{}, tx.requireWindows(n, windowIndexAt(r.Off)) // the answer also lists the other windows
	}
	return n.extentsInRange(r), nil
}

func (tx *Tx) requireWindows(n *Node, list ...uint32) error {
	ino := n.Rec.Ino
	return tx.requestFetch(func(ctx context.Context) error {
		for _, i := range list {
			if err := tx.v.fetch.fetchWindow(ctx, ino, i); err != nil {
				return err
			}
		}
		return nil
	})
}

// Stored returns the total length of a file's extents. In a file with many windows, a window that
// is not loaded counts as full.
func (tx *Tx) Stored(n *Node) (int64, error) {
	parts, err := tx.Windows(n, lcfs.Range{Len: n.Rec.Size}) // windows beyond the end are empty
	if err != nil {
		return 0, err
	}
	if parts.Len() > countWindows {
		return min(n.windows.taken, int64(parts.Len())*lcfs.WindowSize, n.Rec.Size), nil
	}
	var sum int64
	var missing []uint32
	for _, i := range parts.list {
		w := n.windows.of[i]
		if !w.loaded {
			missing = append(missing, i)
		}
		sum += w.stored
	}
	if missing != nil {
		return 0, tx.requireWindows(n, missing...)
	}
	return min(sum, n.Rec.Size), nil
}

// Rows returns the number of cached extents in the window that contains off.
func (n *Node) Rows(off int64) int {
	if w := n.windows.of[windowIndexAt(off)]; w != nil {
		return w.rows.count
	}
	return 0
}

func windowIndexAt(off int64) uint32 { return uint32(off / lcfs.WindowSize) }

// extentsInRange is like Tx.Windows, for a file whose windows are listed.
func (n *Node) extentsInRange(r lcfs.Range) Parts {
	p, ws := Parts{r: r}, &n.windows
	if r.Len <= 0 {
		return p
	}
	first, last := windowIndexAt(r.Off), windowIndexAt(r.End()-1)
	if last-first < 4 {
		for i := int64(first); i <= int64(last); i++ {
			if ws.of[uint32(i)] != nil {
				p.list = append(p.list, uint32(i))
			}
		}
		return p
	}
	if len(ws.order) != len(ws.of) {
		ws.order = slices.Sorted(maps.Keys(ws.of))
	}
	from, _ := slices.BinarySearch(ws.order, first)
	end, there := slices.BinarySearch(ws.order, last)
	if there {
		end++
	}
	p.list = ws.order[from:end]
	return p
}

// PutExtents writes extents into a file, replacing the old ones in their ranges. This Tx must have
// read these ranges with Extents.
func (tx *Tx) PutExtents(n *Node, extents []meta.Extent) error {
	if slices.ContainsFunc(extents, func(e meta.Extent) bool { return e.Origin != lcfs.FID{} }) {
		tx.b.copied = append(tx.b.copied, n.Rec.Ino)
	}
	for len(extents) > 0 {
		i, some := windowIndexAt(extents[0].Off), 1
		for some < len(extents) && windowIndexAt(extents[some].Off) == i {
			some++
		}
		w := n.windows.of[i]
		if w == nil {
			w = &window{loaded: true, key: n.key}
			n.windows.put(i, w)
		}
		// only once: it needs all rows if the key has changed, which can happen at any moment
		d := tx.editWindowDigest(n, i)
		for _, e := range extents[:some] {
			tx.cutWindowRange(n, i, e.Range(), d)
			tx.insertExtent(n, i, e, d)
		}
		extents = extents[some:]
	}
	return nil
}

// CutExtents turns r into a hole. This Tx must have read r with Extents.
func (tx *Tx) CutExtents(n *Node, r lcfs.Range) error {
	parts := n.extentsInRange(r)
	for i, number := range parts.list {
		if r := parts.At(i); n.windows.of[number].rows.overlaps(r) {
			tx.cutWindowRange(n, number, r, tx.editWindowDigest(n, number))
		}
	}
	return nil
}

// cutWindowRange removes r from the extents of window i, and keeps the parts outside r. d is the
// window's digest.
func (tx *Tx) cutWindowRange(n *Node, i uint32, r lcfs.Range, d *seal.Digest) {
	w := n.windows.of[i]
	old := w.rows.remove(r)
	if len(old) == 0 {
		return
	}
	for _, e := range old {
		w.stored -= int64(e.Len)
		n.windows.taken -= int64(e.Len)
		d.Sub(w.extentDigest(n.Rec.FID, &e))
		tx.putExtentChange(n, &e, false)
	}
	if e := old[0]; e.Off < r.Off {
		tx.insertExtent(n, i, e.Slice(lcfs.Range{Off: e.Off, Len: r.Off - e.Off}), d)
	}
	if e := old[len(old)-1]; e.Range().End() > r.End() {
		tx.insertExtent(n, i, e.Slice(lcfs.Range{Off: r.End(), Len: e.Range().End() - r.End()}), d)
	}
}

// insertExtent inserts an extent into a hole.
func (tx *Tx) insertExtent(n *Node, i uint32, e meta.Extent, d *seal.Digest) {
	w := n.windows.of[i]
	w.rows.insert(e)
	w.stored += int64(e.Len)
	n.windows.taken += int64(e.Len)
	d.Add(w.extentDigest(n.Rec.FID, &e))
	tx.putExtentChange(n, &e, true)
}

// editWindowDigest returns the digest of the extents of window i, and marks the window as changed.
// The window must be loaded, because a window from 1 on moves to the current key here.
func (tx *Tx) editWindowDigest(n *Node, i uint32) *seal.Digest {
	rec := tx.Edit(n)
	if i == 0 {
		return &n.sums.Rows
	}
	rec.Flags |= FlagWindows
	if !slices.Contains(n.resealed, i) {
		n.resealed = append(n.resealed, i)
		tx.b.windows++
	}
	w := n.windows.of[i]
	if k := tx.v.sealingKey(n); !sameEpoch(w.key, k) {
		n.dropWindowFromDigest(i)
		w.key = k
		w.digest = w.sumExtentDigests(n.Rec.FID)
	}
	return &w.digest
}

// extentDigest returns an extent's term in the digest of its window.
func (w *window) extentDigest(fid lcfs.FID, e *meta.Extent) seal.Digest {
	return w.key.Item(seal.ItemExtent, fid, e.Fields(make([]byte, 0, 64)))
}

// sumExtentDigests computes the digest of the window's extents.
func (w *window) sumExtentDigests(fid lcfs.FID) (sum seal.Digest) {
	for e := range w.rows.all() {
		sum.Add(w.extentDigest(fid, &e))
	}
	return sum
}

// recordDigest returns the term of the record of window i in the digest of its file.
func (w *window) recordDigest(fid lcfs.FID, i uint32) seal.Digest {
	row := meta.Window{Index: i, V: w.v}
	return w.key.Item(seal.ItemWindow, fid, row.Fields(nil))
}

// dropWindowFromDigest takes the record that window i has, if any, out of the file's digest.
func (n *Node) dropWindowFromDigest(i uint32) {
	if w := n.windows.of[i]; w.v != 0 {
		n.sums.Rows.Sub(w.recordDigest(n.Rec.FID, i))
		w.v = 0
	}
}

// sealWindows appends new records for all changed windows, and puts their new versions into the
// node's digest. The versions are random: after a refused commit, the next commit reuses the inode
// versions, and the refused rows must not match it.
func (n *Node) sealWindows(dst []meta.Window) []meta.Window {
	for _, i := range n.resealed {
		n.dropWindowFromDigest(i)
		w := n.windows.of[i]
		w.v = max(1, rand.Uint64())
		n.sums.Rows.Add(w.recordDigest(n.Rec.FID, i))
		row := meta.Window{Ino: n.Rec.Ino, Index: i, V: w.v}
		row.Auth = w.key.AuthenticateWindow(encodeWindowFields(n.Rec.FID, &row), w.digest)
		dst = append(dst, row)
	}
	n.resealed = n.resealed[:0]
	return dst
}

func encodeWindowFields(fid lcfs.FID, w *meta.Window) []byte {
	return w.Fields(append([]byte(nil), fid[:]...))
}
