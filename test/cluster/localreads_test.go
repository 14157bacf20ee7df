package cluster

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disktest"
)

// TestLocalReads reads a large file whose replica lies on the mount's machine.
func TestLocalReads(t *testing.T) {
	disk := disktest.Image(t, "ext4", 4<<30)
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1, Data: disk})
	path, content := filepath.Join(c.Mounts[0], "large"), make([]byte, 32<<20)
	rand.Read(content)
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
	c.MustRun(t, "sync", c.Mounts[0])
	replicas, _ := filepath.Glob(c.Dir + "/data/chunkserver-1/chunks/*/*.chunk")
	if len(replicas) == 0 {
		t.Fatal("the disk has no replica")
	}
	readCold := func(t *testing.T) {
		evictPages(t, append(replicas, path))
		if got, err := os.ReadFile(path); !bytes.Equal(got, content) {
			t.Fatalf("the file has other bytes: %v", err)
		}
	}
	restartWorker := func(t *testing.T) {
		worker := c.Worker(t, "mount-1")
		_ = syscall.Kill(worker, syscall.SIGKILL)
		start := startOf(worker)
		Wait(t, "the worker to end", func() error { return checkThreadsEnded(worker, start) })
		readCold(t)
	}

	t.Run("the ciphertext leaves the page cache", func(t *testing.T) {
		Wait(t, "a read that caches little", func() error { // on a busy machine, the server may step in
			restartWorker(t)
			if cached := countCachedBytes(t, replicas); cached > len(content)/4 {
				return fmt.Errorf("%d bytes stay cached", cached)
			}
			return nil
		})
	})

	t.Run("a hanging disk delays no takeover", func(t *testing.T) {
		worker := c.Worker(t, "mount-1")
		evictPages(t, append(replicas, path))
		release := stallReads(t, worker, disk)
		defer release()
		read := make(chan []byte, 1)
		go func() {
			got, _ := os.ReadFile(path)
			read <- got
		}()
		time.Sleep(500 * time.Millisecond) // the worker waits for the disk by then, unless it is starved
		_ = syscall.Kill(worker, syscall.SIGKILL)
		start := startOf(worker)
		Wait(t, "the worker to end", func() error { return checkThreadsEnded(worker, start) })
		if err := os.Mkdir(path+".dir", 0o755); err != nil {
			t.Error(err)
		}
		if release(); !bytes.Equal(<-read, content) {
			t.Error("the reader gets other bytes")
		}
	})
}

func forEachDescriptor(t *testing.T, paths []string, do func(fd int)) {
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		do(int(f.Fd()))
	}
}

func evictPages(t *testing.T, paths []string) {
	forEachDescriptor(t, paths, func(fd int) { _ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
}

func countCachedBytes(t *testing.T, paths []string) (sum int) {
	forEachDescriptor(t, paths, func(fd int) {
		var stat unix.Cachestat_t
		if err := unix.Cachestat(uint(fd), &unix.CachestatRange{}, &stat, 0); err != nil {
			t.Skip("needs cachestat of Linux 6.5: ", err)
		}
		sum += int(stat.Cache) * os.Getpagesize()
	})
	return sum
}

// stallReads lets the reads that a process starts on the disk of dir hang until release.
func stallReads(t *testing.T, pid int, dir string) (release func()) {
	top, setting, stalled, free := "/sys/fs/cgroup/blkio", "blkio.throttle.read_bps_device", "2", "0"
	if _, err := os.Stat(top); err != nil { // version 2
		top, setting, stalled, free = "/sys/fs/cgroup", "io.max", "rbps=2", "rbps=max"
	}
	var stat unix.Stat_t
	group, err := os.MkdirTemp(top, "lcfs-test-")
	if err = errors.Join(err, unix.Stat(dir, &stat)); err != nil {
		t.Skip("needs a control group: ", err)
	}
	t.Cleanup(func() { os.Remove(group) })
	limit := func(rate string) error {
		return os.WriteFile(group+"/"+setting, fmt.Appendf(nil, "%d:%d %s", unix.Major(stat.Dev), unix.Minor(stat.Dev), rate), 0)
	}
	if err = limit(stalled); err == nil {
		err = os.WriteFile(group+"/cgroup.procs", fmt.Append(nil, pid), 0)
	}
	if err != nil {
		t.Skip("needs a control group that limits reads: ", err)
	}
	return func() { _ = limit(free) }
}
