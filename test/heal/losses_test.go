package heal

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lcfs/test/harness"
)

// TestLosses kills one chunkserver, or as many at once as may be lost, in the middle of a write on
// one mount and of a read on the other. The programs notice nothing, and every chunk comes back to
// its replicas on the servers that are left.
func TestLosses(t *testing.T) {
	w := newDefaultCluster(t)
	size := int64(harness.EnvNumber(t, "LCFS_TEST_SIZE", 32)) << 20
	if err := w.Write("0", size, 0, nil); err != nil {
		t.Fatal(err)
	}
	w.pause()
	for i := range int(harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 2)) {
		victims := w.Rand.Perm(servers)[:1+i%(replicas-1)]
		moment := w.Rand.Int64N(size)
		t.Logf("%v killed after %d bytes", victims, moment)
		last, next := fmt.Sprint(i), fmt.Sprint(i+1)
		reading := make(chan error, 1)
		err := w.Write(next, size, moment, func() {
			began := make(chan struct{})
			go func() {
				close(began)
				reading <- w.Read(1, last)
			}()
			<-began
			for _, v := range victims {
				w.Signal(t, Server(v), syscall.SIGKILL)
			}
		})
		if err != nil {
			t.Fatalf("write: %v", err)
		}
		if err := <-reading; err != nil {
			t.Fatalf("read: %v", err)
		}
		w.Sound()
		w.ReadAll()
		w.Must(os.Remove(filepath.Join(w.Mounts[0], last)))
		delete(w.Sums, last)
	}
}

// pause stops a chunkserver for 3 s: nothing is copied for that.
func (w *CheckedCluster) pause() {
	w.Helper()
	w.Whole()
	before, err := w.Status()
	w.Must(err)
	w.Signal(w, Server(0), syscall.SIGSTOP)
	time.Sleep(3 * time.Second)
	w.Signal(w, Server(0), syscall.SIGCONT)
	w.Whole()
	if s, err := w.Status(); err != nil || s.Recopies != before.Recopies {
		w.Errorf("%+v after a pause, before it %+v, %v", s, before, err)
	}
}
