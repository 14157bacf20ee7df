// Package erasure defines the shards of a closed chunk: their geometry, their parity, and how many
// losses a set of shards survives. All functions are pure. docs/internals/FORMATS.md defines the
// bytes, and docs/internals/CHUNKS.md describes how a chunk becomes shards.
//
// A code has k data shards and m parity shards, m being 1 or 2. Any k shards give the chunk.
//
// A data shard is a range of the chunk's leaves, so the committed leaf hashes verify it, and most
// blocks lie in one shard. All data shards but the last have the same length, the span.
//
// A parity shard is one span long. Its byte x follows from byte x of each data shard; bytes behind
// the end of the last shard count as 0. In GF(2⁸) with the polynomial 0x11D:
//
//	P = d0 ⊕ d1 ⊕ d2 ⊕ …
//	Q = d0 ⊕ 2·d1 ⊕ 4·d2 ⊕ …
package erasure
