// Package locks decides about the locks of fcntl(2) and flock(2): who holds what, who waits, who
// may go on. It is pure: requests go in, answers come out. The leader has a Table of all locks; a
// mount has one of its own, to tell a new leader.
//
// Locks are the system's as fcntl(2) and flock(2) describe them: a program's locks on a file never
// stand in its own way, a new one replaces what it had there, and neighbours of one kind become
// one. A lock that is waited for goes to whoever comes first of those that nothing stands in the
// way of. What cannot be told from the kernel's requests is whether a lock belongs to a program or
// to an open file (F_OFD_SETLKW), so both are told of a Deadlock.
//
// A new leader does not know who holds what until every session has told it. So its Table begins
// Closed: locks are noted, requests wait.
//
// # Leases
//
// A database takes and gives back several locks for each transaction. If only one session has locks
// on a file, the leader may give it a lease on them: the mount then decides with its own Table. In
// the leader's Table a lock to write on the whole file stands for the lease, so a silent holder is
// waited for, noted in the log and ended as the holder of any lock is. Every request on the file
// waits, also one that only tries or tests, and one of the holder. The leader recalls the lease,
// and decides those requests once the mount has returned it with the locks that its programs have.
// A hello lists all locks of a mount, and so ends its leases at both ends.
package locks
