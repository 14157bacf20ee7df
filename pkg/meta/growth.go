package meta

import "lcfs/pkg/lcfs"

// Bytes is the masters' record of a chunk's lengths and root.
type Bytes struct {
	Length uint32    // committed: metadata may name bytes below it
	Synced uint32    // every replica has synced [0, Synced)
	Root   lcfs.Hash // over [0, Length)
}

// Redo returns how many bytes the masters must keep as redo: the committed bytes behind the header
// that are not synced.
func (b Bytes) Redo() int64 {
	return max(0, int64(b.Length)-max(int64(b.Synced), lcfs.ChunkHeaderSize))
}

// Grow returns the chunk's Bytes after a ChunkCommit. The masters must add k's redo, from offset
// redo on, to the redo that they keep. If k raises the synced length, Grow calls receipts to verify
// k's receipts. A ChunkCommit that was applied before changes nothing.
func (b Bytes) Grow(k *ChunkCommit, receipts func(*ChunkCommit) *Refusal) (next Bytes, redo uint32, r *Refusal) {
	next = Bytes{Length: k.Length, Synced: b.Synced, Root: k.Root}
	switch {
	case k.Old != b.Length && (k.Length != b.Length || k.Root != b.Root):
		// with the same length and root, k was applied before
		return b, 0, invalidRefusal("chunk %s is %d long, not %d", k.Chunk, b.Length, k.Old)
	case k.Length == b.Length && k.Root != b.Root:
		return b, 0, invalidRefusal("chunk %s has another root at this length", k.Chunk)
	}
	if k.Synced > b.Synced {
		if k.Synced > k.Length || k.Synced == k.Length && k.SyncedRoot != k.Root {
			return b, 0, invalidRefusal("receipts for other bytes than are committed")
		}
		if r := receipts(k); r != nil {
			return b, 0, r
		}
		next.Synced = k.Synced
	}
	redo = max(next.Synced, b.Length, lcfs.ChunkHeaderSize)
	if k.Length > redo && (k.RedoOff > redo || k.RedoOff+uint32(len(k.Redo)) < k.Length) {
		return b, 0, invalidRefusal("chunk %s: bytes from %d on are neither synced nor in the redo", k.Chunk, redo)
	}
	return next, redo, nil
}
