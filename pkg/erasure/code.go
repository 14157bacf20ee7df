package erasure

import (
	"fmt"
	"slices"

	"lcfs/pkg/lcfs"
)

// The limits of a code.
const (
	MaxData   = 6
	MaxParity = 2
	MaxShards = MaxData + MaxParity
)

// Code gives the numbers of data and parity shards. The zero Code belongs to a chunk without
// shards.
type Code struct{ Data, Parity uint8 }

// Shard says which part of a chunk a replica holds. The data shards have the numbers 1 to
// Code.Data, and the parity shards follow. The numbers are on disk and on the wire.
type Shard uint8

// Whole is the Shard of a replica that holds all bytes of its chunk.
const Whole Shard = 0

// Form says what a replica holds. The zero Form is a whole replica.
type Form struct {
	Code  Code
	Shard Shard
}

// String returns the code as "4+1".
func (c Code) String() string { return fmt.Sprintf("%d+%d", c.Data, c.Parity) }

// Valid reports whether this package supports the code.
func (c Code) Valid() bool {
	return c.Data >= 2 && c.Data <= MaxData && c.Parity >= 1 && c.Parity <= MaxParity
}

// Fits reports whether the code is valid for a chunk of this length: no data shard may be empty.
// Span, Range and Locate need a code that fits.
func (c Code) Fits(length uint32) bool {
	return c.Valid() && length <= lcfs.MaxChunkSize && leafCount(length) > uint32(c.Data-1)*uint32(c.Data-1)
}

func leafCount(length uint32) uint32 { return (length + lcfs.LeafSize - 1) / lcfs.LeafSize }

// Shards returns the number of the last shard.
func (c Code) Shards() Shard { return Shard(c.Data + c.Parity) }

// IsParity reports whether s is one of the code's parity shards.
func (c Code) IsParity(s Shard) bool { return s > Shard(c.Data) && s <= c.Shards() }

// Name describes a shard for people: "whole", "data 1 of 4", "parity 2 of 2".
func (c Code) Name(s Shard) string {
	switch {
	case s == Whole:
		return "whole"
	case c.IsParity(s):
		return fmt.Sprintf("parity %d of %d", s-Shard(c.Data), c.Parity)
	}
	return fmt.Sprintf("data %d of %d", s, c.Data)
}

// Span returns the length of each shard of a chunk; only the last data shard may be shorter. The
// span is a multiple of lcfs.LeafSize.
func (c Code) Span(length uint32) uint32 {
	k := uint32(c.Data)
	return (leafCount(length) + k - 1) / k * lcfs.LeafSize
}

// Range returns the offset in the chunk at which a shard begins, and the shard's length. A parity
// shard has no place in the chunk; its offset is 0. Whole is valid with any code.
func (c Code) Range(length uint32, s Shard) (off, n uint32) {
	switch {
	case s == Whole:
		return 0, length
	case c.IsParity(s):
		return 0, c.Span(length)
	}
	span := c.Span(length)
	off = uint32(s-1) * span
	return off, min(span, length-off)
}

// Locate returns the data shard that has byte off of a chunk, and the byte's offset in that shard.
func (c Code) Locate(length, off uint32) (s Shard, within uint32) {
	span := c.Span(length)
	return Shard(off/span + 1), off % span
}

// Margin returns how many of the replicas may be lost, whichever they are, while the others still
// give the chunk. held has one element for each replica. The result is -1 if the replicas do not
// give the chunk even now.
func (c Code) Margin(held []Shard) int {
	var copies [MaxShards + 1]int
	for _, s := range held {
		if s <= min(c.Shards(), MaxShards) {
			copies[s]++
		}
	}
	margin := copies[Whole] - 1
	if copies[Whole] == len(held) {
		return margin
	}
	// The chunk is gone when no whole replica and fewer than Data different shards are left. The
	// worst case spares the Data-1 shards with the most copies.
	shards := copies[1:]
	slices.Sort(shards)
	for _, n := range shards[:max(0, MaxShards+1-max(int(c.Data), 1))] {
		margin += n
	}
	return margin
}
