package ops

import (
	"context"
	"math/bits"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// In a project, fallocate fills holes with extents that share one stored run of zeros. They count
// towards the quota like any extent, so a write that replaces them needs no room.

const (
	// The run of zeros is the 64th part of the bytes to fill, or at least fewZeros.
	zerosShare, fewZeros = 64, 64 << 10
	// One step reads at most so many extents, and covers at most so many runs.
	fillRows = 250
)

// allocation is a fallocate in a project.
type allocation struct {
	v       *Volume
	ino     lcfs.Ino
	grows   bool // the file grows to the end of the range
	replace bool // the zeros replace stored bytes, too
	zeros   meta.Extent
}

// allocateZeros does the work of Allocate for a file in a project. It reports false if it finds
// nothing to fill. No extent lies behind the end of a file, so that part of r gets no room.
func (v *Volume) allocateZeros(ctx context.Context, ino lcfs.Ino, mode uint32, r lcfs.Range) (filled bool, err error) {
	rec, err := ReadRecord(ctx, v.db.Peek, ino)
	if err == nil && rec.Project() != 0 {
		rec, err = ReadRecord(ctx, v.db.View, ino)
	}
	if err != nil || rec.Project() == 0 || !rec.IsFile() {
		return false, err
	}
	f := &allocation{v: v, ino: ino, grows: mode&AllocateKeepSize == 0, replace: mode&AllocateZeroRange != 0}
	missing, err := f.countHoles(ctx, r)
	if err != nil {
		return false, err
	}
	size := missing
	if !f.grows {
		inside := r.Intersect(lcfs.Range{Len: rec.Size})
		size, r = size-(r.Len-inside.Len), inside
	}
	if f.replace {
		size = r.Len
	}
	if size <= 0 {
		return false, nil
	}
	if err := f.checkRoom(ctx, missing); err != nil {
		return false, err
	}
	rules := v.rules.findCached(rec.Ino, rec.Project())
	for tries := 1; ; tries++ {
		if f.zeros, err = v.data.StoreZeros(ctx, ino, rec.FID, rules, zeroRunLength(size)); err != nil {
			return false, err
		}
		for err == nil && r.Len > 0 {
			r, err = f.fillNextPart(ctx, r)
		}
		if lcfs.KindOf(err) != lcfs.ChunkClosed || tries == copyTries { // otherwise the zeros are gone
			return true, err
		}
	}
}

// zeroRunLength returns the length of the run that fills so many bytes. It is a power of two, so
// that a window takes whole runs.
func zeroRunLength(size int64) int {
	return int(min(max(fewZeros, int64(1)<<bits.Len64(uint64((size-1)/zerosShare))), chunkio.MaxJob))
}

// countHoles returns how many bytes of r have no extent.
func (f *allocation) countHoles(ctx context.Context, r lcfs.Range) (sum int64, err error) {
	for r.Len > 0 && err == nil {
		var part lcfs.Range
		var stored []meta.Extent
		err = f.v.db.View(ctx, func(tx *metadata.Tx) error {
			n, err := tx.Inode(f.ino)
			if err == nil {
				part, stored, err = readFrontExtents(tx, n, r)
			}
			return err
		})
		sum, r = sum+totalSize(holesIn(part, stored)).Bytes, rangeBehind(r, part)
	}
	return sum, err
}

// readFrontExtents returns a front part of r that has few windows with extents, and these extents.
func readFrontExtents(tx *metadata.Tx, n *metadata.Node, r lcfs.Range) (lcfs.Range, []meta.Extent, error) {
	windows, err := tx.Windows(n, r)
	if err != nil {
		return r, nil, err
	}
	if windows.Len() > cutWindows {
		r.Len = windows.At(cutWindows).Off - r.Off
	}
	stored, err := tx.Extents(n, r)
	return r, stored, err
}

// rangeBehind returns the rest of r behind a front part.
func rangeBehind(r, front lcfs.Range) lcfs.Range {
	return lcfs.Range{Off: front.End(), Len: r.Len - front.Len}
}

// checkRoom fails unless the cluster and the project have room for so many bytes, so that a call
// that cannot succeed takes no room. Kinds NoSpace, Quota.
func (f *allocation) checkRoom(ctx context.Context, bytes int64) error {
	if bytes > lcfs.MaxChunkSize && !f.v.hasSpace(ctx, bytes) {
		return &lcfs.Error{Op: "allocate", Kind: lcfs.NoSpace, Ino: f.ino}
	}
	return f.v.db.Change(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(f.ino)
		if err != nil {
			return err
		}
		return tx.NeedRoom(n, lcfs.Amount{Bytes: bytes})
	})
}

// fillNextPart fills as much of r as suits one change, and returns the rest. The change bypasses
// the journal, because the masters refuse it if they have erased the zeros.
func (f *allocation) fillNextPart(ctx context.Context, r lcfs.Range) (rest lcfs.Range, err error) {
	err = f.v.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(f.ino)
		if err != nil {
			return err
		}
		all := r
		if !f.grows { // another mount may have cut the file
			all = r.Intersect(lcfs.Range{Len: n.Rec.Size})
		}
		if rest = (lcfs.Range{}); all.Len == 0 {
			return nil
		}
		part := lcfs.Range{Off: all.Off, Len: min(all.Len, int64(f.zeros.Len)*fillRows, cutWindows*lcfs.WindowSize)}
		stored, err := tx.Extents(n, part)
		if err != nil {
			return err
		}
		if len(stored) > fillRows {
			part.Len = stored[fillRows].Off - part.Off
		}
		holes := holesIn(part, stored)
		if err := tx.NeedRoom(n, totalSize(holes)); err != nil {
			return err
		}
		if f.replace {
			holes = []lcfs.Range{part}
		}
		zeros := f.zeroExtentsFor(holes)
		if err := tx.SpendAllowance(n, int64(len(zeros))*extentCost); err != nil {
			return err
		}
		if err := tx.PutExtents(n, zeros); err != nil {
			return err
		}
		now, rec := tx.Now(n), tx.Edit(n)
		if part.Off > rec.Size {
			rec.Flags |= metadata.FlagHoles
		}
		rec.Size, rec.Mtime, rec.Ctime = max(rec.Size, part.End()), now, now
		rest = rangeBehind(all, part)
		return nil
	})
	if err != nil {
		return r, err
	}
	return rest, nil
}

// zeroExtentsFor returns extents of zeros for some ascending ranges.
func (f *allocation) zeroExtentsFor(holes []lcfs.Range) (list []meta.Extent) {
	for _, h := range holes {
		for h.Len > 0 {
			e := f.zeros
			n := min(h.Len, int64(e.Len), lcfs.WindowSize-h.Off%lcfs.WindowSize)
			e.Off, e.Len = h.Off, uint32(n)
			list, h = append(list, e), rangeBehind(h, e.Range())
		}
	}
	return list
}
