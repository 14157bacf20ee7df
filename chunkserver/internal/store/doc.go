// Package store keeps a chunkserver's replicas on its disks. It knows nothing of networks, masters
// or keys; the caller has checked all permissions.
//
// Each disk is a directory:
//
//	VERSION, id, lock            format; the owner; flock of the one process that uses the disk
//	disk-id                      random, so that a start knows a disk from its copy (diskid.go)
//	fence                        note: highest (incarnation, term) obeyed, number of the start
//	position                     note: last known position of the masters' log
//	pulse                        note: a write that shows whether an idle disk hangs
//	identity.pem masters mount*  notes of the caller
//	failed                       exists once the disk has failed, until a person deletes it;
//	                             nothing new is written here, even after a restart
//	foreign                      exists while this user cannot read some file here
//	chunks/ef/0123456789abcdef.chunk    the chunk's bytes, see docs/internals/FORMATS.md
//	chunks/ef/0123456789abcdef.leaves   state, epoch, length, root and, once finalized, the leaves
//	chunks/ef/0123456789abcdef.shard, .shardleaves    the same for a shard
//	index/ef                     the heads of the .leaves and .shardleaves files in chunks/ef
//	tmp/ trash/ quarantine/      copies in progress; erased replicas; replicas out of use
//
// Invariants: the bytes below a replica's length never change, except that Finalize writes redo
// first. A Writing replica keeps one *os.File from its creation on, so that its sync sees every
// failed write-back. A failed sync is never repeated: the disk has failed. A replica that was
// Writing when the process ended is Frozen.
//
// No disk is special. A note is a small file that each working disk has (notes.go), and a start
// takes the newest fence and position of all disks. So a disk that was away never takes back what
// another disk knows. Alone, it knows as much as a server that was switched off for that time.
//
//   - A write of a note waits for one disk, and a second for the others. A disk that has missed a
//     note gets it later.
//   - On a full disk, the fence and the position are rewritten in place.
//   - If no disk takes writes, the fence holds only until the next start.
//   - The number of a start is new whichever disks it has, as it includes the time and a random
//     part. A leader must commit that number before it gives orders, which a past leader cannot.
//
// The store erases a replica in quarantine only for a newer one in this store that has all its
// bytes, and that was just verified (quarantine.go). Any other file there may be the last copy
// after a restore of the masters.
//
// Reinstate puts such a replica back into use, for a chunk that the leader lacks (reinstate.go).
// The replica must fit: it has the chunk's header, and either its root or enough bytes.
//
//   - If the store has no replica that fits, Reinstate reads no bytes, so a large restore takes no
//     hours. As with a disk that returns, readers and an early scrub compare the bytes with the
//     root. Even a damaged replica may have the last copy of some leaves.
//   - A replica in use that fits gives way only to one that was just read and has the root, and
//     only if it lacks the root itself, or is a shard beside a whole replica. It never gives way to
//     a shard with other bytes. So each reinstatement is a gain, and a repeated one changes
//     nothing. The replica that gives way goes into quarantine.
//   - A crash leaves the files in quarantine, in use, or in both places.
//   - A whole replica needs no leaves; a copy keeps a longer one without them. A shard needs them.
//
// A store has one replica of a chunk: whole, or a shard (shard.go). Only a Copy makes a shard, or
// changes the form. Length, root and leaves of a shard are those of its chunk; Size is that of its
// file. The earlier replica stays in use until the new one is durable. If a start finds both, the
// newer epoch wins, and of one epoch the complete whole replica: see finishInterruptedReplacement.
//
// New replicas go to the disks in turn (choose.go). The mover takes closed replicas off fast disks,
// and evens out the others (mover.go). A move (move.go) keeps the Replica, its epoch and its root,
// so the leader learns nothing of it. The new files are verified, durable and read back before the
// old ones go. Failures of a move:
//
//   - A crash may leave two equal replicas. The start keeps one that is intact.
//   - A damaged replica does not move, and is checked.
//   - An erasure or a replacement meanwhile wins, and the move gives up. Neither waits. While
//     both disks have files, an erasure is refused and repeated, unless the other disk hangs.
//   - A read that has begun on the old disk may fail, and then begins again (followMoves).
//
// Open returns before the disks are loaded. They load in parallel, folder by folder. A call that
// needs a replica waits only for that replica's folder, and All waits for all folders: a replica
// wrongly reported as missing would be repaired needlessly.
//
// The index spares loading a read of each .leaves file. The index is only a cache. An entry is
// valid only while its file has the same inode number and ctime, and only the kernel sets those. So
// an index that is old, truncated, damaged, missing or from another disk costs only time, and so
// does running a release without an index. Sizes and times of replicas always come from the files.
// Files that changed in the last two seconds are not indexed, because the kernel's clock is coarse.
//
// The scrubber calls Check to find damage. The store remembers the damage until the replica is
// erased or repaired. A replica on a failed disk counts as damaged, too. ToCheck delivers the
// replicas on which a read has failed. The reads of another server's copy may count as a Check
// (check_copy.go).
//
// Synced bytes are evicted from the page cache after further writes: see pageCacheWindow. Reads of
// neighbouring ranges reach the disk in ascending order (sweep.go).
//
// diskfailure.go classifies the errors of a disk. A disk hangs while a writer has waited for it
// longer than Config.Patience. A disk rests for a while after several failures in a row. A hanging
// disk gets no new replicas, and a resting disk gets them only if all disks rest. The replicas on
// either do not count as damaged. A disk that stalls again and again (package diskstall) stays in
// use, and Usage reports it.
//
// Locks: Replica.mu comes before Replica.syncing, Replica.status and Store.mu, and before the mu of
// the replica that replaces it. Replica.mu is held during writes to the page cache, which keeps
// appends in order. It is held during a sync only by Finalize, by a copy that replaces the replica,
// and by Erase; no writer waits for those. A move holds it for no work on a disk: disk.moving keeps
// other replicas of the chunk away from the move's files.
//
// Goroutines: one empties the trash, one moves replicas, and one writes the masters' position. Each
// disk has one that watches it, one for its quarantine, and one that loads it, with a few helpers,
// and then maintains its index. A disk briefly gets one more for each note, and if it fails. All
// end with Close. Usage runs for each heartbeat, so the slow checks of a disk belong in the
// goroutine that watches it.
package store
