// Package holder lets mounts outlive the process that serves them. Every `lcfs mount` is two
// processes. The holder (Run) keeps open files and starts the worker. The worker (Connect) does all
// the work, and gives the holder what its successor will need. When the worker dies, or asks to be
// replaced, the holder starts the next one and hands it all back.
//
// The holder loads no keys, maps no shared memory, and does not read the notes that it keeps. It
// runs its first binary until the last mount ends, beside workers of any later release. So it
// decides as little as possible, and its protocol only grows.
//
// # Protocol
//
// The two processes share a SOCK_SEQPACKET socket. A packet is one JSON object (message), with at
// most one descriptor. A reader ignores unknown fields, and the holder answers an unknown request
// with an error. Greeting.Protocol says which requests the holder knows.
//
// The holder first sends "keep" for each item that it has, and then "hello". From then on the
// worker sends requests, and the holder answers each with "done":
//
//	keep     store a descriptor or a note under a mount's number and a name
//	drop     forget one item, or all items of a mount
//	notify   write to a mount's kernel connection; only this request is answered out of order
//	status   pass a text on to the service manager
//	serving  the start has succeeded: from now on, a death leads to a takeover
//	stop     the worker was told to stop, so its successors must stop, too
//	replace  the worker will exit now: try this binary next
//	failed   the start has failed, for this reason
//	end      the worker will exit now, and needs no successor
//
// # Failures
//
//   - The first worker ends before "serving", or any worker ends after "end". The holder ends with
//     the same status.
//   - A worker ends in any other way. The holder waits until the process is wholly gone, and starts
//     the same binary again, through a descriptor: the file may have another content by now.
//   - The binary of a "replace" ends before "serving", or takes too long. The holder starts the
//     previous binary again, and tells it why.
//   - Starts keep failing. The holder waits longer each time, and finally ends (backoff.go). That
//     closes the kernel connections, so programs get errors and do not hang.
//   - Memory is short. The OOM killer takes the worker before the holder (oom.go). The holder waits
//     longer each time, and does not end.
//   - The holder is told to stop. It tells the worker. During a pause it starts a worker that only
//     flushes and unmounts.
//   - A holder in the foreground dies. The worker dies with it, as supervisors expect of the
//     process that they have started.
//   - A holder in the background dies. The worker has a copy of every item. It writes its
//     notifications itself, and after a second starts another holder (Adopt).
//
// Goroutines of the holder: Run's, which is bound to its thread, because the kernel kills a worker
// when the thread that started it ends; two for the present worker; one for each notification.
// Goroutines of the worker: one that reads answers, and then finds the next holder. Locks:
// Link.storing before all others.
package holder
