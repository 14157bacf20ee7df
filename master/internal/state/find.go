package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// ChunksInClass returns the chunks of a class above after. The result is complete once IsIndexed is
// true.
func (v *View) ChunksInClass(k Class, after lcfs.ChunkID, limit int) []Chunk {
	return v.chunksFromIndex(tableKey(tClass, []byte{byte(k)}), classKey(k, after+1), limit)
}

// WindowsUsingChunk returns the windows of files that have bytes in a chunk, starting behind after.
// The result is complete once IsIndexed is true.
func (v *View) WindowsUsingChunk(id lcfs.ChunkID, after Window, limit int) (windows []Window) {
	v.r.scan(idKey(tUses, uint64(id)), nextKey(usesKey(id, after.Ino, after.Index)), func(k, _ []byte) bool {
		if len(windows) < min(limit, MaxList) {
			windows = append(windows, Window{lcfs.Ino(idAtEndOfKey(k[:len(k)-4])), be.Uint32(k[len(k)-4:])})
		}
		return len(windows) < min(limit, MaxList)
	})
	return windows
}

// Window is one window of a file.
type Window struct {
	Ino   lcfs.Ino
	Index uint32
}

// HeldRanges returns a server's HeldRange for each range above after in which it has replicas. The
// result is complete once HeldRangesKnown is true.
func (v *View) HeldRanges(s lcfs.ServerID, after uint64, limit int) (ranges []HeldRange) {
	v.r.scan(serverPrefix(tRangeSum, s), nextKey(rangeKey(s, after)), func(k, val []byte) bool {
		if len(ranges) < min(limit, MaxList) {
			h := mustParse(k, val, parseRecord[HeldRange])
			h.Range = idAtEndOfKey(k)
			ranges = append(ranges, h)
		}
		return len(ranges) < min(limit, MaxList)
	})
	return ranges
}

// HeldRangesKnown reports whether HeldRanges and ChunksInClass cover all chunks.
func (v *View) HeldRangesKnown() bool {
	return v.r.m.totals.format >= indexedFormat && v.r.m.totals.Indexed == math.MaxUint64
}

// IsIndexed reports whether all chunks and extents have their rows in the indexes.
func (v *View) IsIndexed() bool { return v.HeldRangesKnown() && v.r.m.totals.UsesTo == allExtents }

// NeedsSweep reports whether Sweep has work to do now. Building indexes pauses while the disk is
// full, because all their rows would have to stay in memory.
func (v *View) NeedsSweep() bool {
	return v.r.m.totals.Transitions > 0 || v.r.hasSweepWork() && !v.r.m.IsFull()
}
