package caller

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Interruption is what the kernel holds back for a thread until its system call returns.
type Interruption int

const (
	// Harmless stands for no signal, or for signals after which the program goes on.
	Harmless Interruption = iota
	// AskedToEnd stands for a handled SIGINT, SIGTERM or SIGQUIT. It also stands for a fatal signal
	// that a debugger may yet discard.
	AskedToEnd
	// Paused stands for the stop before the machine sleeps.
	Paused
	// Hidden stands for any signal, as /proc does not show the thread.
	Hidden
	// Killed stands for a signal that ends the program before it can see the call's result.
	Killed
)

// signalSet has bit n-1 for the signal n, as in /proc.
type signalSet uint64

func setOf(signals ...unix.Signal) (set signalSet) {
	for _, s := range signals {
		set |= 1 << (s - 1)
	}
	return set
}

var (
	endRequests = setOf(unix.SIGINT, unix.SIGTERM, unix.SIGQUIT)
	// without a handler, the kernel ignores these signals or stops the program; see signal(7)
	neverFatal = setOf(unix.SIGCHLD, unix.SIGCONT, unix.SIGURG, unix.SIGWINCH,
		unix.SIGSTOP, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU)
)

// InterruptionOf returns the gravest interruption of a thread that waits in a system call.
func InterruptionOf(thread uint32) Interruption {
	status := readStatus(strconv.Itoa(int(thread)))
	if status == nil {
		return Hidden
	}
	tracer := status["TracerPid"]
	signals := threadSignals{pending: status.set("SigPnd") | status.set("ShdPnd"), blocked: status.set("SigBlk"),
		ignored: status.set("SigIgn"), caught: status.set("SigCgt"), isTraced: tracer != "0"}
	found := signals.interruption()
	switch {
	case found == Killed || isExitingOnSignal(thread):
		return Killed
	case signals.isTraced && isPauser(tracer):
		return Paused
	}
	return found
}

// threadSignals has the signals of a thread, and of its process.
type threadSignals struct {
	pending, blocked, ignored, caught signalSet
	isTraced                          bool
}

// interruption returns what the pending signals will do. The kernel turns a fatal signal into
// SIGKILL only if the signal dumps no core and a thread has no other signal pending. So SIGKILL
// alone does not show that a program is being killed.
func (s threadSignals) interruption() Interruption {
	due := s.pending &^ s.blocked &^ s.ignored
	fatal := due &^ s.caught &^ neverFatal
	switch {
	case fatal&setOf(unix.SIGKILL) != 0, fatal != 0 && !s.isTraced:
		return Killed
	case fatal != 0, due&endRequests != 0:
		return AskedToEnd
	}
	return Harmless
}

// isExitingOnSignal reports whether a thread has taken a fatal signal, and now closes its program's
// files. The kernel shows the exit code only to a process that may inspect the thread.
func isExitingOnSignal(thread uint32) bool {
	const flagsField, exitCodeField, exitingFlag = 9, 52, 0x4 // see proc(5), and PF_EXITING
	flags, _ := strconv.ParseUint(statField(int(thread), flagsField), 10, 64)
	if flags&exitingFlag == 0 {
		return false
	}
	code, _ := strconv.ParseUint(statField(int(thread), exitCodeField), 10, 32)
	return unix.WaitStatus(code).Signaled()
}

// isPauser reports whether a tracer is the thread of 'lcfs before-sleep'; lcfs traces programs for
// no other purpose. That thread is root's, so /proc may hide it, unlike a user's own debugger.
func isPauser(tracer string) bool {
	status := readStatus(tracer)
	return status == nil || strings.HasPrefix(status["Name"], "lcfs")
}

// threadStatus has the lines of /proc/ID/status by their names.
type threadStatus map[string]string

// readStatus returns nil if /proc does not show the thread.
func readStatus(thread string) threadStatus {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%s/status", thread))
	if err != nil {
		return nil
	}
	status := threadStatus{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		status[name] = strings.TrimSpace(value)
	}
	return status
}

func (s threadStatus) set(name string) signalSet {
	set, _ := strconv.ParseUint(s[name], 16, 64) // the kernel always writes these lines
	return signalSet(set)
}
