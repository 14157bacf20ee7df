package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	mostCopied = 32 * lcfs.WindowSize // bytes per call: the kernel asks for the rest
	// The extents that one change adds, and the extents that it replaces, are limited so that the
	// change fits into a command together with the journal's batch.
	copyRows     = 500
	replacedRows = 1000
	// A copy of at most this many bytes from a file with uncommitted data is left to the kernel: to
	// read and write them is faster than to wait for the commit.
	littleDirty = 1 << 20
	// The same for a smaller file without a write lease, if the target has one: to share its
	// extents, the copy would have to bypass the journal.
	littleForeign = 32 << 10
	copyTries     = 10 // tries while other mounts remove the source's chunks
)

// Source is a file whose bytes Copy shares.
type Source struct {
	Ino lcfs.Ino
	FID lcfs.FID
	// Extents returns the extents that overlap a range, and the file's size. It is nil for a file
	// of the live volume.
	Extents func(context.Context, lcfs.Ino, lcfs.Range) ([]meta.Extent, int64, error)
}

// rangeCopy is a Copy in progress. src and dst describe the part that is left.
type rangeCopy struct {
	v    *Volume
	from Source
	to   File
	src  lcfs.Range
	dst  int64 // offset
	some int64 // bytes to examine in one step: fewer if they have many extents
	end  int64 // initial size of the source: a copy within one file may extend it
}

// Copy implements copy_file_range(2). It copies n bytes from offset off of one file to offset at of
// another file, or of the same file. The files then share extents: no data is read or sealed, and
// holes stay holes. Copy returns the number of bytes copied, which is less than n at the end of the
// source, at the limit for one call or at the quota. Kind Unsupported means that the caller should
// read and write the bytes instead.
func (v *Volume) Copy(ctx context.Context, from Source, off int64, to File, at, n int64) (int64, error) {
	c := &rangeCopy{v: v, from: from, to: to, src: lcfs.Range{Off: off, Len: min(n, mostCopied)}, dst: at}
	fail := func(kind lcfs.Kind) (int64, error) { return 0, &lcfs.Error{Op: "copy", Kind: kind, Ino: to.Ino} }
	switch {
	case off < 0 || at < 0 || n < 0:
		return fail(lcfs.Invalid)
	case at > lcfs.MaxFileSize-c.src.Len:
		return fail(lcfs.TooLarge)
	case c.isFromLiveVolume() && from.Ino == to.Ino && c.src.Intersect(lcfs.Range{Off: at, Len: c.src.Len}).Len > 0:
		return fail(lcfs.Invalid)
	case c.isFromLiveVolume() && c.src.Len <= littleDirty && v.data.PendingBytes(from.Ino) > 0:
		return fail(lcfs.Unsupported)
	case c.isSmallAndForeign(ctx):
		return fail(lcfs.Unsupported)
	}
	if err := to.Heard.Write(); err != nil {
		return 0, err
	}
	if err := v.data.WriteOut(ctx, from.Ino, to.Ino); waitsForRoom(err) {
		return fail(lcfs.Unsupported)
	} else if err != nil {
		return 0, err
	}
	v.losses.NoteChange(to.Ino)
	c.some = c.src.Len
	for tries := 0; c.src.Len > 0; {
		done, err := c.copyNextPart(ctx)
		if lcfs.KindOf(err) == lcfs.ChunkClosed { // the source has other extents by now
			if tries++; tries < copyTries {
				continue
			}
			err = &lcfs.Error{Op: "copy", Kind: lcfs.Unsupported, Ino: to.Ino, Err: err}
		}
		if err != nil && c.src.Off == off {
			return 0, err
		}
		if err != nil || done == 0 {
			break
		}
		c.src.Off, c.src.Len, c.dst = c.src.Off+done, c.src.Len-done, c.dst+done
		c.some = 2 * done
	}
	return c.src.Off - off, nil
}

func (c *rangeCopy) isFromLiveVolume() bool { return c.from.Extents == nil }

// isSmallAndForeign reports whether the source is a live file below littleForeign, and only the
// target has a write lease.
func (c *rangeCopy) isSmallAndForeign(ctx context.Context) bool {
	db := c.v.db
	if !c.isFromLiveVolume() || !db.Owns(c.to.Ino) || db.Owns(c.from.Ino) {
		return false
	}
	rec, err := ReadRecord(ctx, db.Peek, c.from.Ino)
	return err == nil && c.src.Off < rec.Size && rec.Size < littleForeign
}

// liveExtents is Source.Extents for the live volume.
func (v *Volume) liveExtents(ctx context.Context, ino lcfs.Ino, r lcfs.Range) (list []meta.Extent, size int64,
	err error) {
	rec, list, err := ReadExtents(ctx, v.db.View, ino, r)
	return list, rec.Size, err
}

