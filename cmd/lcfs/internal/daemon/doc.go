// Package daemon is the worker behind mounts. The process mounts the volume at one or more places,
// adds mounts on request, and ends with its last mount. Other commands reach it through a Client.
//
// The package owns the mounts of this process, the control socket, and the embedded cluster if
// there is one. It parses no flags, prints no messages and decides nothing about files. Failures go
// to Config.Explain, whose text also goes to the process that made the request.
//
// Invariants:
//
//   - At most one process of a user serves a data directory; the embedded cluster's lock ensures
//     this. A command that wants another mount of that directory asks the process (Owner, then Call
//     with "mount").
//   - A process that is ending accepts no mount. A command that is refused, or gets no answer, asks
//     again until the data directory is free. life.go has the rules, and TestLife tries all orders
//     of events.
//   - A service whose mount is made by this process holds the mount with a request (hold.go). The
//     mount and that service end together.
//   - Only this user gets an answer at the control socket (socket.go).
//   - Requests and answers only gain fields, because processes of different releases talk to each
//     other.
//
// # Takeovers
//
// The process is the child of a holder (package holder), which keeps the files of each mount, a
// description of it, the lock on the data directory and the control sockets. After a death, the
// next worker goes on from these (resume.go). A replacement is a death that the worker has prepared
// (replace.go). No other command can take the data directory during the pause. Commands wait at the
// dead worker's socket, and repeat their request to the successor (Client.Call).
//
// If the holder dies too, or gives up, the mounts return errors until a command mounts there again
// or unmounts (RemoveDead). The next command that finds a dead socket removes it. Data that
// programs wrote in the last seconds and did not sync is then lost.
//
// # Goroutines
//
// One for each mount, which flushes pending changes once the kernel has released the
// mount (follow); those of the control socket, until Stop; one that renews this machine's
// certificate, and one that notes the masters' addresses, until the context of Start ends. Locks:
// attaching before mu; neither is held during the final flush of a mount.
package daemon
