package cluster

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRemovedInodes removes inodes that programs hold without a handle in the mount. They must work
// as on a local filesystem, also after a takeover, and the masters must free them afterwards.
func TestRemovedInodes(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	t.Run("held", func(t *testing.T) {
		held := removeHeld(t, c.Mounts[0])
		awaitInodes(t, c, 1+len(held))
		useRemoved(t, held, 0o640)
		must(t, unix.Kill(c.Worker(t, "mount-1"), unix.SIGKILL))
		awaitInodes(t, c, 1+len(held))
		useRemoved(t, held, 0o604)

		linked := c.Mounts[0] + "/linked"
		must(t, unix.Linkat(unix.AT_FDCWD, procPath(held["unnamed"]), unix.AT_FDCWD, linked, unix.AT_SYMLINK_FOLLOW))
		if got, err := os.ReadFile(c.Mounts[1] + "/linked"); string(got) != "unnamed" {
			t.Errorf("the linked file has %q, %v", got, err)
		}
		must(t, os.Remove(linked))
		for _, f := range held {
			must(t, f.Close())
		}
		awaitInodes(t, c, 1)
	})
	t.Run("cached under an old name", func(t *testing.T) {
		must(t, os.WriteFile(c.Mounts[0]+"/old", []byte("text"), 0o600))
		must(t, os.Rename(c.Mounts[1]+"/old", c.Mounts[1]+"/new"))
		must(t, os.Remove(c.Mounts[0]+"/new"))
		awaitInodes(t, c, 1)
	})
}

// removeHeld returns descriptors of inodes that have lost their names in top. A regular file
// contains its key.
func removeHeld(t *testing.T, top string) map[string]*os.File {
	held := map[string]*os.File{}
	open := func(path string, flags int) *os.File {
		f, err := os.OpenFile(path, flags, 0o600)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	must(t, errors.Join(os.Mkdir(top+"/directory", 0o700), unix.Mkfifo(top+"/fifo", 0o600),
		os.WriteFile(top+"/file", []byte("file"), 0o600), os.WriteFile(top+"/replaced", []byte("replaced"), 0o600)))
	for name, flags := range map[string]int{"directory": unix.O_RDONLY, "fifo": unix.O_RDWR, "file": unix.O_PATH,
		"replaced": unix.O_PATH} {
		held[name] = open(top+"/"+name, flags)
	}
	must(t, os.Rename(top+"/file", top+"/replaced"))
	must(t, errors.Join(os.Remove(top+"/directory"), os.Remove(top+"/fifo"), os.Remove(top+"/replaced")))

	unnamed := open(top, unix.O_TMPFILE|unix.O_WRONLY)
	held["unnamed"] = open(procPath(unnamed), unix.O_PATH)
	_, err := unnamed.WriteString("unnamed")
	must(t, errors.Join(err, unnamed.Close()))
	return held
}

func procPath(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

func useRemoved(t *testing.T, held map[string]*os.File, mode uint32) {
	t.Helper()
	for name, f := range held {
		var st unix.Stat_t
		err := errors.Join(unix.Chmod(procPath(f), mode), unix.Fstat(int(f.Fd()), &st))
		if err != nil || st.Nlink != 0 || st.Mode&0o777 != mode {
			t.Fatalf("%s has %d names and mode %o, %v", name, st.Nlink, st.Mode, err)
		}
		if st.Mode&unix.S_IFMT != unix.S_IFREG {
			continue
		}
		if got, err := os.ReadFile(procPath(f)); string(got) != name {
			t.Errorf("%s has %q, %v", name, got, err)
		}
	}
	_, err := os.Stat(procPath(held["directory"]) + "/..")
	must(t, err)
	if _, err := unix.Open(procPath(held["directory"]), unix.O_TMPFILE|unix.O_WRONLY, 0o600); err != unix.EPERM {
		t.Errorf("O_TMPFILE in the removed directory: %v", err)
	}
}

// awaitInodes waits until the volume has this many inodes. It first removes a new one, so the
// masters have freed whatever they could.
func awaitInodes(t *testing.T, c *Cluster, want int) {
	t.Helper()
	top := c.Mounts[0]
	for _, step := range []func(string) error{func(path string) error { return os.Mkdir(path, 0o700) }, os.Remove} {
		must(t, step(top+"/last"))
		must(t, c.Command("sync", top).Run())
	}
	Wait(t, fmt.Sprint(want, " inodes"), func() error {
		var st unix.Statfs_t
		must(t, unix.Statfs(top, &st))
		switch have := int(st.Files - st.Ffree); {
		case have < want:
			t.Fatalf("the masters have freed inodes that are in use: %d of %d are left", have, want)
		case have > want:
			return fmt.Errorf("there are %d", have)
		}
		return nil
	})
}
