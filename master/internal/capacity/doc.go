// Package capacity keeps the volumes from filling the masters' disks with metadata. The leader
// derives everything from the state and from the masters' answers, and stores nothing.
//
// # The rule
//
// A master's disk holds its state, and up to five compressed images of it: raft's snapshots and the
// backups. Its capacity is the size of the state for which all these fit beside two segments of the
// log. The master's own files count as free for this, as do the free pages of its state: package
// consensus trims the log when the disk is short. The smallest capacity of any voter counts, and an
// eighth of it is left to the first volume.
//
// The weight of a further volume is its metadata, with or without a quota, and the rows that only
// snapshots keep of it. The volume may grow while its weight is at most twice the room that is
// left. So the heaviest volume stops first, and leaves a third of the room to the lighter ones.
// Choudhury and Hahne's dynamic thresholds share the buffer of a switch in the same way.
//
// The first volume stops at the ceiling, before a deletion could no longer help. A deletion of
// scattered files writes most pages of the state anew before it frees the old ones, and the log can
// drop a segment only after a new snapshot was written beside the old one. So the state's file,
// such a copy and two snapshots must fit beside the two segments; the rows may not compress. A
// majority of the voters decides the ceiling, so that one full disk does not stop the cluster.
//
// # Invariants
//
//   - The Guard's caller asks about no deletion. It refuses the first volume only new names and
//     attributes, and further volumes stop before the ceiling.
//   - A refusal comes before the log, so the masters' states cannot differ by it. A command that
//     was applied gets its first result again.
//   - Rows that pass from a volume to its snapshots never stop counting: the volume keeps its
//     highest metadata as weight until a count of the snapshots' rows has begun after that.
//
// # Failures
//
//   - A new or restarted leader, also after a restore, measures its own disk before it serves. It
//     learns the other disks and the snapshots' rows within seconds.
//   - A voter that has been silent for a minute does not count: no deletion could change its last
//     answer. An answer that comes twice or late is only a measurement.
//   - The leader refuses, so lying mounts are held, too. They get the error of a full disk.
//     Some time before, the results and the answers to keep-alives say that room is scarce, and a
//     mount then confirms no change ahead of the masters.
//   - A disk that seems smaller for one measurement, as while a file is removed, refuses nothing.
//
// # In figures
//
// The capacity is a sixth of a master's room, less 144 MiB for the log and for growth. The first
// volume's own metadata counts half against it. So the heaviest further volume stops at about a
// tenth of the disk. The ceiling is a quarter of that room, and nearly a third on large disks; a
// state of 8 MiB is always allowed. The status warns from three quarters of the ceiling on.
//
// # Goroutines and locks
//
// Until the term ends, one goroutine measures the disks, and one counts the snapshots' rows.
// Guard.mu is held over no call.
package capacity
