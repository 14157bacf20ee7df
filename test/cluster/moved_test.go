package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// promiseMoved has the other mount move a directory that this mount's kernel knows. The first
// rename by the new name works.
func promiseMoved(t *testing.T, here, there string) {
	for _, dir := range []string{"new", "doing", "done"} {
		must(t, os.Mkdir(here+"/"+dir, 0o755))
	}
	mkdir := func(dir, job string) { must(t, os.MkdirAll(dir+"/new/"+job+"/sub", 0o755)) }
	moveOn := func(job, to string) {
		t.Helper()
		must(t, unix.Rename(there+"/new/"+job, there+"/doing/"+job))
		if err := unix.Rename(here+"/doing/"+job, here+"/"+to+"/"+job); err != nil {
			t.Errorf("%s: %v", job, err)
		}
	}
	mkdir(here, "made")
	moveOn("made", "done")

	mkdir(here, "back")
	moveOn("back", "new")

	mkdir(there, "listed")
	_, err := os.ReadDir(here + "/new")
	must(t, err)
	moveOn("listed", "done")

	must(t, unix.Rename(here+"/done/made", here+"/new/renamed"))
	moveOn("renamed", "done")

	mkdir(here, "target")
	must(t, errors.Join(unix.Rmdir(there+"/new/target/sub"), unix.Rename(there+"/new/target", there+"/doing/target")))
	if err := unix.Rename(here+"/done/listed", here+"/doing/target"); err != nil {
		t.Errorf("a rename over the moved directory: %v", err)
	}

	mkdir(here, "used")
	used, err := os.Open(here + "/new/used/sub")
	must(t, err)
	defer used.Close()
	moveOn("used", "done")
	if path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", used.Fd())); !strings.HasSuffix(path, "/done/used/sub") {
		t.Errorf("the open directory is at %s, %v", path, err)
	}

	// The kernel knows a file under the directory's new name, and so looks that name up twice.
	mkdir(here, "second")
	held, err := os.Open(here + "/new/second/sub")
	must(t, err)
	defer held.Close()
	must(t, errors.Join(os.WriteFile(here+"/doing/second", nil, 0o644), os.Remove(there+"/doing/second")))
	moveOn("second", "done")

	// A move that the kernel follows by itself keeps what is mounted below the directory.
	mkdir(here, "covered")
	must(t, unix.Mount("none", here+"/new/covered/sub", "tmpfs", 0, ""))
	must(t, os.WriteFile(here+"/new/covered/sub/file", nil, 0o644))
	must(t, unix.Rename(there+"/new/covered", there+"/doing/covered"))
	for range 2 {
		must(t, unix.Access(here+"/doing/covered", unix.F_OK))
	}
	must(t, errors.Join(os.Remove(here+"/doing/covered/sub/file"), unix.Unmount(here+"/doing/covered/sub", unix.MNT_DETACH)))
}

// promiseMovedBeside opens files in directories that the other mount has just moved. Meanwhile
// other programs hold the kernel's locks of the old parent and of all renames.
func promiseMovedBeside(t *testing.T, here, there string) {
	for _, dir := range []string{"new", "doing", "x"} {
		must(t, os.Mkdir(here+"/"+dir, 0o755))
	}
	must(t, os.WriteFile(here+"/x/file", nil, 0o644))
	var stop atomic.Bool
	var others sync.WaitGroup
	defer others.Wait()
	defer stop.Store(true)
	others.Go(func() {
		for !stop.Load() {
			if err := errors.Join(unix.Rename(here+"/x/file", here+"/new/file"),
				unix.Rename(here+"/new/file", here+"/x/file")); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := range 16 {
		job := fmt.Sprint("/job", i)
		must(t, os.Mkdir(here+"/new"+job, 0o755))
		input, err := os.Create(here + "/new" + job + "/input")
		must(t, err)
		if i%4 != 0 { // the rest stay in use
			must(t, input.Close())
		}
		must(t, unix.Rename(there+"/new"+job, there+"/doing"+job))
		if _, err := os.ReadFile(here + "/doing" + job + "/input"); err != nil {
			t.Error(err)
		}
		input.Close()
	}
}
