// Package upkeep decides when it pays to reseal bytes that no program has changed. The leader and
// the mounts share these pure functions.
//
// # The rule
//
// A reseal pays if it removes at least as much waste as it rewrites other bytes.
//
//   - A chunk's waste is its garbage, and a price for the chunk itself. So sparse chunks are
//     compacted, and small ones are merged.
//   - The waste in a run of small extents is the bytes that programs have written in small pieces,
//     and a price for each piece. So a run is joined once programs have rewritten most of it.
//
// A reseal turns no byte into waste, so each one uses up waste that programs have made. That bounds
// the bytes that upkeep writes, and brings it to rest. The one exception happens once: the small
// pieces that a compaction moves out of a busy file then count as small writes.
//
// # Snapshots
//
// A snapshot keeps each chunk in which it has a byte. If live bytes stayed in a sparse chunk until
// its snapshots have expired, later snapshots would keep that chunk for weeks. So the bytes that
// only snapshots keep are waste, too. They count half, because the moved bytes are stored twice
// until those snapshots go. The waste in a run counts half for the same reason: a mount does not
// know which of its pieces are in snapshots.
package upkeep
