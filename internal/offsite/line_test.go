package offsite

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// TestSlowDirectoryFinishesFiles expects each file at the time at which the limit has paid for it.
func TestSlowDirectoryFinishesFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := NewDirectory(t.TempDir(), NewLimiter(1000)), time.Now()
		var puts sync.WaitGroup
		for i := range 3 {
			puts.Go(func() {
				err := d.Put(t.Context(), fmt.Sprint(i), sectionOf(make([]byte, 6000)), time.Time{})
				took := time.Since(began).Round(time.Second)
				if err != nil || took != time.Duration(i+1)*6*time.Second {
					t.Errorf("file %d is there after %v: %v", i, took, err)
				}
			})
			synctest.Wait()
		}
		puts.Wait()
	})
}

// TestGetReadsDisk looks whether Get drops a file's pages before it reads.
func TestGetReadsDisk(t *testing.T) {
	d := newTestDirectory(t, t.TempDir())
	f, err := os.Open(d.path + "/objects/ab/one")
	d.must(err)
	defer f.Close()
	page, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	d.must(err)
	defer unix.Munmap(page)
	isCached := func() bool {
		var state byte
		unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), 1, uintptr(unsafe.Pointer(&state)))
		return state&1 != 0
	}
	if d.must(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)); isCached() {
		t.Skip("the filesystem keeps its files in memory")
	}
	d.must(d.read("objects/ab/one"))
	r, err := d.Get(t.Context(), "objects/ab/one", "", 0, 1)
	if d.must(err, r.Close()); isCached() {
		t.Error("Get reads the page cache")
	}
}

func TestOnlyLostBytesAreDamage(t *testing.T) {
	d := testDirectory{T: t}
	explain := new(directory).explainError
	d.wantKind(lcfs.IO, explain(unix.EIO), explain(unix.EUCLEAN))
	d.wantKind(lcfs.Unavailable, explain(unix.ESTALE), explain(unix.EMFILE), explain(unix.ENOTCONN))
}
