package caller

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// TestIsFile looks at a descriptor of a file, and of one that has the same number on another
// filesystem.
func TestIsFile(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	path := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	for dev, want := range map[string]bool{deviceOfPath(t, f.Name()): true, "0:0": false} {
		if isFile(path, lcfs.Ino(st.Ino), dev) != want {
			t.Errorf("the file of device %s is open: %v, want %v", dev, !want, want)
		}
	}
}

// TestFindDescriptors inspects a thread that waits for a lock, in a program with few or many
// descriptors of the file. Each descriptor counts once against the limits.
func TestFindDescriptors(t *testing.T) {
	if !NewSight().own {
		t.Skip("this process cannot inspect its own threads")
	}
	testFindDescriptors(t, 3)
	testFindDescriptors(t, 2*MaxDescriptors)
}

func testFindDescriptors(t *testing.T, count int) {
	name := t.TempDir() + "/file"
	var last *os.File
	for range count - 1 { // and holder
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		last = f
	}
	holder, err := os.Create(name)
	var st unix.Stat_t
	err = errors.Join(err, unix.Stat(name, &st),
		unix.FcntlFlock(holder.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	if err != nil {
		t.Fatal(err)
	}
	thread, fd := make(chan uint32), last.Fd()
	go func() {
		runtime.LockOSThread()
		thread <- uint32(unix.Gettid())
		for unix.FcntlFlock(fd, unix.F_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK}) == unix.EINTR {
		}
		close(thread)
	}()
	files := Descriptors{PID: uint32(os.Getpid()), File: lcfs.Ino(st.Ino), Dev: deviceOfPath(t, name)}
	tid := <-thread
	for used := int64(-1); used != int64(fd); {
		used, _ = findLockCall(tid)
	}
	files.Find(t.Context(), tid)
	holder.Close()
	<-thread
	if want := min(count, MaxDescriptors); len(files.Numbers) != want || files.Numbers[0] != uint32(fd) {
		t.Errorf("found %v, want %d descriptors from %d on", files.Numbers, want, fd)
	}
}

func deviceOfPath(t *testing.T, path string) string {
	t.Helper()
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, 0, &st); err != nil {
		t.Fatal(err)
	}
	return DeviceOf(&st)
}
