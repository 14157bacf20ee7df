// Package past shows programs the snapshots of a volume: which there are, and the files as they
// were then. Nothing in it changes anything.
//
// # One snapshot
//
// The masters tell the rows that a snapshot has as they tell the present ones, sealed and
// authenticated in the same way. So a Snapshot is a names.Volume of its own, whose Master asks for
// the rows of that moment (rows.go), with the operations of package ops that read. As nobody
// changes what was, it believes what it has read for ever. Rows may be sealed with keys that have
// been retired since (keys.Ring.Past).
//
// Bytes lie in chunks as those of all files do, and come through the mount's one filedata.Data,
// with its cache.
//
// # Nodes
//
// Programs see an inode's own 48 bits and 16 upper bits that say when, which are 0 in the present
// (node.go). So the same file now and then is not the same to them, and hard links within a
// snapshot are. Package filedata knows files by the same numbers. The kernel has others, its nodes,
// whose upper bits also say in which directory somebody entered the snapshot (views.go).
//
// Tree answers for all nodes that are not in the present: for directories that have the snapshots
// of a directory as their names, for the link to the latest, and for what is in snapshots.
//
// # How long
//
// What the masters have said of which snapshots there are is good for a second. Then a snapshot
// that has been deleted is Stale, also where what was asked for is in memory. At most maxOpen
// snapshots have rows in memory; the one that was used last stays.
//
// # Locks
//
// Each type's mu guards its fields and is never held over a request. One goroutine can outlive a
// call: it asks the masters again which snapshots there are, until they answer or the session ends.
package snapshotfs
