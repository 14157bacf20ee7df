// Package ops implements the POSIX operations of a mounted volume, independent of FUSE: lookup,
// create, rename, read, write and the rest. A metadata operation is a function of a metadata.Tx.
// File content goes through package filedata.
//
// The files come in families. name_* change names, inode* read and change attributes, and file*
// serve open files. extent_* commit and defragment extents, lock* hold locks, and project* keep
// quotas.
//
// Volume embeds its parts: inodes (lookups and attributes), xattrs, openFiles (file content and
// when it is committed), heldLocks and defragmenter. Volume's own methods change names, attributes
// and sizes.
//
// Package salvage shares the functions Move, Touch, ReadRecord, ReadExtents and Span.
//
// The masters decide about locks. If programs often lock a file that no other mount locks,
// heldLocks gets a lease and decides locally (lock_lease.go). Package locks has the rules.
//
// The kernel checks permissions (default_permissions) and locks the directories and files that an
// operation changes. So this package checks only facts of the volume: whether an inode exists,
// which type it has, and whether a name is valid.
//
// While a file has uncommitted data, its size and mtime come from filedata (Pending). The record
// gets them in the commit that brings the data, so no size is ever committed without its bytes. If
// other mounts could read the file meanwhile, its mtime is the time of the commit (WriteTimes).
// The bytes of a truncated file leave when a writer closes the file (file_truncated.go). No change
// overtakes the bytes of a closed or renamed file; see package metadata, and extent_commit.go. An
// unlock commits all files that the next holder could not recall (lock_commit.go).
//
// In a project, an operation claims room before it grows anything (project_quota.go, package
// quota), and spends the cost of the metadata that it adds (project_allowance.go). There, fallocate
// fills holes with extents of zeros (project_allocate.go).
//
// The next process may run an operation again. An operation that must not take effect twice begins
// with inheritedChange, and calls completeRequest in its transaction (inherit.go).
//
// A signal ends an operation only before its first change; see package interrupt. A lock that is
// granted after its request has failed goes back to the masters (lock_interrupted.go).
//
// mtime and ctime follow POSIX. atime changes only when a program sets it, as with the mount option
// noatime.
//
// # Lost locks
//
// A lock comes back, or its program stops (lock_lost.go). When a session ends, its locks become
// doubtful, and the next hello asks for them. The welcome is the verdict: it gives back the locks
// that no other owner has wanted. The rest are lost until their owners release them. A lock may
// stand for any file, so the callers of this package refuse the calls of such a program altogether.
// They first wait for the verdict, and give each call a losses.Fence. Packages metadata and
// filedata check the fence under the lock that covers a change, so a call that waits through the
// end of the session is admitted again.
//
//	failure                                     result
//	the welcome gets lost                       the next hello asks again
//	a new term has begun                        the locks are lost
//	a request waits behind a lost lock          it fails, if the lock is one of this mount
//	the masters have gone back                  the locks are lost
//	a file's creation is pending                a lock waits for the masters' answer
//	the process ends before the verdict         the locks are lost
//	a program unlocks before the verdict        the leader gets the unlock after the hello
//	the session ends again                      lost locks stay lost
//
// # SQLite in WAL mode
//
// The programs that have such a database open share an index in the mapped file NAME-shm. Two
// kernels do not share its pages, so only one mount at a time may have the index (lock_wal.go).
//
// Each of these programs holds a shared lock on byte 128. A new program first tests that byte. If
// the byte is free, the program locks it exclusively, resets the index and downgrades the lock. If
// the lock is shared, the program joins and trusts the index. After an exclusive lock or a refusal,
// it begins again, and after 10 s it fails with "locking protocol".
//
// A mount's first lock on that byte is always exclusive, and its later ones overlap without a gap.
// So two mounts never share the byte, and the masters need no rule of their own.
//
//	case                                        result
//	a test finds a lock of another mount        it shows as exclusive, also to a read-only program
//	that mount is silent                        the test tries the lock, which ends that session
//	a first lock is shared                      the mount downgrades an exclusive one
//	the last user leaves while a program joins  the program is refused, and then resets the index
//	the kernel has old pages of the index       the reset truncates the file
//	a user's lock is lost                       it counts as no user; see "Lost locks"
//	a mount of 0.6 has the index                programs of this mount are refused
//	a mount of 0.6 comes second                 nothing stops its programs
package ops
