package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/test/harness"
)

// TestFirstCopiesAtOnce lets the first copies of a mount wait for their answers together. They and
// a later copy must share the bytes of their source. Only some kernels, such as Linux 6.18.15, have
// the race that opCopyFileRange64 in package fusefs describes.
func TestFirstCopiesAtOnce(t *testing.T) {
	const atOnce, size = 4, 50_000
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	source := createSynced(t, filepath.Join(c.Mounts[0], "source"), size)
	var targets []*os.File
	for i := range atOnce + 1 {
		targets = append(targets, createSynced(t, filepath.Join(c.Mounts[0], fmt.Sprint("copy", i)), 1))
	}
	copied := make(chan error, len(targets))
	copyTo := func(target *os.File) {
		n, err := unix.CopyFileRange(int(source.Fd()), new(int64), int(target.Fd()), new(int64), size, 0)
		if err == nil && n != size {
			err = fmt.Errorf("%s has got %d of %d bytes", target.Name(), n, size)
		}
		copied <- err
	}

	c.Signal(t, "mount-1", syscall.SIGSTOP)
	for _, target := range targets[:atOnce] {
		go copyTo(target)
	}
	func() {
		defer c.Signal(t, "mount-1", syscall.SIGCONT)
		harness.Await(t, "the copies to wait", func() bool { return countWaitingCopies() == atOnce })
	}()
	for range atOnce {
		must(t, <-copied)
	}
	copyTo(targets[atOnce])
	must(t, <-copied)

	want := listExtents(t, c, source)
	for _, target := range targets {
		if got := listExtents(t, c, target); !slices.Equal(got, want) {
			t.Errorf("%s has the extents %+v, and its source %+v", target.Name(), got, want)
		}
	}
}

// createSynced creates a file of that size, which stays open until the test ends.
func createSynced(t *testing.T, path string, size int) *os.File {
	f, err := os.Create(path)
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	_, err = f.Write(pattern[:size])
	must(t, err)
	must(t, f.Sync())
	return f
}

// countWaitingCopies counts the threads of this process that sleep in copy_file_range(2).
func countWaitingCopies() (n int) {
	threads, _ := filepath.Glob("/proc/self/task/*/syscall")
	for _, thread := range threads {
		call, _ := os.ReadFile(thread)
		if strings.HasPrefix(string(call), fmt.Sprint(unix.SYS_COPY_FILE_RANGE, " ")) {
			n++
		}
	}
	return n
}

func listExtents(t *testing.T, c *Cluster, f *os.File) []fs.ExtentInfo {
	must(t, f.Sync())
	var info fs.Info
	must(t, json.Unmarshal([]byte(c.MustRun(t, "info", "--json", f.Name())), &info))
	if len(info.Extents) == 0 {
		t.Fatalf("%s has no extents", f.Name())
	}
	return info.Extents
}
