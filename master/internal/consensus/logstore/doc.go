// Package logstore keeps the entries of the masters' raft log in segment files.
//
// A Store owns one directory; frame.go, terms.go and docs/internals/FORMATS.md describe the bytes.
// It implements raft.LogStore, and does not know the meaning of entries. Package consensus is its
// only user, and tells it about snapshots and committed entries through the functions in Config.
//
// # Invariants
//
//   - StoreLogs returns only after its entries are synced. A batch takes one write and one sync.
//   - After a crash, every synced entry is there or Open refuses the log. The one exception is a
//     damaged last write, which looks like a write that the crash has torn.
//   - Open rewrites the last batch and syncs the directory: after a kill or a failed sync, they may
//     be only in the page cache. All earlier batches were synced before the last one was written.
//   - The log has no gaps, and it replaces no entry that Config.Replace wants to keep.
//   - A failed write or sync is never repeated: the store calls Config.Fatal and takes no more
//     entries. A full disk is no such failure: the last quarter of the last segment is reserved for
//     commands that free space (Store.IsInReserve). freespace.go handles filesystems that need new
//     blocks even for those.
//
// # Where raft's memory and the log may differ
//
// Raft remembers which entries it has put into the log, and never checks. Two cases need care:
//
//   - A snapshot from the leader replaces the log, but raft still believes in the entries after the
//     snapshot. Store.GetLog answers for them with entries that no leader has, until the leader's
//     next entry replaces them.
//   - The disk has no room for entries that replace older ones. The old entries stay, as raft
//     believes, until all new ones are on the disk.
//
// # Goroutines and locks
//
// One goroutine at a time makes a spare segment, and Store.Close waits for it. Short-lived ones
// report damage that a read has found, and sync a full filesystem.
//
// The lock order is Store.write or copyRoom.mu → Store.mu → spares.mu. Only Store.write is held
// over syncs.
//
// Source: docs/internals/adr/0001 says why the log is our own.
package logstore
