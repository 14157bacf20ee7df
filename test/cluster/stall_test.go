package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestStalledMaster: the only master stands still for longer than any member may be silent. That
// is not their fault, so a mount keeps its lock and its unsynced bytes, and no server is dead.
func TestStalledMaster(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 2, Replicas: 2, Mounts: 2})
	holder, err := os.Create(filepath.Join(c.Mounts[0], "file"))
	must(t, err)
	must(t, unix.Flock(int(holder.Fd()), unix.LOCK_EX))
	waiter, err := os.Open(filepath.Join(c.Mounts[1], "file"))
	must(t, err)
	locked := make(chan error, 1)
	go func() { locked <- unix.Flock(int(waiter.Fd()), unix.LOCK_EX) }()
	time.Sleep(time.Second) // the request reaches the master
	_, err = holder.WriteString("kept")
	must(t, err)

	c.Signal(t, "master-1", syscall.SIGSTOP)
	time.Sleep(16 * time.Second)
	listed := make(chan error, 1)
	go func() { listed <- RunAsUser(func() error { _, err := os.ReadDir(c.Mounts[1]); return err }) }()
	c.Signal(t, "chunkserver-1", syscall.SIGSTOP) // so it finds the master a moment later
	c.Signal(t, "master-1", syscall.SIGCONT)
	time.Sleep(time.Second)
	c.Signal(t, "chunkserver-1", syscall.SIGCONT)

	must(t, errors.Join(holder.Sync(), <-listed))
	if len(locked) > 0 {
		t.Error("the lock went to the other mount")
	}
	must(t, holder.Close())
	must(t, errors.Join(<-locked, waiter.Close()))
	if got, err := os.ReadFile(waiter.Name()); string(got) != "kept" {
		t.Errorf("read %q, %v", got, err)
	}
	log, err := os.ReadFile(filepath.Join(c.Dir, "log", "master-1.log"))
	must(t, err)
	if strings.Contains(string(log), "chunkserver is dead") {
		t.Error("the master blames a chunkserver")
	}
}
