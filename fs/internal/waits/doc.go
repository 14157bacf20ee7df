// Package waits measures how long a call of a program waits, and for what.
//
// Each request of the kernel has a Clock in its context, which starts when the request first
// blocks. A wait counts for the masters, unless the code around it names another cause with For.
// A context without a Clock measures nothing.
//
// # Leases
//
// A request that waits for another mount's lease looks like any slow request. So the leader marks
// its answer if the request has waited for other mounts, or uses a directory that they compete for.
// A commit under a write lease gets no mark, as it would be needed anyway. The leader also reports
// a request that has waited for a second. NoteRival then makes all waits of that call for the
// masters count for the lease. A leader of 0.6 marks nothing.
//
// # Uploads
//
// A call that waits for written bytes waits for other goroutines, which send and commit the bytes
// of many calls. These record their steps in the mount's Uploads. The call's wait then counts for
// the cause that has taken most of their time meanwhile.
//
// # Goroutines and locks
//
// The package has no goroutines. All types are safe for concurrent use. The lock order is the Clock
// of a call, Uploads, the Clock of a step.
package waits
