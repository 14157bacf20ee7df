package upkeep

const (
	// chunkPrice is the waste, in bytes, for which a chunk counts. It takes a row on each master,
	// two files on each of its servers, and a request of each reader.
	chunkPrice = 64 << 10

	// LeastWaste is the waste, in bytes, that the chunks of one move must have together. The move
	// makes up to six chunks, too.
	LeastWaste = 16 * chunkPrice
)

// Chunk has the bytes of a closed chunk.
type Chunk struct {
	Length int64
	Live   int64 // of files, with the overhead of sealing if that is known; clones count each
	Kept   int64 // of snapshots; these may overlap each other, and the live bytes
}

// Unused returns the waste without the chunk's price.
func (c Chunk) Unused() int64 {
	rest := max(0, c.Length-c.Live)
	return rest - min(c.Kept, rest)/2
}

// Waste returns the bytes that the chunk wastes.
func (c Chunk) Waste() int64 { return c.Unused() + chunkPrice }

// MovePays reports whether the chunk's live bytes should move. More live bytes than stored ones
// show clones, which would each get bytes of their own.
func (c Chunk) MovePays() bool { return c.Live > 0 && c.Live <= min(c.Length, c.Waste()) }
