// Package fusefs speaks the kernel's FUSE protocol for a volume: it turns requests into operations
// of package ops and errors into errno (errno.go), which is all that programs hear of them. It is
// the only importer of go-fuse in the product, of which it uses the protocol's structures, and
// knows nothing of masters or chunks.
//
// Node ids are inode numbers, so nothing has to be remembered between a look-up and its forget.
// Only those in snapshots are made by package past, which hears what the kernel has forgotten;
// requests about them have a table of their own (past.go).
// Permissions are the kernel's (default_permissions), the writeback cache is off (docs/adr/0006),
// and what the kernel may keep ends with the mount's trust: the timeouts of names and attributes
// are 0 where other mounts may work too, else at most a second. Listings it keeps for longer, but
// asks for the directory's attributes before it relies on them.
//
// # Parts
//
// Server is one mount, from its beginning to its end. Its conn reads the kernel's requests and
// sends the answers (serve.go). Its filesystem makes them; the table of operations is in
// filesystem.go. It consists of files, dirs and fileLocks for what is open, which share the
// handles, and does the rest itself.
//
// # Locks
//
// Locks (fcntl, flock) are asked of the masters. Those of a program on a file go when
// it ends or closes any of its descriptors of the file, those of an open file with its
// last descriptor (RELEASE).
//
// A request that does not wait is refused at once if a program of this mount holds the lock. The
// holder may have closed the file just before: the kernel waits for no answer to a RELEASE, and
// another reader may still have it. So the mount first looks whether all earlier requests have
// been handled (order.go).
//
// Only FLUSH tells of the former, and the program that closes waits for it. So a handle that has
// made its file and only writes may do without (FOPEN_NOFLUSH), if close has nothing to commit
// either. When a program asks for a lock on a file that has such a handle, we note which
// descriptors of the file it has, and look in /proc whether it still has them: before each answer
// about locks on the file, and every second for those who wait, here or elsewhere (owner.go). The
// handles of programs that /proc does not let us look at all have FLUSH, and so have those of files
// that have been locked before: /proc does not show a descriptor that comes and goes between two
// looks.
//
// # Mappings
//
// What programs store through shared mappings, only the kernel knows until it writes it back. It
// does when they sync or unmap it, when somebody opens the file and is not told that the pages are
// good, or after half a minute. mapped.go has it do so in time.
//
// # Masters that are away
//
// Requests wait for the masters as long as it takes. Requests about the mount point itself do not,
// once no master has answered for long (cutoff.go): they come from programs that want to know what
// is mounted.
//
// # Other users
//
// Whoever may use the mount reaches this process through it alone. One thing can be asked for there
// that no file operation says: ioctl.go.
//
// # Readers
//
// Most requests need nothing but memory. One goroutine reads them and answers each before it reads
// the next, in buffers that it keeps; that costs half of what a goroutine per request, or several
// that take turns, would. Before it sleeps it looks for the next one for some microseconds, if they
// come fast. Others help when:
//
//   - a request has to wait. An operation that is about to wait asks its context for Done
//     (every select does), and with that its goroutine stops being a reader. If it was
//     the last, a new one starts as soon as the kernel has another request (standby.go).
//   - requests keep coming faster than they are answered. Up to GOMAXPROCS goroutines read then,
//     and leave when nothing is pending.
//
// So there are as many goroutines as requests that wait, which the kernel bounds: one for each
// thread of a program, and 64 in the background. Operations may wait for masters and for one
// another, but the next request is always read. Should one wait without having asked for Done, a
// new reader starts within a second.
//
// # Interrupts
//
// The kernel forwards every signal that arrives while a request waits, also those after which the
// program goes on (Go programs send themselves many). A request that has taken effect must not
// report EINTR. So an interrupt counts only for a request that is still waiting after patience,
// which means that a server is out of reach, and whose program has got another signal than the one
// with which Go's scheduler interrupts threads. One that waits for a lock ends at once, and the
// kernel asks again where the program's handler wants that.
//
// All goroutines end with the mount; Server.Wait waits for them. Where programs are refused
// (Server.Refuse), readers stay until the process ends, and touch nothing but the connection.
package fusefs
