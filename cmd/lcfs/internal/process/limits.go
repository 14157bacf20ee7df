package process

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/units"
)

// leastFileSize is large enough for a chunk and for a segment of the masters' log.
const leastFileSize = 1 << 30

// LiftLimits raises the limits on file size and processor time that this process inherits (ulimit):
// root removes them, other users raise them to the hard limit. These limits suit a shell or a job,
// but a server or a mount runs for months, and they would end the process or fail its writes.
// Limits on memory and threads stay, as they protect the machine. Go itself raises the limit on
// open files.
func LiftLimits(w io.Writer) {
	raiseLimit(unix.RLIMIT_FSIZE)
	if limit := raiseLimit(unix.RLIMIT_CPU); limit != unix.RLIM_INFINITY {
		fmt.Fprintf(w, "lcfs: the system kills this process after %v of processor time (ulimit -t); start it where there "+
			"is no such limit\n", units.Duration(time.Duration(limit)*time.Second))
	}
}

// raiseLimit raises a limit as far as allowed, and returns the limit that remains.
func raiseLimit(resource int) uint64 {
	limit := unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	if unix.Setrlimit(resource, &limit) != nil && unix.Getrlimit(resource, &limit) == nil {
		limit.Cur = limit.Max
		_ = unix.Setrlimit(resource, &limit) // always allowed up to Max
	}
	return limit.Cur
}

// CheckFileSizeLimit refuses to run a process that stores chunks or the masters' log if the limit
// on file size is still too low after LiftLimits.
func CheckFileSizeLimit(what string) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_FSIZE, &limit); err != nil || limit.Cur >= leastFileSize {
		return nil //nolint:nilerr // then there is no limit
	}
	return cli.Fail(what, fmt.Errorf("this process may write no file over %d KiB (ulimit -f), and needs %d KiB",
		limit.Cur>>10, leastFileSize>>10),
		"start it where there is no such limit: it comes from 'ulimit', /etc/security/limits.conf, or LimitFSIZE of a service")
}

// DisableCoreDumps keeps the keys in this process's memory off the disk. With a limit of 1 byte the
// kernel writes no core file and, unlike with 0, does not start the program that core_pattern may
// name. If the hard limit is 0, that program gets a dump without memory. PR_SET_DUMPABLE is no
// alternative: it gives /proc/PID to root, and a user's mount reads its own files there.
func DisableCoreDumps() {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_CORE, &limit) != nil || limit.Max == 0 {
		_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0)
		return
	}
	limit.Cur = 1
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &limit) // always allowed up to Max
}
