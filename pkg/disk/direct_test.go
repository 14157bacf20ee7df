package disk

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disktest"
)

func openDirect(t *testing.T, path string) *directFile {
	t.Helper()
	f, err := Direct{}.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f.(*directFile)
}

// TestDirect mixes writes that go past the page cache with others, and with reads.
func TestDirect(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			f := openDirect(t, filepath.Join(disktest.Image(t, kind, 300<<20), "file"))
			want, got := make([]byte, 16*PageSize), make([]byte, 16*PageSize)
			must(t, f.Preallocate(int64(len(want))))
			rnd, direct := rand.NewChaCha8([32]byte{}), 0
			for r, off := rand.New(rnd), 0; direct < 300; {
				if off > 12*PageSize || r.IntN(10) == 0 {
					off = r.IntN(12 * PageSize)
				}
				n := 1 + r.IntN(2*PageSize)
				p := make([]byte, n)
				_, _ = rnd.Read(p) // never fails
				if r.IntN(4) > 0 { // as the log does
					p = append(p, make([]byte, -(off+n)&(PageSize-1))...)
				}
				_, err := f.WriteAt(p, int64(off))
				must(t, err)
				if !f.cached {
					direct++
				}
				must(t, f.Sync())
				copy(want[off:], p)
				if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("after %d bytes at %d the file has other bytes: %v", len(p), off, err)
				}
				off += n
			}
			if flags, err := unix.FcntlInt(f.direct.Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_DSYNC == 0 {
				t.Errorf("direct writes are not synced: flags %#x, %v", flags, err)
			}
		})
	}
}

// TestDirectFails holds that a direct write that has failed is a sync that has failed, for ever.
func TestDirectFails(t *testing.T) {
	f := openDirect(t, filepath.Join(disktest.Image(t, "ext4", 16<<20), "file"))
	must(t, f.direct.Close())
	for _, size := range []int{PageSize, 1} {
		_, err := f.WriteAt(make([]byte, size), 0)
		must(t, err)
		if f.Sync() == nil {
			t.Errorf("%d bytes count as synced", size)
		}
	}
}
