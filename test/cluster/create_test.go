package cluster

import (
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// openPause is how long a mount keeps its turn for the next request of the kernel's second try; see
// ops.OpenRetries.
const openPause = 50 * time.Millisecond

// TestCreateBesideRemove has another mount take the file away during both tries of an open with
// O_CREAT, each time after the lookup. The second removal must wait for the open.
//
// fanotify holds the program there. A stall point would stop the mount, whose read lease then
// delays the removal.
func TestCreateBesideRemove(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	Wait(t, "an open with O_CREAT to succeed", func() error { return createBesideRemove(t, c) })
}

// createBesideRemove returns ESTALE only if the machine was so busy that the turn may have expired.
func createBesideRemove(t *testing.T, c *Cluster) error {
	here, there := c.Mounts[0], c.Mounts[1]
	must(t, errors.Join(os.WriteFile(there+"/lock", nil, 0o644), os.WriteFile(there+"/next", nil, 0o644)))
	first, second := newOpenTrap(t, here+"/lock"), newOpenTrap(t, here+"/next")
	opened := make(chan error, 1)
	go func() {
		fd, err := unix.Open(here+"/lock", unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o644)
		if err == nil {
			err = unix.Close(fd)
		}
		opened <- err
	}()
	first.awaitOpen(t, opened)
	must(t, os.Rename(there+"/next", there+"/lock"))
	awaitInodes(t, c, 2) // the top and the new file; the open would succeed until the old one is freed

	// In a disputed directory, no removal waits for the kernel's cache to expire.
	for range 3 {
		must(t, errors.Join(os.Mkdir(there+"/dispute", 0o755), os.Remove(here+"/dispute")))
	}
	began := time.Now()
	go first.release() // returns long after the open has gone on
	second.awaitOpen(t, opened)

	removed := make(chan error, 1)
	go func() { removed <- unix.Unlink(there + "/lock") }()
	time.Sleep(openPause / 2)
	hasOvertaken := len(removed) > 0 && time.Since(began) < openPause
	second.release()
	err := <-opened
	must(t, <-removed)
	if hasOvertaken {
		t.Fatalf("another mount has removed the file during the second try of an open, which gives %v", err)
	}
	if err != unix.ESTALE {
		must(t, err)
	}
	return err
}

// An openTrap holds each open of one file after its lookup, before the mount gets the request.
type openTrap struct {
	group   int // of fanotify; a read of its events would open the file
	release func()
}

func newOpenTrap(t *testing.T, path string) *openTrap {
	group, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC, unix.O_RDONLY)
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("fanotify cannot hold an open:", err)
	}
	must(t, err)
	trap := &openTrap{group, sync.OnceFunc(func() { unix.Close(group) })}
	t.Cleanup(trap.release)
	must(t, unix.FanotifyMark(group, unix.FAN_MARK_ADD, unix.FAN_OPEN_PERM, unix.AT_FDCWD, path))
	return trap
}

// awaitOpen waits until the trap holds an open, whose result would go to opened.
func (o *openTrap) awaitOpen(t *testing.T, opened <-chan error) {
	t.Helper()
	for len(opened) == 0 {
		// The loop repeats a poll that a signal has ended.
		if events, _ := unix.Poll([]unix.PollFd{{Fd: int32(o.group), Events: unix.POLLIN}}, 100); events == 1 {
			return
		}
	}
	t.Fatalf("the open has passed the trap, and gives %v", <-opened)
}
