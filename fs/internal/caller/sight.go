package caller

import (
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Sight says which programs this process can inspect in /proc: all, or those of its own user.
type Sight struct {
	all, own bool
	uid      uint32
}

// NewSight finds out which programs this process can inspect.
func NewSight() Sight {
	look := func(path string) string { b, _ := os.ReadFile(path); return string(b) }
	scope := strings.TrimSpace(look("/proc/sys/kernel/yama/ptrace_scope"))
	return Sight{all: mayTraceOthers() && look("/proc/1/syscall") != "", own: look("/proc/self/syscall") != "" &&
		(scope == "" || scope == "0"), uid: uint32(os.Geteuid())}
}

// mayTraceOthers reports whether this process may inspect the processes of other users. Root in a
// container usually may not.
func mayTraceOthers() bool {
	var caps [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	return err == nil && caps[0].Effective&(1<<unix.CAP_SYS_PTRACE) != 0
}

// CanInspect reports whether this process can inspect the program of a thread. A thread outside
// this process's pid namespace has no number, and cannot be inspected. uid may be NoID.
func (s Sight) CanInspect(uid, thread uint32) bool {
	return thread != 0 && (s.all || s.own && (uid == s.uid || uid == NoID && mayInspect(thread)))
}

// mayInspect reports whether the kernel shows a thread's details to this process.
// get_robust_list(2) is the cheapest call that makes the same check as /proc.
func mayInspect(thread uint32) bool {
	var head, size uintptr
	_, _, errno := unix.Syscall(unix.SYS_GET_ROBUST_LIST, uintptr(thread), uintptr(unsafe.Pointer(&head)),
		uintptr(unsafe.Pointer(&size)))
	return errno == 0
}
