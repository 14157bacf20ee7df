package fusefs

import (
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lcfs/pkg/tally"
)

const (
	pollTime = 20 * time.Microsecond // how long a reader polls for the next request before it sleeps
	steady   = 16                    // fast requests in a row before a reader polls
	// A sync follows its write at once if it is read within this time, which includes the wake-ups
	// of the program and of the reader.
	syncGap = 100 * time.Microsecond
)

// cadence predicts whether a reader's next request comes at once. A wake-up by another processor
// then costs both sides more than polling. It knows two patterns: fast requests in a row, and
// writes that are each followed by a sync.
type cadence struct {
	answered time.Time  // when the previous request was answered
	kind     tally.Kind // of that request
	quick    int        // how many requests in a row came fast
	synced   int        // how many writes in a row were synced at once
}

// noteAnswer returns how long to poll after the answer to a request.
func (c *cadence) noteAnswer(kind tally.Kind, read, answered time.Time) time.Duration {
	c.quick = extendStreak(c.quick, answered.Sub(c.answered) < 2*pollTime)
	if c.kind == tally.Write {
		c.synced = extendStreak(c.synced, kind == tally.Sync && read.Sub(c.answered) < syncGap)
	}
	c.answered, c.kind = answered, kind
	switch {
	case c.quick == steady:
		return pollTime
	case kind == tally.Write && c.synced >= steady/4:
		return 2 * pollTime // the program has slept for long, and wakes slowly
	}
	return 0
}

func extendStreak(n int, goesOn bool) int {
	if !goesOn {
		return 0
	}
	return min(n+1, steady)
}

// pollBriefly polls for the next request if it is likely to come at once. After one poll in vain,
// the pattern has to show again.
func (c *conn) pollBriefly(r *request, answered time.Time) {
	limit := r.cadence.noteAnswer(r.kind, r.readAt, answered)
	if limit == 0 || runtime.NumCPU() == 1 {
		return
	}
	for !c.hasPendingRequest() {
		if time.Since(answered) > limit {
			r.cadence = cadence{answered: answered}
			return
		}
	}
}

func (c *conn) hasPendingRequest() bool {
	p := unix.PollFd{Fd: int32(c.fd), Events: unix.POLLIN}
	n, _, _ := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&p)), 1,
		uintptr(unsafe.Pointer(&unix.Timespec{})), 0, 0, 0)
	return int(n) > 0
}
