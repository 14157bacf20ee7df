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
// # Closed files
//
// A snapshot shows the old modes, which restores need, and the kernel checks only those. So the
// mount adds a check (closed.go). An inode is closed if it has lost a permission bit since the
// snapshot, or has another owner, group or access list now. A closed inode admits only root, its
// old or present owner, and users whom its present permissions admit. The check covers the inode
// and each directory above it in the snapshot, up to the volume's root. It works on inodes, so the
// path into the snapshot makes no difference.
//
// The kernel asks the mount at each open and opendir, also for cached names and pages. The check
// runs there, and for the targets of links and the values of user attributes. Lookups stay free: a
// refused one would make the kernel unhash the name for all users. So stat shows a guessed name.
//
// The check reads the committed rows (later.go), for which the leader recalls no lease
// (wire.Get.no_lease). It trusts them for a second, and reads the records for many names of a
// listing at once. A newer record in the mount's own cache wins. So a chmod counts at once on its
// own mount. Elsewhere, and after a save that renames, it counts a second after the masters have
// it.
//
//	case                          rule
//	the inode is gone             its record in the last snapshot that has it counts
//	it was only moved or removed  it stays open
//	a file is gone, as after a    the last inode with its name in its directory counts, too; the
//	save that renames             search may miss a name that came back and went again
//	the directory of a file       the record names only the first one, so the Tree notes where the
//	                              kernel has found each file (places.go)
//	hard links                    each directory in which the kernel has found the file counts
//	the place is unknown, as      Kind Stale: the kernel looks the path up again, and repeats the
//	after a takeover              call; a call through a descriptor fails
//	mapped users                  the caller passes the stored ids
//	the user or the groups are    a closed inode admits the program only if it admits everybody
//	unknown
//	no master answers             the check waits; every error refuses the program
//	the kernel caches a link      it may not cache the name, and each lookup drops the target
//	a descriptor is open already  it goes on reading, as in the present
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
