// Package platform has the system calls of a client that differ between Linux, macOS and Windows.
//
//	linux.go     the calls that only Linux has
//	portable.go  their stand-ins, for macOS and Windows
//	unix.go      locks, owners and terminals of Linux and macOS
//	windows.go   the same for Windows
//	files_*.go   the attributes of files in which Linux and macOS differ
//
// The build tag "portable" gives Linux the stand-ins, and the commands of the other systems. So the
// tests on Linux run the code of macOS, and only the files for Windows need wine.
//
// Features that only Linux has are not here. The kernel mount, the disk cache and the servers keep
// their system calls in files that the other systems leave out.
package platform

import (
	"errors"
	"time"
)

// ErrLocked is the error of Lock with NoWait if another open file has the lock.
var ErrLocked = errors.New("another process has the lock")

// LockMode says how Lock locks. The zero value waits for an exclusive lock.
type LockMode int

// The bits of a LockMode.
const (
	Shared LockMode = 1 << iota
	NoWait
)

// A Descriptor is an open file, such as an *os.File.
type Descriptor interface{ Fd() uintptr }

// TCPState is the kernel's view of a connection. Zeros mean that it is not known.
type TCPState struct {
	LeastTrip, RecentTrip time.Duration
	OutOfOrder            uint32 // packets
}
