package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestLocks holds that locks of fcntl and flock hold between two mounts until their holder, its
// mount or its machine is gone, and over a restart of the master.
func TestLocks(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	t.Run("fcntl", func(t *testing.T) { byteRanges(t, c) })
	t.Run("flock", func(t *testing.T) { wholeFiles(t, c) })
	t.Run("deadlock", func(t *testing.T) { checkDeadlockDetection(t, c) })
	t.Run("sqlite", func(t *testing.T) { shareDatabase(t, c) })
	t.Run("mapping", func(t *testing.T) {
		d := makeSharedDir(t, c, "mapping")
		countInTurns(t, d, startCounters(t, d), "6")
	})
	t.Run("restart of the master", func(t *testing.T) {
		a, b := openInBothMounts(t, c, "kept")
		must(t, flockFile(a, unix.LOCK_EX|unix.LOCK_NB))
		c.Kill(t, "master-1")
		c.Up(t)
		expectEAGAIN(t, "flock that survived the master", flockFile(b, unix.LOCK_EX|unix.LOCK_NB))
		must(t, flockFile(a, unix.LOCK_UN))
		must(t, flockFile(b, unix.LOCK_EX|unix.LOCK_NB))
	})
	t.Run("kill -9 of who wants a lock while the master is away", func(t *testing.T) {
		a, b := openInBothMounts(t, c, "wanted")
		c.Kill(t, "master-1")
		wants := exec.Command("flock", "-n", "3")
		wants.ExtraFiles = []*os.File{a}
		must(t, wants.Start())
		time.Sleep(time.Second) // until it waits; if it does not yet, nothing is held either
		must(t, wants.Process.Kill())
		_ = wants.Wait()
		must(t, a.Close())
		c.Up(t)
		must(t, flockFile(b, unix.LOCK_EX|unix.LOCK_NB))
	})
	t.Run("kill -9 of the holder's mount", func(t *testing.T) {
		a, b := openInBothMounts(t, c, "orphaned")
		must(t, flockFile(a, unix.LOCK_EX))
		c.Kill(t, "mount-1")
		must(t, flockFile(b, unix.LOCK_EX)) // waits until the session has ended
		_ = a.Close()                       // its filesystem is gone
	})
}

func expectEAGAIN(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, unix.EAGAIN) {
		t.Errorf("%s: %v, want EAGAIN", what, err)
	}
}

// openInBothMounts creates a file, and opens it in both mounts.
func openInBothMounts(t *testing.T, c *Cluster, name string) (a, b *os.File) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(c.Mounts[0], name), nil, 0o644))
	var files [2]*os.File
	for i := range files {
		f, err := os.OpenFile(filepath.Join(c.Mounts[i], name), os.O_RDWR, 0)
		must(t, err)
		t.Cleanup(func() { _ = f.Close() })
		files[i] = f
	}
	return files[0], files[1]
}

func flockFile(f *os.File, how int) error {
	for {
		if err := unix.Flock(int(f.Fd()), how); err != unix.EINTR {
			return err
		}
	}
}

func lockRange(f *os.File, cmd int, kind int16, off, length int64) error {
	l := unix.Flock_t{Type: kind, Start: off, Len: length}
	for {
		if err := unix.FcntlFlock(f.Fd(), cmd, &l); err != unix.EINTR {
			return err
		}
	}
}

