// Package state is the replicated state machine of the masters: names, inodes, extents, chunks,
// replicas, sessions and servers. A Machine applies commands from the log (consensus.Machine), and
// a View reads the current state.
//
// The result of a command depends only on the command and the rows. Time, random values and the
// choice of servers come with the command, so every master reaches the same state. The state has no
// encryption key: it checks only the structure and the versions of a volume's rows (see package
// meta). A refused command changes nothing, except that the chunks of a Commit take effect on their
// own. An unknown command or a failed disk stops the process. The cluster version (version.go)
// keeps commands out of the log until all masters know them.
//
// # Overlay and store
//
// Rows are sorted keys with values (keys.go; docs/internals/FORMATS.md has the bytes). A command
// changes the overlay in memory. Every second or 20,000 rows, a goroutine moves the overlay into
// the store (package boltstore) in one synced transaction, together with the index of the last
// command. A restart replays the log from that index, so only bbolt's transactions have to survive
// a crash. Rows that are scattered over the store wait for more, up to 20 seconds (scatter.go).
//
// The overlay is a list of generations. The newest generation grows; the older ones are frozen
// while the store or a raft snapshot receives them. A read searches all generations before the
// store.
//
// The store checks each page that it reads, and the master stops at a wrong one (damage.go). Close
// saves the checksums of the pages, so the next Open reads only the tree above the rows. After any
// other end, Open verifies all rows first. The master rebuilds a damaged state from the log.
//
// # Snapshots
//
// A snapshot is a number. Before a row of the volume changes for the first time after a snapshot,
// the state saves the old row for that snapshot (tOldRow) and adds the snapshot to the key's notes
// (tNotes). For a new key, the old row says that there was no row. Snapshot S reads a key's first
// old row that was saved for S or a later snapshot, or else the current row. So taking a snapshot
// writes no row of the volume, whatever its size, and unchanged rows exist once.
//
// An inode without a name cannot be found. Its rows (extents, say) are therefore saved for the last
// snapshot at which the inode had a name, and not at all if there is no such snapshot. A file that
// is created and removed between two snapshots leaves no rows.
//
// A snapshot lacks the projects whose rule is NoSnapshots when it is taken, for ever. Taking it
// writes a row for each of them (snapshot_omission.go), and nothing else decides later: not the
// project's row, and not the place of an inode. At that moment the border makes the inodes with
// these numbers exactly those below the top directories. Old rows are saved for, and pass on to,
// the newest snapshot that does not lack them. A lacking snapshot would so read rows of a later
// time, and the reader hides them. The record and the attributes of a top directory count as rows
// of the outer project, so the directory above stays whole. If an inode moves into another project
// (project_move.go), an old row keeps its former project for the earlier snapshots
// (snapshot_formerproject.go).
//
// A dropped snapshot is unreadable at once. Its old rows pass in steps to the previous snapshot,
// unless that snapshot has its own row for the key or cannot reach the row.
//
// A chunk lives as long as extents refer to it: extents of files (Live) or of snapshots (Kept). The
// bytes that only snapshots keep in a chunk are at most Kept, and at most the bytes that no file
// uses. Changes of that sum are charged to the newest snapshot, or to the snapshot that is being
// freed, whose bytes pass on with its rows. So the bytes of all snapshots add up to their total
// cost.
//
// A snapshot includes all volumes or one (snapshot_scope.go). All of the above holds for each
// volume by itself: "newest" and "previous" skip the snapshots that do not include it. A snapshot
// has a portion of its bytes for each further volume (snapshot_bytes.go), because the rows of two
// volumes may pass on to different snapshots.
//
// # Edits
//
// An edit (edit.go) says which machine has changed an inode or a name. The state derives edits from
// each Commit (edit_record.go), so mounts of all releases get them, and a repeated command adds
// none. They never refuse a Commit. Their rows lie under the volume's newest readable snapshot, and
// pass to the previous one when that is freed (edit_interval.go). A change first fetches its rows
// from the dropped snapshots, so the edits of a subject are in the order of their snapshots.
//
// The extents alone say whether bytes have changed, because a program can set the times back.
//
// An inode is private while no snapshot has it and it has no row under the newest one. Its
// creator's changes to it and to its names get no edits, so unpacking a tree writes no row. The
// range of the inode's number names the creator (edit_machine.go). Each edit of a name gives the
// inode and the directory a row. So a recorded Link is followed by its Unlink, and a removed name
// keeps its whole path. A project whose snapshots are off has edits only for the inodes in older
// snapshots. A file that leaves it gets a write of machine 0, which is unknown. Where no snapshot
// and no row can show such a gap, the state counts a forgotten change of machine 0. For the work
// that has no edits, it keeps two times for each machine (Writer).
//
// Most rows are about something that a snapshot or the present has, which bounds their number. The
// others are transient, and have a limit. Beyond it the state only counts the removed names.
//
// # Backups
//
// A chunk without extents stays while a backup needs it for files whose bytes a mount has moved
// since (backup.go). The leader decides when a backup's hold ends, and then has the chunks
// released.
//
// # Metadata of projects
//
// A project's row sums the costs of its rows (project_metadata.go). After an upgrade, CountMetadata
// passes over the volume in the order of the keys, and a change counts only if that pass has
// reached its row. So the sum is exact at every moment for the rows up to there.
//
// # Replicas of projects
//
// A stake (project_stake.go) counts one project's bytes in one chunk, old extents included, under
// the number of replicas that the project asks for. The chunk's row sums its stakes by that number,
// and Chunk.Wanted (chunk_rule.go) derives the chunk's number from the row and the settings alone.
// When a project's number changes, Sweep passes over its stakes. No replica is trimmed or replaced
// until Sweep is done, so no trim rests on an outdated number. A file that moves takes its extents
// into the stakes of its new project, and leaves those of the snapshots behind.
//
// A chunk is raised if it had the replicas that it wanted, now wants more, and has lost none since
// (chunk_raised.go). It stops being raised after RaiseGrace. Only memory has this knowledge, and it
// serves only the status. So a restart, a raft snapshot or too many such chunks make a chunk count
// early, and never late.
//
// # Volumes
//
// Each range of inode numbers, each chunk and each project belongs to one volume, for ever. A
// session belongs to the volume in its client's name. The state refuses a command that names
// something of another volume, and View.In hides it (volume_border.go). All inodes of a further
// volume lie in its own project, which only the operator changes.
//
// A destroyed volume gets no new session. Its rows then go in stages (volume_destroy.go), and its
// own row last: a volume without a row counts as destroyed.
//
// # Files and layers
//
// A command passes codec_command.go, machine.go, prefetch.go and apply.go. It then reaches one of:
//
//   - sessioncommand.go: sessions, exactly once.
//   - commit*.go: changes of files; package meta has the rules.
//   - edit*.go: which machine has changed a file.
//   - volume*.go: further volumes.
//   - chunk*.go: chunks, their replicas, shards and indexes; servers; work in steps (Sweep).
//   - project*.go: projects, their quotas, reservations and numbers of replicas.
//   - snapshot*.go: snapshots of the volume. Raft's snapshots of the state are in raftsnapshot.go.
//   - backup.go, events.go, options.go, orphan.go and incarnation.go.
//
// The command's rows go through writer.go into overlay.go and the store; reader.go and view.go read
// them. The caches in caches.go are not replicated.
//
// Five layers apply commands. Each layer embeds the previous one and knows nothing of the next:
//
//  1. reader looks rows up.
//  2. writer changes rows and undoes changes.
//  3. chunkSet (chunk.go) runs the life cycle of chunks and updates the rows that depend on them.
//  4. history (snapshot_history.go) makes every change to a row of the volume, and saves the old
//     rows.
//  5. tx runs the commands.
//
// # Goroutines and locks
//
// Lock Machine.writing before Machine.mu; the store's own lock comes last. Apply holds mu for one
// command at a time. A View holds mu shared, and so sees whole commands. Only Restore waits for a
// write to the disk with mu held. Apply waits without mu while the overlay is too old or too large.
//
// One goroutine writes the overlay from Open to Close. Each Restore adds a goroutine that closes
// the old file once no raft snapshot reads it.
package state
