package fs

import (
	"context"
	"encoding/binary"
	"io"
	"syscall"

	"github.com/cespare/xxhash/v2"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/tally"
)

// ShareStart gives the file to the first n bytes of the file from, without moving them. Both are
// open in the present of one volume.
func ShareStart(to, from *Handle, n int64) error {
	return to.runCall("copy", tally.Write, func(ctx context.Context) error {
		if !to.writes() || from.node.past != nil {
			return syscall.EBADF
		}
		source := Source{Ino: from.node.id, FID: from.file.FID}
		return to.changeContent(ctx, func() error {
			for off := int64(0); off < n; {
				shared, err := to.root.v.ops.Copy(ctx, source, off, to.file, off, n-off)
				if err != nil {
					return err
				} else if shared == 0 {
					return io.ErrUnexpectedEOF
				}
				off += shared
			}
			return nil
		})
	})
}

// HashExtents returns a hash of the places in which a range of a file is stored. Stored bytes never
// change, so two ranges with one offset and one hash have the same content. The hash of a range is
// the XOR of the hashes of its parts. The range must be synced. HashExtents fails like
// [Handle.Sync] after the end of a session.
func HashExtents(h *Handle, r lcfs.Range) (sum uint64, err error) {
	const step = 16 * lcfs.WindowSize // limits the memory
	err = h.runCall("stat", tally.Stat, func(ctx context.Context) error {
		for off := r.Off; off < r.End(); off += step {
			part := r.Intersect(lcfs.Range{Off: off, Len: step})
			extents, err := h.readExtents(ctx, part)
			if err != nil {
				return err
			}
			for _, e := range extents {
				// The marks between neighbours cancel out, so it does not count how extents are
				// split.
				covered, blockSize := e.Range().Intersect(part), h.root.v.params.BlockSize
				sum ^= markPlace(&e, covered.Off, blockSize) ^ markPlace(&e, covered.End(), blockSize)
			}
		}
		return h.checkSession()
	})
	return sum, err
}

func (h *Handle) readExtents(ctx context.Context, r lcfs.Range) (extents []meta.Extent, err error) {
	if h.node.past != nil {
		extents, _, err = h.node.past.Extents(ctx, h.node.id, r)
	} else {
		_, extents, err = ops.ReadExtents(ctx, h.root.v.db.View, h.node.id, r)
	}
	return extents, err
}

// markPlace hashes an offset of a file with the place that an extent gives it in its chunk.
func markPlace(e *meta.Extent, off int64, blockSize int) uint64 {
	inRun := int(e.Skip) + int(off-e.Off)
	place := binary.BigEndian.AppendUint64(nil, uint64(off))
	place = binary.BigEndian.AppendUint64(place, uint64(e.Chunk))
	place = binary.BigEndian.AppendUint32(place, chunkio.BlockOffset(e, inRun/blockSize, blockSize))
	return xxhash.Sum64(binary.BigEndian.AppendUint32(place, uint32(inRun%blockSize)))
}
