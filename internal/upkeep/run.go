package upkeep

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	// SmallExtent is the length, in bytes, below which an extent is small.
	SmallExtent = 64 << 10
	// ManyExtents is the number of extents from which a window counts as fragmented.
	ManyExtents = 256
	// DormantAfter is the time without a write after which a window is Dormant.
	DormantAfter = 7 * 24 * time.Hour

	fewSmall  = 16      // a shorter run of small extents is not worth joining
	mostBytes = 4 << 20 // in one run
	mostRows  = 1000    // extents in one run

	page     = 4 << 10 // bytes; a shorter write counts as this long
	rowPrice = 512     // bytes of waste for each small write
)

// Rest says how long a window has had no write. The longer the rest, the longer a join is likely to
// last, and the more it may cost.
type Rest uint32

// The values of Rest. They go over the wire.
const (
	// Busy: a program writes. It would soon undo a join, so only extents far below a page count,
	// whose number has no other bound.
	Busy Rest = iota
	// Resting: the writes have paused.
	Resting
	// Dormant: no write for DormantAfter. Each small write counts as the longest small extent.
	Dormant
)

// JoinPays reports whether a run of SmallRuns should become one extent.
func JoinPays(run []meta.Extent, rest Rest) bool {
	var waste, length int64
	for i := range run {
		waste += wasteOf(&run[i], rest)
		length += int64(run[i].Len)
	}
	if rest == Busy {
		return IsLong(run) && length <= int64(len(run))*page/2
	}
	return IsLong(run) && waste/2 >= length-waste
}

// JoinPaysAfterMove reports whether the join of a resting run would pay once some of its extents
// have moved. Each of these then has the form of a small write, so a join in place of the move
// saves the move.
func JoinPaysAfterMove(run []meta.Extent, moves func(meta.Extent) bool) bool {
	after := slices.Clone(run)
	for i, e := range after {
		if moves(e) {
			after[i].Sealed, after[i].Origin = e.Len, lcfs.FID{}
		}
	}
	return slices.ContainsFunc(run, moves) && JoinPays(after, Resting)
}

// IsLong reports whether a run has enough extents for a join.
func IsLong(run []meta.Extent) bool { return len(run) >= fewSmall }

func wasteOf(e *meta.Extent, rest Rest) int64 {
	switch {
	case !isSmallWrite(e):
		return 0
	case rest == Dormant:
		return SmallExtent
	}
	return max(int64(e.Len), page) + rowPrice
}

// isSmallWrite tells a file's own small piece from the rest of a large one, and from a clone's.
// Compression cuts large writes into runs of whole blocks, and would cut a join in the same way.
func isSmallWrite(e *meta.Extent) bool {
	isCutByCompression := (e.Codec != 0 || e.Flags == meta.FlagMayCompress) && e.Sealed%lcfs.BlockSize == 0
	return e.Sealed < SmallExtent && e.Origin == lcfs.FID{} && !isCutByCompression
}

// HasJoin reports whether a join pays anywhere in a window's extents.
func HasJoin(extents []meta.Extent, rest Rest) bool {
	return slices.ContainsFunc(SmallRuns(extents), func(run []meta.Extent) bool { return JoinPays(run, rest) })
}

// SmallRuns returns the contiguous runs of small extents.
func SmallRuns(extents []meta.Extent) [][]meta.Extent {
	return Runs(extents, func(e meta.Extent) bool { return e.Len < SmallExtent })
}

// Runs returns the chosen extents as contiguous runs, each small enough for one reseal. It splits
// large extents.
func Runs(extents []meta.Extent, chosen func(meta.Extent) bool) (runs [][]meta.Extent) {
	var size, end int64
	for _, e := range extents {
		for rest := e.Range(); chosen(e) && rest.Len > 0; {
			part := lcfs.Range{Off: rest.Off, Len: min(rest.Len, mostBytes)}
			rest.Off, rest.Len = part.End(), rest.Len-part.Len
			isContiguous := len(runs) > 0 && part.Off == end
			if !isContiguous || size+part.Len > mostBytes || len(runs[len(runs)-1]) == mostRows {
				runs, size = append(runs, nil), 0
			}
			runs[len(runs)-1] = append(runs[len(runs)-1], e.Slice(part))
			size, end = size+part.Len, part.End()
		}
	}
	return runs
}
