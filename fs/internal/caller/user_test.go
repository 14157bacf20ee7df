package caller

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestUserInProc lets a thread with a uid of its own stand for a program.
func TestUserInProc(t *testing.T) {
	runtime.LockOSThread() // for good, so the thread ends with the test
	_ = unix.Setfsuid(1234)
	want, _ := unix.SetfsuidRetUid(-1)
	if got := userInProc(uint32(unix.Gettid())); got != uint32(want) {
		t.Errorf("/proc shows the user %d, want %d", got, want)
	}
}

// TestActsForOthers tells the kernel's threads from programs.
func TestActsForOthers(t *testing.T) {
	name, _ := os.ReadFile("/proc/2/comm")
	if ActsForOthers(uint32(os.Getpid())) || string(name) == "kthreadd\n" && !ActsForOthers(2) {
		t.Error("ActsForOthers mistakes a thread")
	}
}
