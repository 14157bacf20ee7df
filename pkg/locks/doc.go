// Package locks grants the locks of fcntl(2) and flock(2), and queues the requests that wait. It
// does no I/O: requests go in, answers come out. The leader has a Table of all locks. A mount has a
// Table of its own locks, which it reports to a new leader.
//
// Locks behave as fcntl(2) and flock(2) describe. An owner's locks never conflict with one another,
// a new lock replaces the owner's old locks in its range, and adjacent locks of one kind merge. Of
// the waiting requests without a conflict, the oldest gets its lock first. The kernel's requests do
// not show whether a lock belongs to a program or to an open file (F_OFD_SETLKW), so both kinds of
// owner can get Deadlock.
//
// All users of all mounts wait while the leader's Table works. So no call takes time for each pair
// of a lock and a request: an index finds the conflicts (index.go), and each longer search
// is bounded (waits.go).
//
// A new leader knows all locks only when every session has reported its own. So the leader's Table
// begins Closed: it records locks, and requests wait.
//
// # Ended sessions
//
// A session may end although no other owner wants its locks, as when a laptop sleeps. The leader's
// Table remembers these locks (ended.go), and the mount's next session regains them. The Table
// forgets a session's locks on a file when another owner gets a lock in their way, or tests for
// one. It grants no lease on such a file, because it would not see the locks under the lease. Only
// memory has the locks, and only within limits: a forgotten lock is lost, which is always safe.
//
// # Leases
//
// A database takes and releases several locks in each transaction. If only one session has locks on
// a file, the leader may give that session a lease on the file's locks. The mount then decides with
// its own Table. In the leader's Table, a write lock on the whole file stands for the lease. So the
// leader treats a silent lease holder like any lock holder: it waits, notes the holder in the log,
// and ends the session.
//
// Every request that reaches the leader for a leased file waits, even a try, a test or a request of
// the holder. The leader recalls the lease, and decides these requests once the mount has returned
// the lease with its programs' locks. A hello lists all locks of a mount, and so ends the mount's
// leases on both sides.
package locks
