package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// leastFileSize is large enough for a chunk and for a segment of the masters' log.
const leastFileSize = 1 << 30

// liftLimits raises the limits on file size and processor time that this process inherits (ulimit):
// root removes them, other users raise them to the hard limit. These limits suit a shell or a job,
// but a server or a mount runs for months, and they would end the process or fail its writes.
// Limits on memory and threads stay, as they protect the machine. Go itself raises the limit on
// open files.
func liftLimits(w io.Writer) {
	raiseLimit(unix.RLIMIT_FSIZE)
	if limit := raiseLimit(unix.RLIMIT_CPU); limit != unix.RLIM_INFINITY {
		fmt.Fprintf(w, "lcfs: the system kills this process after %v of processor time (ulimit -t); start it where there "+
			"is no such limit\n", time.Duration(limit)*time.Second)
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

// warnOfRequestTimeout names the setting with which Linux 6.14 and later limits the time of each
// FUSE request. The maximum has precedence over the default.
func warnOfRequestTimeout(say func(string, ...any)) {
	for _, name := range []string{"max_request_timeout", "default_request_timeout"} {
		value, _ := os.ReadFile("/proc/sys/fs/fuse/" + name) // an older kernel has no limit
		if seconds := strings.TrimSpace(string(value)); seconds != "" && seconds != "0" {
			say("lcfs: fs.fuse.%[1]s is %[2]s, so the kernel ends this mount if one program waits too long for a lock "+
				"or for the servers; run 'sysctl fs.fuse.%[1]s=0', and mount again", name, seconds)
			return
		}
	}
}

// storesFiles refuses to run a process that stores chunks or the masters' log if the limit on file
// size is still too low after liftLimits.
func storesFiles(what string) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_FSIZE, &limit); err != nil || limit.Cur >= leastFileSize {
		return nil //nolint:nilerr // then there is no limit
	}
	return fail(what, fmt.Errorf("this process may write no file over %d KiB (ulimit -f), and needs %d KiB",
		limit.Cur>>10, leastFileSize>>10),
		"start it where there is no such limit: it comes from 'ulimit', /etc/security/limits.conf, or LimitFSIZE of a service")
}
