package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// TestListWhileRenamed lists a directory in one mount while another one gives a file there another
// name, again and again. Each listing has the file, under one name.
func TestListWhileRenamed(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	must(t, os.WriteFile(filepath.Join(c.Mounts[0], "b"), nil, 0o644))
	var renaming sync.WaitGroup
	var done atomic.Bool
	renaming.Go(func() {
		for names := [2]string{"b", "c"}; !done.Load(); names[0], names[1] = names[1], names[0] {
			err := os.Rename(filepath.Join(c.Mounts[1], names[0]), filepath.Join(c.Mounts[1], names[1]))
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	defer renaming.Wait()
	defer done.Store(true)
	for range 1000 {
		list, err := os.ReadDir(c.Mounts[0])
		must(t, err)
		if len(list) != 1 {
			t.Fatalf("a listing has %v", list)
		}
		_, _ = list[0].Info() // so that the kernel asks for attributes with the names
	}
}

// TestOpenDirectory holds a directory open while another mount changes it. The kernel may cache the
// names for that descriptor, and must still see new names and a new mode.
func TestOpenDirectory(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	here := c.Mounts[0] + "/dir"
	must(t, errors.Join(os.Mkdir(here, 0o755), os.WriteFile(here+"/0", nil, 0o644), os.Chmod(here+"/0", 0o644)))
	dir, err := os.Open(here)
	must(t, err)
	defer dir.Close()
	c.Mount(t, "")
	there := c.Mounts[1] + "/dir"
	for i, mode := range []os.FileMode{0o700, 0o755, 0o700, 0o755} {
		// Both mounts change the directory, so that neither gets a lease.
		must(t, errors.Join(os.Chtimes(here, time.Time{}, time.Unix(1, 0)), os.Chmod(there, mode)))
		cat := exec.Command("cat", here+"/0")
		cat.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, err := cat.CombinedOutput(); (err == nil) != (mode == 0o755) {
			t.Errorf("with the mode %o, another user gets %v: %s", mode, err, out)
		}
		for _, more := range []int{0, 1} {
			must(t, errors.Join(os.WriteFile(fmt.Sprint(there, "/", i+more), nil, 0o644),
				os.Chtimes(there, time.Time{}, time.Unix(1, 0))))
			_, err = dir.Seek(0, io.SeekStart)
			must(t, err)
			if names, err := dir.Readdirnames(0); err != nil || len(names) != i+more+1 {
				t.Errorf("the directory has %v, %v; want %d names", names, err, i+more+1)
			}
		}
	}
}
