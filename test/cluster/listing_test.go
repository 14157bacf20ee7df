package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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

// TestACLOfOpenDirectory changes the mode of an open directory through its access control list, of
// which the kernel learns only from the next attributes. The next call must obey the new mode, also
// after a takeover, when the kernel's names count as stale.
func TestACLOfOpenDirectory(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	path := c.Mounts[0] + "/dir"
	must(t, os.Mkdir(path, 0o755))
	dir, err := os.Open(path)
	must(t, err)
	defer dir.Close()
	for _, others := range []byte{0, 5} {
		KillProcess(c.Worker(t, "mount-1"))(t)
		acl := []byte{2, 0, 0, 0, 1, 0, 7, 0, 0, 0, 0, 0, 4, 0, others, 0, 0, 0, 0, 0, 32, 0, others, 0, 0, 0, 0, 0}
		must(t, unix.Fsetxattr(int(dir.Fd()), "system.posix_acl_access", acl, 0))
		cat := exec.Command("cat", "/proc/self/fd/3/missing")
		cat.ExtraFiles, cat.Env = []*os.File{dir}, []string{"LC_ALL=C"}
		cat.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		if out, _ := cat.CombinedOutput(); strings.Contains(string(out), "Permission denied") != (others == 0) {
			t.Errorf("with the rights %d, another user gets: %s", others, out)
		}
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
