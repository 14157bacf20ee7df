package fusefs

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/meta"
)

// TestReaderWithoutProcessor has another mount append to a file while a program that reads it does
// not get on, as another one has its processor. The kernel hears of the larger size only
// afterwards.
func TestReaderWithoutProcessor(t *testing.T) {
	const idle = 5 // SCHED_IDLE: it runs when nobody else wants to
	spin := func(policy uint32) *exec.Cmd {
		cmd := exec.Command("sh", "-c", "while :; do :; done")
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		var cpus unix.CPUSet
		must(t, unix.SchedGetaffinity(cmd.Process.Pid, &cpus))
		for cpu := range 1 << 10 {
			if cpus.IsSet(cpu) {
				cpus.Zero()
				cpus.Set(cpu)
				break
			}
		}
		must(t, unix.SchedSetaffinity(cmd.Process.Pid, &cpus))
		must(t, unix.SchedSetAttr(cmd.Process.Pid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: policy}, 0))
		return cmd
	}
	spin(unix.SCHED_NORMAL)
	reader := spin(idle)

	h := newHandles("", nil)
	begin, notified := playKernel(t)
	file := func(size int64) *ops.Attr {
		return &ops.Attr{Inode: meta.Inode{Ino: 7, Mode: meta.TypeFile, Size: size}, Read: uint64(size)}
	}
	h.addFile(new(call), ops.File{Ino: 7, Content: 1, Read: 1, Size: 1}, unix.O_RDWR, false, new(fuse.OpenOut))
	h.trackReader(7, uint32(reader.Process.Pid))
	grown, early := make(chan struct{}), false
	go func() {
		began, before := time.Now(), caller.StateOf(uint32(reader.Process.Pid))
		h.refreshPages(begin(1), file(2))
		// on a busy machine, the wait may have come to one of its limits
		now := caller.StateOf(uint32(reader.Process.Pid))
		early = before.Runnable && now.Runnable && now.CPUTime-before.CPUTime < copyTime &&
			time.Since(began) < maxReaderWait
		close(grown)
	}()
	for out, dropped := notified(); !dropped || out.Ino != 7; out, dropped = notified() {
		time.Sleep(time.Millisecond)
	}
	select {
	case <-grown:
		if early {
			t.Error("the kernel hears of the larger size while the program may be copying from the old pages")
		}
	case <-time.After(20 * time.Millisecond):
	}
	must(t, reader.Process.Kill())
	<-grown
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestManyReaders lets more threads read a file than the mount tracks. The mount must not read
// /proc for each of them while it holds the lock of all handles. A thread that ends makes room.
func TestManyReaders(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	countReads := func() (n int) {
		io, err := os.ReadFile("/proc/thread-self/io")
		if err != nil {
			t.Skip(err)
		}
		_, count, _ := strings.Cut(string(io), "syscr:")
		_, err = fmt.Sscan(count, &n)
		must(t, err)
		return n
	}
	child := exec.Command("true")
	must(t, child.Start())
	h, c := newHandles("", nil), &inodeCache{}
	for range maxReaders - 1 {
		h.addReader(c, uint32(os.Getpid()))
	}
	h.addReader(c, uint32(child.Process.Pid))
	before := countReads()
	if r := h.addReader(c, 1); r != nil || countReads()-before > maxReaders/2 {
		t.Errorf("one more reader is %v, after %d reads", r, countReads()-before)
	}
	must(t, child.Wait())
	if h.addReader(c, 1) == nil {
		t.Error("a thread that has ended keeps its place")
	}
}
