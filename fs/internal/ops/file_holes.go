package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// One change of a truncation removes at most this many extents and windows. With the remainders of
// split extents, the change stays below the limit of a command.
const (
	cutRows    = 1500
	cutWindows = 16
)

const seekWindows = 64 // windows read at a time to find data or a hole

// truncate sets the size of a file. It removes extents from the end in steps, so that each step
// fits into a command.
func (v *Volume) truncate(ctx context.Context, ino lcfs.Ino, size int64) error {
	if size < 0 || size > lcfs.MaxFileSize {
		return &lcfs.Error{Op: "truncate", Kind: lcfs.TooLarge, Ino: ino}
	}
	if err := v.spendOnSize(ctx, ino, size); err != nil {
		return err
	}
	// a promised name must get the file as it was before the cut
	if err := v.db.AwaitPromise(ctx, ino); err != nil {
		return err
	}
	if err := awaitSteps(ctx, v.sentAppends.list(ino)); err != nil {
		return err
	}
	before, _, _ := v.data.PendingAttrs(ino) // the size that programs have seen
	var emptied lcfs.Ino
	if size == 0 {
		emptied = ino
	}
	for done := false; !done; {
		first := size        // the new size must not be committed before the bytes below it
		if !v.db.Owns(ino) { // the masters may refuse the cut, so it must find no dirty bytes to drop
			first = lcfs.MaxFileSize
		}
		err := v.data.PrepareTruncate(ctx, ino, first)
		if err != nil && !v.mayChangeDespite(ino, err) {
			return err
		}
		err = v.db.ChangeAndDropBytes(ctx, emptied, func(tx *metadata.Tx) error {
			n, err := tx.Inode(ino)
			if err != nil {
				return err
			}
			if !n.Rec.IsFile() {
				return &lcfs.Error{Op: "truncate", Kind: lcfs.Invalid, Ino: ino}
			}
			to, err := chooseNextSize(tx, n, size)
			// Dirty bytes go only after all reads, so that a call that fails there keeps them.
			if done = false; err != nil || !v.data.Truncate(ino, size) {
				return err
			}
			if err := tx.CutExtents(n, lcfs.Range{Off: to, Len: n.Rec.Size - to}); err != nil {
				return err
			}
			if done = to == size; done {
				completeRequest(ctx, tx, n)
			}
			now := tx.Now(n)
			rec := tx.Edit(n)
			if to > rec.Size {
				rec.Flags |= metadata.FlagHoles
			}
			before = max(before, rec.Size)
			rec.Size, rec.Mtime, rec.Ctime = to, now, now
			return nil
		})
		if err != nil {
			return err
		}
	}
	v.losses.NoteChange(ino)
	if size < before {
		v.truncated.add(ino)
	}
	return nil
}

// chooseNextSize returns size, or the size down to which one command can cut a file. It reads the
// extents behind that size.
func chooseNextSize(tx *metadata.Tx, n *metadata.Node, size int64) (int64, error) {
	behind := func() lcfs.Range { return lcfs.Range{Off: size, Len: n.Rec.Size - size} }
	windows, err := tx.Windows(n, behind())
	if err != nil {
		return 0, err
	}
	if more := windows.Len() - cutWindows; more > 0 {
		size = windows.At(more).Off
	}
	extents, err := tx.Extents(n, behind())
	if err != nil {
		return 0, err
	}
	if more := len(extents) - cutRows; more > 0 {
		size = max(size, extents[more].Off)
	}
	return size, nil
}

// Modes of Allocate, as in fallocate(2).
const (
	AllocateKeepSize  = 0x01
	AllocatePunchHole = 0x02
	AllocateZeroRange = 0x10
)

// Allocate implements fallocate(2): it extends the file, or makes a range read as zeros. In a
// project, the range counts towards the quota (project_allocate.go). It reserves no space on the
// disks. Kinds: Unsupported for other modes, NoSpace or Quota if the range needs more than the
// space or the room that is left.
func (v *Volume) Allocate(ctx context.Context, ino lcfs.Ino, mode uint32, r lcfs.Range) error {
	zeroes := mode&(AllocatePunchHole|AllocateZeroRange) != 0
	if mode&^(AllocateKeepSize|AllocatePunchHole|AllocateZeroRange) != 0 || mode == AllocatePunchHole {
		return &lcfs.Error{Op: "allocate", Kind: lcfs.Unsupported, Ino: ino}
	}
	if r.Off < 0 || r.Len <= 0 || r.End() > lcfs.MaxFileSize {
		return &lcfs.Error{Op: "allocate", Kind: lcfs.TooLarge, Ino: ino}
	}
	if err := v.data.WriteOut(ctx, ino); err != nil {
		return err
	}
	v.losses.NoteChange(ino)
	if mode&AllocatePunchHole == 0 {
		if filled, err := v.allocateZeros(ctx, ino, mode, r); filled || err != nil {
			return err
		}
	}
	if !zeroes && r.Len > lcfs.MaxChunkSize { // a smaller range is not worth a request
		if err := v.checkSpaceToGrow(ctx, ino, r.End()); err != nil {
			return err
		}
	}
	return v.allocateSparse(ctx, ino, mode, r)
}

