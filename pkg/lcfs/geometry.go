package lcfs

// Range is a run of bytes. All layers use it, from the kernel's request down to the disk.
type Range struct{ Off, Len int64 }

// End returns the offset behind the last byte.
func (r Range) End() int64 { return r.Off + r.Len }

// Intersect returns the bytes that r and s share; Len is 0 if they share none.
func (r Range) Intersect(s Range) Range {
	off, end := max(r.Off, s.Off), min(r.End(), s.End())
	if end <= off {
		return Range{Off: off}
	}
	return Range{Off: off, Len: end - off}
}

// Geometry in bytes. The formats on disk and wire depend on these values; see
// docs/internals/FORMATS.md.
const (
	WindowSize      = 64 << 20 // of a file's offsets; no extent crosses its border
	MaxChunkSize    = 65 << 20 // ciphertext, header included
	ChunkHeaderSize = 64       // the first block is at this offset
	LeafSize        = 64 << 10 // of a chunk's file, under one hash of its Merkle tree
	// plaintext in a full block (a parameter of the keyring; this is its default)
	BlockSize     = 32 << 10
	BlockOverhead = 8 + 16  // random part of the nonce in front, tag behind
	MaxFileSize   = 1 << 58 // so that the number of a window fits 32 bits
)

// Limits. Each has a gauge where it bounds a queue.
const (
	MaxName    = 255      // bytes of a name
	MaxSymlink = 4095     // bytes of a symbolic link's target
	MaxXattr   = 64 << 10 // bytes of an extended attribute's value
	// bytes of all extended attributes of an inode, with their names and 512 more for each
	MaxXattrs      = 1 << 20
	MaxCommand     = 256 << 10 // bytes of one encoded command
	MaxCommandRows = 4096      // rows that one command may touch
	MaxOutstanding = 1024      // unanswered commands of one session
	MaxRedoCommand = 64 << 10  // redo bytes in one command
	MaxRedoChunk   = 1 << 20   // redo bytes held for one chunk
	MaxRedoCluster = 64 << 20  // redo bytes held by the masters
	MaxReplicas    = 8
	// MaxAppend is the most bytes that one frame appends to a chunk. A server forwards the first
	// part while the next arrives.
	MaxAppend          = 512 << 10
	MaxDataFrame       = 4<<20 + 64<<10 // bytes of one data frame's payload
	DefaultReplicas    = 3
	DefaultMinReplicas = 1
	// DiskSpare is the bytes that a chunkserver leaves free on each disk, for finalizing and
	// erasing.
	DiskSpare = 8 << 20
)

// RecentPrefix begins the names of recent snapshots. The dot keeps them out of the way of ls.
const RecentPrefix = ".recent-"