// copyNextPart copies as much as suits one change. The target then looks like a copy that ends
// there.
func (c *rangeCopy) copyNextPart(ctx context.Context) (done int64, err error) {
	src := lcfs.Range{Off: c.src.Off, Len: min(c.src.Len, c.some)}
	look, change := c.from.Extents, c.v.db.ChangeAndWait
	if c.isFromLiveVolume() {
		look, change = c.v.liveExtents, c.v.db.Change
	}
	found, size, err := look(ctx, c.from.Ino, src)
	if err != nil {
		return 0, err
	}
	err = change(ctx, func(tx *metadata.Tx) error {
		extents, size := found, size
		var nameless *metadata.Node
		if c.isFromLiveVolume() {
			n, err := tx.Inode(c.from.Ino)
			if err != nil {
				return err
			}
			if tx.Owns(n) { // otherwise the change bypasses the journal, and need not match the changes in it
				size = n.Rec.Size
				if extents, err = tx.Extents(n, src); err != nil {
					return err
				}
				if n.Rec.Nlink == 0 {
					nameless = n
				}
			}
		}
		if c.end == 0 {
			c.end = size
		}
		r := src
		r.Len = min(r.Len, min(size, c.end)-r.Off)
		if done = 0; r.Len <= 0 {
			return nil
		}
		done, err = c.shareExtents(tx, r, extents)
		if err == nil && nameless != nil {
			tx.Edit(nameless) // the masters then hear of its close, and free it, only after this change
		}
		return err
	})
	return done, err
}

// shareExtents puts as many extents of r into the target as fit, and returns the number of bytes
// covered.
func (c *rangeCopy) shareExtents(tx *metadata.Tx, r lcfs.Range, extents []meta.Extent) (int64, error) {
	n, err := tx.Inode(c.to.Ino)
	if err != nil {
		return 0, err
	}
	if len(extents) > copyRows {
		r.Len = min(r.Len, extents[copyRows].Off-r.Off)
	}
	to := lcfs.Range{Off: c.dst, Len: r.Len}
	front := min(1, to.Off%lcfs.WindowSize) // include the preceding extent
	old, err := tx.Extents(n, lcfs.Range{Off: to.Off - front, Len: to.Len + front})
	if err != nil {
		return 0, err
	}
	if len(old) > replacedRows {
		to.Len = min(to.Len, old[replacedRows].Off-to.Off)
		r.Len = to.Len
	}
	list, stored := c.shiftToTarget(extents, r)
	growth := max(0, stored-(to.Len-totalSize(holesIn(to, old)).Bytes))
	room, err := tx.ClaimRoom(n, lcfs.Amount{Bytes: growth})
	if err != nil {
		return 0, err
	}
	if room.Bytes < growth {
		if r.Len = fittingLength(to, holesIn(to, old), room.Bytes); r.Len == 0 {
			return 0, metadata.ProjectFullError(n.Rec.Project())
		}
		to.Len = r.Len
		list, stored = c.shiftToTarget(extents, r)
	}
	if err := tx.SpendAllowance(n, int64(max(1, len(list)))*extentCost); err != nil {
		return 0, err
	}
	if len(old) > 0 && len(list) > 0 {
		list[0] = joinIfAdjacent(old[0], list[0])
	}
	if err := tx.CutExtents(n, to); err != nil {
		return 0, err
	}
	if err := tx.PutExtents(n, list); err != nil {
		return 0, err
	}
	now := tx.Now(n)
	rec := tx.Edit(n)
	if to.Off > rec.Size || stored < to.Len {
		rec.Flags |= metadata.FlagHoles
	}
	rec.Size, rec.Mtime, rec.Ctime = max(rec.Size, to.End()), now, now
	return to.Len, nil
}

// joinIfAdjacent merges a and b if they are adjacent parts of one extent of the source, and
// otherwise returns b. So a file that is copied in small pieces has no more extents than its
// source.
func joinIfAdjacent(a, b meta.Extent) meta.Extent {
	whole := a
	whole.Len += b.Len
	if a.Range().End() == b.Off && a.Off/lcfs.WindowSize == b.Off/lcfs.WindowSize &&
		uint64(whole.Skip)+uint64(whole.Len) <= uint64(whole.Sealed) && whole.Slice(b.Range()) == b {
		return whole
	}
	return b
}

// shiftToTarget returns the extents of r at their offsets in the target, and their total length.
func (c *rangeCopy) shiftToTarget(extents []meta.Extent, r lcfs.Range) (list []meta.Extent, stored int64) {
	for _, e := range extents {
		part := e.Range().Intersect(r)
		if part.Len <= 0 {
			continue
		}
		e = e.Slice(part)
		if e.Origin == (lcfs.FID{}) { // even within one file: package metadata recognises copies by Origin
			e.Origin = c.from.FID
		}
		list, stored = append(list, e), stored+part.Len
	}
	return shiftExtents(list, c.dst-r.Off), stored
}
