// Package snapshotfs serves the snapshots of a volume to programs: the list of snapshots, and the
// files in each. It changes nothing.
//
// # One snapshot
//
// The masters serve the rows of a snapshot like the present rows, sealed and authenticated in the
// same way. So a Snapshot is a metadata.DB of its own, whose Master asks for the rows of that
// moment (rows.go), together with the read operations of package ops. A snapshot never changes, so
// its cached rows never expire. Rows may be sealed with keys that have been retired since
// (keys.Ring.PastAt).
//
// The bytes of files lie in ordinary chunks, and are read through the mount's one filedata.Data and
// its cache.
//
// With Config.Off, Find opens no snapshot, and package fusefs gives the kernel no node of the Tree.
//
// A snapshot may lack a project. The masters then serve the record and the attributes of its top
// directory, and refuse all other rows with Kind AccessDenied.
//
// # Brief snapshots
//
// The recent snapshots and those of clean-ups belong to the history, and a directory's list has
// them. But they are never Latest, and neither Backup nor UTC shows them: a backup would lose its
// snapshot halfway. An expired recent snapshot is in no list, and is served while the masters keep
// it.
//
// # Nodes
//
// Programs see inode numbers that consist of the inode's own 48 bits and 16 upper bits for the
// snapshot, which are 0 in the present (node.go). So a file and its old version have different
// numbers, while hard links within a snapshot have the same number. Package filedata uses these
// numbers, too. The kernel uses other numbers, the nodes, whose upper bits also identify the
// directory through which a program entered the snapshot (views.go).
//
// Tree serves all nodes outside the present: the directories that list the snapshots of a
// directory, the links to snapshots (links.go), the directories that name snapshots by their times
// (utc.go), and the files in snapshots.
//
// # The place for backups
//
// Incremental backups recognise files by path and inode number. So the directory Backup shows any
// snapshot under one path, and with the same upper bits (backup.go). Each snapshot still has its
// own nodes there, so the kernel caches never mix two moments. The caller chooses the snapshot.
// For the sake of tar, a few files there show a later ctime (gaps.go). See docs/internals/adr/0011.
//
// # Caching
//
// The masters' list of snapshots is cached for a second. After that, a deleted snapshot is Stale,
// even if the requested rows are in memory. The snapshots that were used last keep their rows
// in memory: maxOpen of them, or more if these are few.
//
// # Locks and goroutines
//
// Each type's mu guards its fields and is never held over a request or a sync. One goroutine can
// outlive a call: it refreshes the list of snapshots, and runs until the masters answer or the
// session ends.
package snapshotfs
