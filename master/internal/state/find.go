package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// InClass returns the chunks of a class that are larger than after. See Indexed.
func InClass(v *View, k Class, after lcfs.ChunkID, limit int) []Chunk {
	return v.chunks(key(tClass, []byte{byte(k)}), classKey(k, after+1), limit)
}

// Uses returns windows of files that have some of their bytes in a chunk: those behind a window.
// See Indexed.
func WindowsUsingChunk(v *View, id lcfs.ChunkID, after Window, limit int) (windows []Window) {
	v.r.scan(idKey(tUses, uint64(id)), nextKey(usesKey(id, after.Ino, after.Index)), func(k, _ []byte) bool {
		if len(windows) < min(limit, MaxList) {
			windows = append(windows, Window{lcfs.Ino(lastID(k[:len(k)-4])), be.Uint32(k[len(k)-4:])})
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

// HeldRanges returns what a server has, range by range, those behind after. Ranges of which it has
// nothing are missing. See HeldRangesKnown.
func HeldRanges(v *View, s lcfs.ServerID, after uint64, limit int) (ranges []HeldRange) {
	v.r.scan(onServer(tRangeSum, s), nextKey(rangeKey(s, after)), func(k, val []byte) bool {
		if len(ranges) < min(limit, MaxList) {
			h := parsed(k, val, parse[HeldRange])
			h.Range = lastID(k)
			ranges = append(ranges, h)
		}
		return len(ranges) < min(limit, MaxList)
	})
	return ranges
}

// HeldRangesKnown reports whether HeldRanges and InClass have all.
func HeldRangesKnown(v *View) bool {
	return v.r.m.sys.format >= indexedSys && v.r.m.sys.Indexed == math.MaxUint64
}

// Indexed reports whether all chunks and extents have their rows in the indexes.
func Indexed(v *View) bool { return HeldRangesKnown(v) && v.r.m.sys.UsesTo == allExtents }

// Sweeping reports whether there is something for Sweep to do now: while the disk has no room, no
// indexes are made, as all their rows would have to stay in memory.
func Sweeping(v *View) bool { return v.r.m.sys.Turns > 0 || v.r.sweeping() && !v.r.m.Full() }
