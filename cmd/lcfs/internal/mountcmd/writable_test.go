package mountcmd

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestFindWritable searches a tree of root as another user.
func TestFindWritable(t *testing.T) {
	t.Chdir(t.TempDir()) // the user cannot pass the directories above
	if err := errors.Join(os.MkdirAll("team/public", 0o755), os.Chmod(".", 0o755), os.Chmod("team", 0o755)); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[os.FileMode]bool{0o755: false, 0o777: true} {
		if err := os.Chmod("team/public", mode); err != nil {
			t.Fatal(err)
		}
		var found, isComplete bool
		done := make(chan unix.Errno)
		go func() {
			runtime.LockOSThread() // the thread ends with the goroutine
			_, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 4711, 4711, 0)
			found, isComplete = findWritable(".")
			done <- errno
		}()
		if errno := <-done; errno != 0 {
			t.Skip("only root can become another user: ", errno)
		}
		if found != want || !isComplete {
			t.Errorf("with the mode %o, found: %v, complete: %v", mode, found, isComplete)
		}
	}
}
