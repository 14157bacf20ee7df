package caller

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ThreadState is the state of a thread according to proc(5).
type ThreadState struct {
	Gone     bool
	Runnable bool          // the thread is on a processor, or waits for one
	CPUTime  time.Duration // as of a moment ago; 0 if the kernel does not say
}

// StateOf reads the state of a thread.
func StateOf(thread uint32) (t ThreadState) {
	stat, err := readStat(int(thread))
	t.Gone = err != nil
	// the state follows the program's name, which may have any bytes
	t.Runnable = bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" R"))
	times, _ := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", thread))
	ran, _, _ := bytes.Cut(times, []byte(" "))
	ns, _ := strconv.ParseInt(string(ran), 10, 64)
	t.CPUTime = time.Duration(ns)
	return t
}

// IsGone reports whether a thread has ended. It uses the cheapest call about a thread, and not
// /proc.
func IsGone(thread uint32) bool {
	_, err := unix.Getpgid(int(thread))
	return err == unix.ESRCH
}

// IsThreadOf reports whether a thread may belong to a process.
func IsThreadOf(thread, pid uint32) bool { return unix.Tgkill(int(pid), int(thread), 0) != unix.ESRCH }

// IsChild reports whether a thread is the first one of a process that this process has started.
func IsChild(thread uint32) bool {
	return unix.Waitid(unix.P_PID, int(thread), &unix.Siginfo{}, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil
}

// readStat reads a thread's stat file. For /proc/ID/stat, the kernel would add up the times of all
// threads of the program, which may have thousands.
func readStat(thread int) ([]byte, error) {
	return os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", thread, thread))
}

// statField returns a later field than the second of a thread's stat file, or ""; see proc(5).
// Field 2 is the name in parentheses, which may itself contain parentheses.
func statField(pid, number int) string {
	stat, _ := readStat(pid)
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= number-3 {
		return ""
	}
	return fields[number-3]
}
