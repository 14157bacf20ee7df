package cli

import (
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// openAs opens a new file in a thread that has another uid and ends afterwards.
func openAs(t *testing.T, uid int, path string) uintptr {
	t.Helper()
	var f *os.File
	opened := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := unix.Setfsuid(uid)
		if err == nil {
			f, err = os.Create(path)
		}
		opened <- err
	}()
	must(t, <-opened)
	t.Cleanup(func() { f.Close() })
	return f.Fd()
}

func setLock(fd uintptr, kind int16, off, length int64) error {
	return unix.FcntlFlock(fd, unix.F_SETLK, &unix.Flock_t{Type: kind, Start: off, Len: length})
}

// TestSharesOfLocks lets one user split a lock until he is refused. Another user of his project and
// a pod with his uid still get locks, also after a takeover.
func TestSharesOfLocks(t *testing.T) {
	h := held{home: newHome(t)}
	must(t, os.Chmod(h.dir, 0o755))
	point := h.mount(t, "mnt", "--replicas", "1")
	for _, project := range []string{point + "/a", point + "/b"} {
		h.run(t, "project", "create", project)
		must(t, os.Chmod(project, 0o777))
	}
	greedy := openAs(t, 5001, point+"/a/greedy")
	others := []uintptr{openAs(t, 5002, point+"/a/other"), openAs(t, 5001, point+"/b/pod")}
	must(t, setLock(greedy, unix.F_WRLCK, 0, 0))
	const share = 1 << 16
	for i := range int64(share - 1) {
		must(t, setLock(greedy, unix.F_UNLCK, 2*i+1, 1))
	}
	check := func(when string) {
		t.Helper()
		split, more := setLock(greedy, unix.F_UNLCK, 4*share, 1), setLock(greedy, unix.F_WRLCK, 1, 1)
		if split != unix.ENOLCK || more != unix.ENOLCK {
			t.Fatalf("%s, beyond the share: unlock: %v; lock: %v", when, split, more)
		}
		kept := unix.Flock_t{Type: unix.F_WRLCK, Start: 4 * share, Len: 1}
		if must(t, unix.FcntlFlock(greedy, unix.F_OFD_GETLK, &kept)); kept.Type != unix.F_WRLCK {
			t.Errorf("%s, the refused unlock has taken effect", when)
		}
		for _, fd := range others {
			for i := range int64(100) {
				must(t, setLock(fd, unix.F_WRLCK, 2*i, 1))
			}
			must(t, unix.Flock(int(fd), unix.LOCK_EX))
			must(t, unix.Fsync(int(fd)))
			must(t, setLock(fd, unix.F_UNLCK, 0, 0))
		}
	}
	check("at first")
	_, worker := h.pair(t)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	check("after a takeover")
	must(t, setLock(greedy, unix.F_UNLCK, 0, 0))
	must(t, setLock(greedy, unix.F_WRLCK, 0, 0))
	must(t, setLock(greedy, unix.F_UNLCK, 1, 1))
}
