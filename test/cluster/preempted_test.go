package cluster

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestPreempted has Go's scheduler interrupt threads that wait for servers which do not answer for
// a while. Nothing fails, as on a local disk: a program could not tell such a close from lost data.
func TestPreempted(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	waits := map[string]func(fd int) error{"fsync": unix.Fsync, "close": unix.Close}
	files := map[string]int{}
	for name := range waits {
		fd, err := unix.Open(filepath.Join(c.Mounts[0], name), unix.O_CREAT|unix.O_WRONLY, 0o600)
		must(t, err)
		_, err = unix.Write(fd, []byte(name))
		must(t, err)
		files[name] = fd
	}
	c.Signal(t, "master-1", syscall.SIGSTOP)
	time.AfterFunc(6*time.Second, func() { c.Signal(t, "master-1", syscall.SIGCONT) })
	threads, results, end := make(chan int), make(chan error, len(waits)), make(chan struct{})
	defer close(end)
	var all []int
	for name, wait := range waits {
		go func() {
			runtime.LockOSThread() // and never unlocks it: the thread ends with this function
			_, _ = unix.Setfsgid(User), unix.Setfsuid(User)
			threads <- unix.Gettid()
			results <- wait(files[name])
			<-end
		}()
		all = append(all, <-threads)
	}
	for left := len(waits); left > 0; {
		for _, thread := range all {
			must(t, unix.Tgkill(os.Getpid(), thread, unix.SIGURG))
		}
		select {
		case err := <-results:
			must(t, err)
			left--
		case <-time.After(100 * time.Millisecond):
		}
	}
}
