package handover

import (
	"os"
	"time"
)

// Holder keeps the open files of one mount in another process, which outlives this one. The kernel
// keeps a FUSE connection, a lock or a piece of memory as long as any process has its file open. A
// Holder is safe for concurrent use.
type Holder interface {
	// Keep gives the holder a duplicate of a descriptor, in place of any other with that name. The
	// holder has it when Keep returns.
	Keep(name string, fd int) error
	// Take returns a file that an earlier process has kept under a name, or nil. The holder keeps
	// its duplicate, and the caller closes the file. Take returns each file once.
	Take(name string) *os.File
	// Drop makes the holder close its duplicate.
	Drop(name string)
	// Notify writes a message to the file named Kernel, and returns when that write has returned.
	// The same writev(2) then offers missing more bytes at address 0. The write may wait for the
	// answer to a request, and no signal ends that wait. So the holder does it: this process could
	// not die meanwhile, and would keep its locks from its successor.
	Notify(message []byte, missing int)
}

// The names of the files that a Holder keeps for a mount.
const (
	Kernel  = "kernel"  // /dev/fuse
	Shared  = "shared"  // the Memory
	Session = "session" // the lock file, which shows that the session's process lives
)

// Reason says why a process takes a mount over.
type Reason struct {
	At    time.Time // when the previous process ended
	Count int       // of takeovers since the mount began, this one included
	// Crash says that nobody asked for the takeover.
	Crash bool
	// Crashes counts the takeovers with Crash in the hour up to At, this one included.
	Crashes int
	// Fault says that the previous process failed by itself, as with a panic. An open request may
	// be the cause.
	Fault bool
	// Text is for people, such as "killed by SIGKILL" or "replaced: 0.4.0 by 0.5.0".
	Text string
}
