// Package snapshots manages the snapshots of the volumes during one leader's term. It takes
// scheduled, recent, manual and temporary snapshots and those of clean-ups, drops the expired and
// the deleted ones, and frees the data that only they held. Package state defines how a snapshot is
// stored.
//
// # Invariants
//
//   - Each round derives its work from the state and the clock (schedule.go). So a new leader
//     continues where the last one stopped, and takes no snapshot twice.
//   - A scheduled snapshot expires only because newer ones exist, never by time alone. A clock that
//     jumps, or a cluster that was off for a month, costs no snapshot.
//   - Full disks cost no protected snapshot (protect.go): writers get NoSpace instead. The schedule
//     spares them, too, as far as the limit allows. Otherwise it would drop the last good snapshot
//     a day after the damage. Protection follows from the state alone, without a clock.
//   - Full chunkservers cost no scheduled snapshot while a server or disk is away, while the
//     cluster recovers from that, or if repairs would take all the room of the snapshots.
//   - A snapshot from before a restore does not go merely to keep spare room.
//   - Only a person deletes a manual snapshot. That of a clean-up never yields either, but it
//     expires by the clock (cleanup.go).
//   - Each minute that follows changes gets a recent snapshot (recent.go). As for a scheduled one,
//     the mounts get a second to flush. They expire by count. An expired one stays while mounts
//     read it, and ten minutes more; a new leader assumes that all were just read.
//   - Recent snapshots have places and a list of their own, and count against no limit. They give
//     way one by one while room is short and they hold more than is free above the spare room. So
//     a small deletion on a well-filled disk costs none. They go all at once before any other
//     snapshot goes or any program is refused (space.go).
//   - Clients never get the last places for manual snapshots, so the operator can always take one.
//     The state does not store who took a snapshot. The leader remembers that for the event
//     (takers.go); if the leader changes before the event is recorded, the event names nobody.
//   - A session drops only its own temporary snapshots (temporary.go). They are no part of the
//     volume's history: they have a limit and a list of their own, and go first if disks run full.
//   - A client's snapshot includes only its own volume. Further volumes have names and limits of
//     their own (limits.go), so they take neither from the operator nor from the schedule.
//   - A further volume whose bytes in snapshots exceed its limit takes no snapshot. The limit drops
//     none, and refuses none of the operator or the schedule. It is an option in the state, so it
//     outlasts a leader and a restore. Snapshots grow after they are
//     taken, so the limit is no bound: the shares of package replicas protect the other volumes.
//
// # Goroutines and locks
//
// Start launches one goroutine, which follows the schedule and frees dropped snapshots until the
// term ends. All requests run in their callers' goroutines, and the log orders their commands. The
// one lock makes the requests for snapshots take turns, so that their limits are exact.
// These requests, ListManual and the taking of recent snapshots wait for it, and none holds it
// while mounts flush.
package snapshots
