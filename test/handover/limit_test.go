package handover

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNoSharedMemory has a worker whose shared memory cannot grow. The mount works on, and refuses
// a replacement that would end it. After a crash, programs get errors and do not wait.
func TestNoSharedMemory(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newCluster(t, 1)
	m := r.mount(0)
	must(t, unix.Prlimit(m.worker(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 50 << 20, Max: 50 << 20}, nil))
	// With O_WRONLY, each write would wait for its commit once the chunkserver counts as dead.
	f, err := os.OpenFile(m.point+"/large", os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	r.Signal(t, "chunkserver-1", syscall.SIGSTOP) // so that all bytes are in memory at once
	_, err = f.Write(make([]byte, 90<<20))
	r.Signal(t, "chunkserver-1", syscall.SIGCONT)
	must(t, errors.Join(err, f.Close()))
	out, err := r.command(r.binary, "mount", "--replace", m.point).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "ulimit -f") {
		t.Errorf("the replacement: %v\n%s", err, out)
	}
	must(t, syncPaths(m.point+"/large"))
	m.kill()
	r.awaitEnd(m.holder)
	if _, err := os.ReadDir(m.point); !errors.Is(err, unix.ENOTCONN) {
		t.Errorf("after the crash: %v, want ENOTCONN", err)
	}
	must(t, unix.Unmount(m.point, unix.MNT_DETACH))
}
