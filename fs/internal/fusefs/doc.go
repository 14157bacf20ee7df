// Package fusefs serves a volume to the kernel over the FUSE protocol. It turns requests into
// operations of package ops, and errors into errno values (errno.go); programs learn nothing else
// about an error. The package knows nothing of masters or chunks. It is the product's only importer
// of go-fuse, and uses only that library's protocol structures.
//
// Node ids are inode numbers, so the mount need not count the lookups before a FORGET. Nodes in
// snapshots are the exception: package snapshotfs allocates them and must learn when the kernel
// forgets them. Requests about these nodes have a table of their own (snapshot.go). The name
// "latest" leads different programs to different snapshots (snapshot_latest.go). An inode that
// loses its last name stays until its FORGET, because programs may use it without a handle
// (kernelcache_removed.go). A request may also change an inode that another mount has replaced
// since the lookup (ops.Volume.ChangeEvenIfReplaced). A link starts over instead
// (ops.Volume.LinkForKernel).
//
// The kernel checks permissions (default_permissions), and its writeback cache is off
// (docs/internals/adr/0006). The kernel may cache metadata only as long as the mount trusts its
// leases. So the timeouts of names and attributes are 0 where other mounts may work too, and at
// most a second elsewhere. The kernel caches listings for longer, but asks for the directory's
// attributes before it uses them.
//
// # Parts
//
// Server is one mount, from mounting to unmounting. Its conn reads the kernel's requests and sends
// the answers (conn_serve.go). Its filesystem computes the answers; filesystem.go has the table of
// operations. The filesystem passes requests about open files, open directories and locks to files,
// dirs and fileLocks, which share one table of handles. It answers the other requests itself. On
// a mount with the option dirsync, a change of a name is answered when it is durable
// (op_dirsync.go).
//
// The files have families: conn_* is the connection, op_* has the handlers of operations, and
// kernelcache_* keeps the kernel's cached pages, attributes and names right. Package caller finds
// out about the program behind a request.
//
// # File locks
//
// The mount asks the masters for locks (fcntl, flock). A program's locks on a file end when the
// program exits or closes any of its descriptors of the file. The locks of an open file end with
// its last descriptor (RELEASE).
//
// A non-blocking lock request is refused at once if a program of this mount holds the lock. But the
// holder may have closed the file just before: the kernel does not wait for the answer to a
// RELEASE, and another reader goroutine may still be handling it. So the mount first checks that
// all earlier requests have been handled (conn_order.go).
//
// Only FLUSH reports that a program has closed one descriptor, and close(2) waits for the answer.
// To save that wait, a handle does without FLUSH (FOPEN_NOFLUSH) if it only reads, or if it created
// its file, only writes and leaves close nothing to commit. When a program asks for a lock on a
// file with such a handle, the mount records the program's descriptors of the file. It then checks
// in /proc that the program still has them: before each answer that its locks affect, and every
// second for the sake of waiters on any mount (lock_owner.go, package caller). Only requests about
// that file wait for a check. Two kinds of handle always have FLUSH: handles of programs that the
// mount may not inspect in /proc, and handles of files that were locked before. The reason for the
// latter is that /proc does not show a descriptor which comes and goes between two checks.
//
// # Lost locks
//
// While a lock is lost (see package ops), each request that opens, reads, changes, syncs or locks
// gets EIO if it is about the locked file, or if its program or an ancestor has that file open
// (lock_lost.go). The mount looks into /proc only then. If /proc hides the program, the request
// fails if its user has lost a lock in the request's project. Closes, unlocks, lookups and the
// write-back of pages never fail, so a stopped program can end.
//
// # Memory mappings
//
// Only the kernel knows the bytes that programs store through shared mappings, until it writes them
// back. It does so when a program syncs or unmaps them, when a program opens the file and the
// answer lacks FOPEN_KEEP_CACHE, or after half a minute. kernelcache_mapped.go makes the kernel
// write them back in time: by a sync through the mount point if there still is one, and otherwise
// by a notification that drops the pages. That notification waits for each page that a request
// keeps locked, so an ending mount fails its other requests if one stalls (conn_ending.go).
//
// A granted lock drops the kernel's pages of a file that another mount has changed. An unlock
// writes nothing back, because that would empty the cache of SQLite.
//
// A program gets SIGBUS behind the end of the file as the kernel knows it. So the kernel must have
// every size that stat shows, also while another program's write is under way
// (kernelcache_sizes.go).
//
// # Moved directories
//
// The kernel cannot always follow when another mount moves a directory, and fails with ESTALE. So
// the mount records where the kernel has each directory (kernelcache_places.go), and clears the old
// place before the kernel tries again (kernelcache_moved.go).
//
// # Unreachable masters
//
// Requests wait for the masters without a time limit. Requests about the mount point itself stop
// waiting once no master has answered for long, because they may come from programs that only list
// what is mounted. They get the top's last known state (cutoff.go), which the mount reads at its
// start and records for the next process. The mount does not poll that state: a read would recall
// the leases of other mounts. The kernel also checks permissions with these answers, so each
// request that such a check admits waits until the mount has confirmed the rights
// (cutoff_rights.go). SYNCFS gives up, too, because every sync(2) on the machine waits for it
// (ops.Volume.SyncFS).
//
// # Other users
//
// Other users of the mount reach this process only through the mount. For them, op_ioctl.go offers
// one request that no file operation covers: to sync the whole mount. op_query.go tells the CSI
// driver why the mount cannot use its servers, and when it has no pending changes.
//
// Each handle belongs to a party: the user who opened it, in the file's project (handles_party.go).
// Requests through the handle work on that party's shares; see package shares.
//
// A mount that lets other users in also allows idmapped mounts, where the kernel offers them. The
// kernel maps the owners itself, but no longer says who sends a request. So no code reads a
// request's uid, except as the owner of a new inode; request.senderUID finds the sender
// (conn_sender.go).
//
// Config.Owners translates ids as they enter and leave this package: in attributes, in access
// control lists, and for the owner of a new inode. All other packages see stored ids. In a person's
// mount the kernel checks the stored modes as usual, and finds that person as each inode's owner.
//
// # Readers
//
// Most requests are answered from memory. One goroutine, a reader, reads a request and answers it
// before it reads the next, always in the same buffers. That costs half as much as a goroutine per
// request, or as several goroutines that take turns. If the next request is likely to come at once,
// the reader polls for some microseconds before it sleeps (conn_poll.go). Further readers start in
// two cases:
//
//   - A request has to wait. An operation that is about to wait calls Done on its context (every
//     select does), and that call ends its goroutine's role as a reader. If the goroutine was the
//     last reader, a new one starts as soon as the kernel has another request (conn_standby.go).
//   - Requests keep coming faster than they are answered. Up to GOMAXPROCS goroutines read then,
//     and leave when no request is pending.
//
// So there is one goroutine for each waiting request. Operations may wait for the masters and for
// one another, and the next request is read all the same. If an operation waits without calling
// Done, a new reader starts within a second.
//
// Only memory stops the readers: the waiting requests have a budget (conn_budget.go). The kernel
// has one queue for all requests, so all calls wait while that budget is spent. The mount then asks
// the kernel for interrupts every second. Waits for locks do not count. Any other request that may
// depend on a later one cannot block the mount for ever either: if the servers are not the cause,
// the readers go on after ten seconds.
//
// # The next process
//
// With Config.Holder, requests are read into shared memory (conn_buffers.go), and each handle has a
// record there (resume_records.go). The next process opens the handles again and repeats the open
// requests (resume.go). So every handler must bear a second run: it either changes nothing twice,
// or its operation uses the request's handover.Note. The next process does not know what the kernel
// has cached, and has the kernel drop the pages of each file at its next use.
//
// # Signals
//
// The kernel reports the first signal that arrives while a request waits, even if the program goes
// on afterwards, and passes EINTR on. No program expects that error from a disk. So once a request
// has waited for the time patience, the mount looks up the program's pending signals each second
// (conn_interrupt.go, caller.InterruptionOf):
//
//	the program is                 a request without a change  one whose change may take effect
//	killed                         EINTR                       early answer
//	asked to end, with a handler   EINTR, but see purpose      waits
//	paused for a sleep, or hidden  EINTR                       waits; a release: early answer
//	anything else                  waits                       waits
//
// Package interrupt decides whether a request has a change. A wait for a lock is cancelled at once,
// after any signal; the kernel repeats it if the program's signal handler asks for that.
//
// The kernel cannot end a thread whose request the mount has read. So a killed program gets an
// early answer, while the handler goes on. The kernel then releases its own locks of the inodes:
//
//	danger                                     rule
//	the handler undoes later calls             it begins no further change, and repeats none
//	the next lock holder misses the change     unlocks wait; see ops.Volume.KeepLocksUntilDecided
//	an append lands after a truncation         truncations and appends wait for it
//	the kernel never releases a new handle     discardAnswer closes it
//	the kernel has another size or other       discardAnswer doubts the kernel's cache
//	pages than the handler has recorded
//	no signal is reported in an exit or read   the mount inspects the program; see mayMissKill
//	the mount ends                             the handler stops waiting; a program gets EIO
//
// A program that exits by itself waits in FLUSH, because its parent may rely on the files.
//
// All goroutines end with the mount, and Server.Wait waits for them. After Server.Refuse, the
// readers stay until the process ends, and touch only the connection.
package fusefs