func byteRanges(t *testing.T, c *Cluster) {
	a, b := openInBothMounts(t, c, "ranges")
	free := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(a.Fd(), unix.F_GETLK, &free); err != nil || free.Type != unix.F_UNLCK {
		t.Errorf("F_GETLK where nobody has a lock: %+v, %v", free, err)
	}
	must(t, lockRange(a, unix.F_SETLK, unix.F_WRLCK, 10, 10))
	expectEAGAIN(t, "a lock over another mount's", lockRange(b, unix.F_SETLK, unix.F_RDLCK, 0, 0))
	must(t, lockRange(b, unix.F_SETLK, unix.F_WRLCK, 20, 10))
	l := unix.Flock_t{Type: unix.F_RDLCK}
	must(t, unix.FcntlFlock(b.Fd(), unix.F_GETLK, &l))
	if l.Type != unix.F_WRLCK || l.Start != 10 || l.Len != 10 {
		t.Errorf("F_GETLK tells of %+v", l)
	}
	done := make(chan error)
	go func() { done <- lockRange(b, unix.F_SETLKW, unix.F_WRLCK, 0, 20) }()
	other, err := os.Open(a.Name()) // closing any descriptor of a file gives a program's locks back
	must(t, err)
	_, err = a.WriteAt([]byte("under the lock"), 0)
	must(t, err)
	must(t, other.Close())
	must(t, <-done)
	got := make([]byte, 14)
	if _, err := b.ReadAt(got, 0); err != nil || string(got) != "under the lock" {
		t.Errorf("the next one who has the lock reads %q, %v", got, err)
	}
}

func wholeFiles(t *testing.T, c *Cluster) {
	a, b := openInBothMounts(t, c, "whole")
	must(t, flockFile(a, unix.LOCK_SH))
	must(t, flockFile(b, unix.LOCK_SH|unix.LOCK_NB))
	expectEAGAIN(t, "an exclusive flock beside a shared one", flockFile(a, unix.LOCK_EX|unix.LOCK_NB))
	must(t, flockFile(a, unix.LOCK_UN))
	must(t, flockFile(b, unix.LOCK_EX|unix.LOCK_NB))
	waiter := exec.Command("flock", a.Name(), "true")
	must(t, waiter.Start())
	if err := exec.Command("timeout", "-s", "INT", "0.3", "flock", a.Name(), "true").Run(); err == nil {
		t.Error("a second program got a lock that is held")
	}
	must(t, b.Close())
	must(t, waiter.Wait())
}

func checkDeadlockDetection(t *testing.T, c *Cluster) {
	a, b := openInBothMounts(t, c, "embrace")
	must(t, lockRange(a, unix.F_SETLK, unix.F_WRLCK, 0, 1))
	must(t, lockRange(b, unix.F_SETLK, unix.F_WRLCK, 1, 1))
	results := make(chan error, 2)
	wait := func(f *os.File, off int64) {
		err := lockRange(f, unix.F_SETLKW, unix.F_WRLCK, off, 1)
		if err != nil {
			err = errors.Join(err, lockRange(f, unix.F_SETLK, unix.F_UNLCK, 0, 0))
		}
		results <- err
	}
	go wait(a, 1)
	go wait(b, 0)
	one, two := <-results, <-results
	if errors.Is(one, syscall.EDEADLK) == errors.Is(two, syscall.EDEADLK) {
		t.Errorf("two who wait for one another get %v and %v", one, two)
	}
}

// shareDatabase has programs on both mounts count up in one database.
func shareDatabase(t *testing.T, c *Cluster) {
	const each = 20
	sql := func(mount int, commands string) (string, error) {
		out, err := exec.Command("sqlite3", "-cmd", ".timeout 60000", filepath.Join(c.Mounts[mount], "count.db"),
			commands).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	if out, err := sql(0, "CREATE TABLE t(n); INSERT INTO t VALUES (0);"); err != nil {
		t.Fatal(out, err)
	}
	var running sync.WaitGroup
	for mount := range 2 {
		running.Go(func() {
			for range each {
				if out, err := sql(mount, "UPDATE t SET n = n + 1;"); err != nil {
					t.Errorf("mount %d: %v %s", mount+1, err, out)
				}
			}
		})
	}
	running.Wait()
	if out, err := sql(1, "SELECT n FROM t; PRAGMA integrity_check;"); out != fmt.Sprintf("%d\nok", 2*each) ||
		err != nil {
		t.Errorf("counted to %q, %v; want %d", out, err, 2*each)
	}
}

func repeatIfInterrupted(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}
