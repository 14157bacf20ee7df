// Package snapshots manages the snapshots of the volume during one leader's term. It takes
// scheduled and manual snapshots, drops the expired and the deleted ones, and frees the data that
// only they held. Package state defines how a snapshot is stored.
//
// # Invariants
//
//   - Each round derives its work from the state and the clock (schedule.go). So a new leader
//     continues where the last one stopped, and takes no snapshot twice.
//   - A scheduled snapshot expires only because newer ones exist, never by time alone. A clock that
//     jumps, or a cluster that was off for a month, costs no snapshot.
//   - Only a person deletes a manual snapshot.
//
// # Goroutines and locks
//
// Start launches one goroutine, which follows the schedule and frees dropped snapshots until the
// term ends. Take, Delete and SetSchedule run in their callers' goroutines. There is no lock: the
// log orders their commands.
package snapshots