// allocateSparse is Allocate with holes in the place of zeros.
func (v *Volume) allocateSparse(ctx context.Context, ino lcfs.Ino, mode uint32, r lcfs.Range) error {
	zeroes := mode&(AllocatePunchHole|AllocateZeroRange) != 0
	for off := r.Off; off < r.End(); {
		end := r.End()
		err := v.db.Change(ctx, func(tx *metadata.Tx) error {
			n, err := tx.Inode(ino)
			if err != nil {
				return err
			}
			end = r.End()
			if !zeroes && off == r.Off { // behind the end of the file, the room stays unused
				growth := lcfs.Amount{Bytes: min(r.Len, max(0, end-n.Rec.Size))}
				if err := tx.NeedRoom(n, growth); err != nil {
					return err
				}
			}
			if off == r.Off {
				if err := spendOnHole(tx, n, mode, r); err != nil {
					return err
				}
			}
			windows, err := tx.Windows(n, lcfs.Range{Off: off, Len: min(end, n.Rec.Size) - off})
			if err != nil {
				return err
			}
			if zeroes && windows.Len() > 0 {
				part := windows.At(0)
				old, err := tx.Extents(n, part)
				if err != nil {
					return err
				}
				if len(old) > cutRows {
					part.Len = old[cutRows].Off - part.Off
				}
				if len(old) > cutRows || windows.Len() > 1 {
					end = part.End()
				}
				if err := tx.CutExtents(n, part); err != nil {
					return err
				}
			}
			now := tx.Now(n)
			rec := tx.Edit(n)
			rec.Mtime, rec.Ctime = now, now
			rec.Flags |= metadata.FlagHoles
			if mode&AllocateKeepSize == 0 {
				rec.Size = max(rec.Size, end)
			}
			return nil
		})
		if err != nil {
			return err
		}
		off = end
	}
	return nil
}

// checkSpaceToGrow checks that the cluster has space for a file to grow to end. Kind NoSpace.
func (v *Volume) checkSpaceToGrow(ctx context.Context, ino lcfs.Ino, end int64) error {
	rec, err := ReadRecord(ctx, v.db.Peek, ino)
	if err != nil {
		return err
	}
	if !v.hasSpace(ctx, end-rec.Size) {
		return &lcfs.Error{Op: "allocate", Kind: lcfs.NoSpace, Ino: ino}
	}
	return nil
}

// hasSpace reports whether the cluster has space for so many bytes. It assumes so if the masters do
// not answer.
func (v *Volume) hasSpace(ctx context.Context, bytes int64) bool {
	room, err := v.master.StatFS(ctx)
	return err != nil || bytes <= int64(room.Available+room.Yields)
}

// Seek finds the next data or hole at or after off, like lseek(2) with SEEK_DATA and SEEK_HOLE.
// Kind RangeInvalid stands for ENXIO: there is none.
func (v *Volume) Seek(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error) {
	if err := v.data.WriteOut(ctx, ino); waitsForRoom(err) {
		return v.seekDense(ctx, ino, off, hole)
	} else if err != nil {
		return 0, err
	}
	return v.seekCommitted(ctx, ino, off, hole)
}

// seekDense is like Seek, but sees no holes.
func (in *inodes) seekDense(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error) {
	a, err := in.GetAttr(ctx, ino)
	switch {
	case err != nil:
		return 0, err
	case off < 0 || off >= a.Size:
		return 0, &lcfs.Error{Op: "seek", Kind: lcfs.RangeInvalid, Ino: ino}
	case hole:
		return a.Size, nil
	}
	return off, nil
}

// seekCommitted is Seek for a file without uncommitted data.
func (in *inodes) seekCommitted(ctx context.Context, ino lcfs.Ino, off int64, hole bool) (int64, error) {
	nothing := &lcfs.Error{Op: "seek", Kind: lcfs.RangeInvalid, Ino: ino}
	if off < 0 {
		return 0, nothing
	}
	found := off
	err := in.db.View(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil {
			return err
		}
		if off >= n.Rec.Size {
			return nothing
		}
		found, err = seekInExtents(tx, n, off, hole)
		if err == nil && found == n.Rec.Size && !hole {
			return nothing
		}
		return err
	})
	return found, err
}

// seekInExtents is Seek for an offset within the file. It returns the file's size if no data
// follows.
func seekInExtents(tx *metadata.Tx, n *metadata.Node, off int64, hole bool) (int64, error) {
	windows, err := tx.Windows(n, lcfs.Range{Off: off, Len: n.Rec.Size - off})
	if err != nil {
		return 0, err
	}
	for i := 0; i < windows.Len(); i += seekWindows {
		from, last := windows.At(i).Off, windows.At(min(i+seekWindows, windows.Len())-1)
		extents, err := tx.Extents(n, lcfs.Range{Off: from, Len: last.End() - from})
		if err != nil {
			return 0, err
		}
		for _, e := range extents {
			if !hole {
				return max(off, e.Off), nil
			}
			if e.Off > off {
				return off, nil
			}
			off = e.Range().End()
		}
	}
	if hole {
		return min(off, n.Rec.Size), nil
	}
	return n.Rec.Size, nil
}
