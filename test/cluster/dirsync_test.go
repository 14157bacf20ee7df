package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// dirSyncCases change a directory that has the file "old" and the directory "sub". made checks the
// result.
var dirSyncCases = map[string]struct{ change, made func(dir string) error }{
	"create":  {func(d string) error { return createOnly(d + "/new") }, hasName("new", true)},
	"mkdir":   {func(d string) error { return unix.Mkdir(d+"/new", 0o755) }, hasName("new", true)},
	"mknod":   {func(d string) error { return unix.Mkfifo(d+"/new", 0o644) }, hasName("new", true)},
	"symlink": {func(d string) error { return unix.Symlink("old", d+"/new") }, hasName("new", true)},
	"link":    {func(d string) error { return unix.Link(d+"/old", d+"/new") }, hasName("new", true)},
	"rename":  {func(d string) error { return unix.Rename(d+"/old", d+"/new") }, hasName("new", true)},
	"unlink":  {func(d string) error { return unix.Unlink(d + "/old") }, hasName("old", false)},
	"rmdir":   {func(d string) error { return unix.Rmdir(d + "/sub") }, hasName("sub", false)},
	"setxattr": {func(d string) error { return unix.Setxattr(d+"/old", "user.a", []byte("b"), 0) },
		func(d string) error { _, err := unix.Getxattr(d+"/old", "user.a", nil); return err }},
	"chmod": {func(d string) error { return unix.Chmod(d+"/old", 0o600) },
		hasAttribute(func(st *unix.Stat_t) bool { return st.Mode&0o777 == 0o600 })},
	"truncate": {func(d string) error { return unix.Truncate(d+"/old", 7) },
		hasAttribute(func(st *unix.Stat_t) bool { return st.Size == 7 })},
	"fallocate": {onOld(0, func(fd int) error { return unix.Fallocate(fd, 0, 0, 7) }),
		hasAttribute(func(st *unix.Stat_t) bool { return st.Size == 7 })},
	"O_TRUNC": {onOld(unix.O_TRUNC, func(int) error { return nil }),
		hasAttribute(func(st *unix.Stat_t) bool { return st.Size == 0 })},
}

func onOld(flags int, do func(fd int) error) func(string) error {
	return func(dir string) error {
		fd, err := unix.Open(dir+"/old", flags|unix.O_WRONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return do(fd)
	}
}

func hasAttribute(is func(*unix.Stat_t) bool) func(string) error {
	return func(dir string) error {
		var st unix.Stat_t
		if err := unix.Stat(dir+"/old", &st); err != nil || !is(&st) {
			return errors.Join(errors.New("the change of old is missing"), err)
		}
		return nil
	}
}

func createOnly(path string) error {
	fd, err := unix.Open(path, unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
	if err == nil {
		_ = unix.Close(fd) // only the answer of open counts
	}
	return err
}

func hasName(name string, want bool) func(string) error {
	return func(dir string) error {
		if _, err := os.Lstat(dir + "/" + name); (err == nil) != want {
			return errors.Join(errors.New("the change of "+name+" is missing"), err)
		}
		return nil
	}
}

// TestDirSync cuts a mount with -o dirsync off until its session ends. No call may report success
// for a change that is lost. The option has come through a takeover before.
func TestDirSync(t *testing.T) {
	t.Parallel()
	program, err := filepath.Abs("../../bin/lcfs")
	must(t, err)
	wrapper := filepath.Join(t.TempDir(), "lcfs")
	syscall.ForkLock.RLock() // a child with the file open would keep it from being run
	err = os.WriteFile(wrapper, []byte("#!/bin/sh\nexec '"+program+"' \"$@\" -o dirsync\n"), 0o755)
	syscall.ForkLock.RUnlock()
	must(t, err)
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Apart: true,
		Programs: map[string]string{"mount-1": wrapper}})
	c.MustRun(t, "mount", "--replace", c.Mounts[0])
	for name := range dirSyncCases {
		dir := filepath.Join(c.Mounts[0], name)
		must(t, os.MkdirAll(dir+"/sub", 0o755))
		must(t, errors.Join(createOnly(dir+"/old"), unix.Truncate(dir+"/old", 1)))
	}

	join := c.Cut(t, "mount-1")
	var calls sync.WaitGroup
	for name, call := range dirSyncCases {
		calls.Go(func() {
			switch err := call.change(filepath.Join(c.Mounts[0], name)); {
			case err == nil:
				if err := call.made(filepath.Join(c.Mounts[1], name)); err != nil {
					t.Errorf("%s has succeeded, but in another mount: %v", name, err)
				}
			case err != unix.EIO:
				t.Errorf("%s: %v, want EIO", name, err)
			}
		})
	}
	_, err = os.ReadDir(c.Mounts[1] + "/create") // waits for the end of the session
	join()
	calls.Wait()
	must(t, err)

	// The mount goes on, and the same calls now succeed.
	for name, call := range dirSyncCases {
		if call.made(filepath.Join(c.Mounts[1], name)) != nil {
			if dir := filepath.Join(c.Mounts[0], name); call.change(dir) != nil {
				must(t, call.change(dir)) // the first call may have reported the file's loss
			}
			must(t, call.made(filepath.Join(c.Mounts[1], name)))
		}
	}
}
