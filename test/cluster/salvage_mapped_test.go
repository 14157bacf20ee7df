package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestStoresOutliveLock ends the session of a mount whose kernel has dirty pages. The page of a
// file that the next holder of the lock has changed must go to lost+found.
func TestStoresOutliveLock(t *testing.T) {
	t.Run("one worker", func(t *testing.T) { testStoresOutliveLock(t, false) })
	t.Run("takeover", func(t *testing.T) { testStoresOutliveLock(t, true) })
}

func testStoresOutliveLock(t *testing.T, killsWorker bool) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Apart: true, Faults: true})
	lock := func(mount int) *os.File {
		f, err := os.OpenFile(filepath.Join(c.Mounts[mount], "lock"), os.O_RDONLY|os.O_CREATE, 0o600)
		must(t, err)
		t.Cleanup(func() { _ = f.Close() })
		for err = unix.EINTR; err == unix.EINTR; {
			err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
		}
		must(t, err)
		return f
	}
	write := func(mount int, text string) *os.File {
		f, err := os.OpenFile(filepath.Join(c.Mounts[mount], "data"), os.O_RDWR|os.O_CREATE, 0o600)
		must(t, err)
		t.Cleanup(func() { _ = f.Close() })
		_, err = f.WriteString(text)
		must(t, errors.Join(err, f.Sync()))
		return f
	}
	lost := lock(0)
	mine := write(0, "before")
	page, err := unix.Mmap(int(mine.Fd()), 0, 6, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(page)) }()
	if string(page) != "before" { // now the store needs no read
		t.Fatalf("the page has %q", page)
	}

	join := c.Cut(t, "mount-1")
	copy(page, "stored")
	next := lock(1) // waits until the session has ended
	must(t, errors.Join(write(1, "theirs").Close(), next.Close()))
	if killsWorker {
		c.Arm(t, "stores.collect")
	}
	if join(); killsWorker {
		c.Victim(t, "stores.collect")
	}
	if err := flockFile(lost, unix.LOCK_EX); !errors.Is(err, unix.EIO) { // waits for the next session
		t.Errorf("the lost lock: %v, want EIO", err)
	}
	must(t, lost.Close())
	lock(0)

	if err := unix.Msync(page, unix.MS_SYNC); !errors.Is(err, unix.EIO) {
		t.Errorf("msync: %v, want EIO", err)
	}
	if b, err := os.ReadFile(filepath.Join(c.Mounts[1], "data")); string(b) != "theirs" {
		t.Fatalf("the other mount's version has become %q, %v", b, err)
	}
	Wait(t, "the page in lost+found", func() error {
		saved, err := filepath.Glob(filepath.Join(c.Mounts[1], "lost+found", "*", "data"))
		if len(saved) != 1 || strings.Contains(saved[0], ".unfinished") {
			return fmt.Errorf("%q, %v", saved, err)
		}
		if b, err := os.ReadFile(saved[0]); string(b) != "stored" {
			return fmt.Errorf("%s has %q, %v", saved[0], b, err)
		}
		return nil
	})
	Wait(t, "a store under the new lock", func() error {
		copy(page, "later!")
		return unix.Msync(page, unix.MS_SYNC)
	})
	if b, err := os.ReadFile(filepath.Join(c.Mounts[1], "data")); string(b) != "later!" {
		t.Errorf("the file has %q, %v", b, err)
	}
}
