// Package caller finds out about the program behind a request of the kernel. A request names only a
// thread and, on some mounts, a user. The rest comes from /proc and from system calls about that
// thread. No other package of the mount reads another process's files in /proc; test/lint checks
// this.
//
// # Hidden programs
//
// /proc may hide a program: it runs in another pid namespace, where its thread is 0 in requests, or
// this process may not trace it. Each use has an answer for that case:
//
//	use                                 through          if /proc hides the program
//	close without FLUSH                 Sight,           the handle keeps FLUSH: slower, and right
//	                                    Descriptors
//	a file grows under a reader         StateOf,         the mount does not wait for the reader,
//	                                    IsReading        which may see zeros
//	one snapshot for a whole backup     ProgramOf,       each path leads to the newest snapshot
//	                                    WorkingNode
//	shells and tar, known by name       CommandOf        an old "latest"; an incremental tar may
//	                                                     miss changes
//	a lock is lost                      InspectLineage,  EIO if its user has lost a lock in that
//	                                    FindHolders      project; the status may lack its pid
//	a signal comes during a wait        InterruptionOf   any signal ends a long wait with EINTR;
//	                                                     none ends the wait for a sent change
//	another mount moves a directory     MayBeRenaming,   the program may get ESTALE
//	                                    WorkingNode
//	link of a file just replaced        IsLinking        the program may get ENOENT
//	the user, if the request lacks it   UserOf,          one share for all such users; root's
//	                                    ActsForOthers    fallocate or copy clears set-ID bits
//	a snapshot's file has other         GroupsOf         no group or access list admits the
//	permissions now                                      program
//	lcfs top names a program            ProcessOf        its calls count in a row without a name
//	lcfs top refuses a container        IsInContainer    only the request's uid counts
//
// Users would lose something without each of these. Add no further name of a program: a name is a
// guess at what the program will do.
//
// # Goroutines and locks
//
// The package has no goroutines, no locks and no state. It sends no request to the mount, which
// would be this process. Most calls read a file, so the caller should hold no lock that other
// requests need.
package caller
