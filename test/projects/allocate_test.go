package projects

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestFallocate checks that an allocated range takes its room at once, keeps the bytes that it has,
// and takes writes from any mount in a project that has become full.
func TestFallocate(t *testing.T) {
	const quota, size = 3 * mib, 2*mib + 7
	r := newRig(t)
	r.project("create", "p", "--quota", quota)
	f := r.open(0, "p/file", os.O_RDWR)
	allocate := func(mode uint32, off, n int64) error { return unix.Fallocate(int(f.Fd()), mode, off, n) }
	r.wantErr("fallocate beyond the quota", allocate(0, 0, quota+1), unix.EDQUOT)
	r.wantErr("the same behind the end", allocate(unix.FALLOC_FL_KEEP_SIZE, 0, quota+1), unix.EDQUOT)
	r.wantContent("p/file", nil)

	want := make([]byte, size)
	for off := int64(0); off < mib; off += 1500 { // more extents than one step reads
		copy(want[off:], r.random(100))
		_, err := f.WriteAt(want[off:off+100], off)
		r.Must(err)
	}
	r.Must(allocate(0, 0, size))
	r.awaitUse("p", size, 2)
	r.wantContent("p/file", want)

	r.put(1, "p/rest", quota-size)
	r.wantFull(1, "p")
	r.Must(allocate(0, 5, size-5))
	r.Must(allocate(unix.FALLOC_FL_ZERO_RANGE, 1550, 900*kib))
	clear(want[1550:][:900*kib])
	r.wantFull(0, "p")
	r.wantContent("p/file", want)

	other := r.open(2, "p/file", os.O_RDWR)
	copy(want[mib/2:], r.random(size-mib/2))
	_, err := other.WriteAt(want[mib/2:], mib/2)
	r.Must(errors.Join(err, other.Sync(), other.Close()))
	r.wantContent("p/file", want)

	r.Must(f.Truncate(size + 1000))
	r.wantErr("fallocate of a hole", allocate(0, size, 1), unix.EDQUOT)
	r.Must(allocate(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 1000))
	r.Must(allocate(unix.FALLOC_FL_KEEP_SIZE, size, 1000))
	clear(want[:1000])
	r.wantContent("p/file", append(want, make([]byte, 1000)...))
	r.awaitUse("p", quota, 3)
}

// TestFallocateMuch allocates many windows, and stores few bytes for them.
func TestFallocateMuch(t *testing.T) {
	const off, size = 5, 1100*mib + 3
	r := newRig(t)
	r.project("create", "p", "--quota", size)
	f := r.open(0, "p/file", os.O_RDWR)
	if err := unix.Fallocate(int(f.Fd()), 0, off, size); errors.Is(err, unix.ENOSPC) {
		t.Skip("the disk is too small")
	} else {
		r.Must(err)
	}
	r.awaitUse("p", size, 2)
	other, got := r.open(1, "p/file", os.O_RDWR), make([]byte, 6)
	for _, at := range []int64{off, 64*mib - 3, 1024*mib + 2, off + size - 6} {
		_, err := other.WriteAt([]byte("ab"), at+2)
		r.Must(errors.Join(err, other.Sync()))
		if _, err := f.ReadAt(got, at); err != nil || string(got) != "\x00\x00ab\x00\x00" {
			t.Errorf("at %d, the file has %q: %v", at, got, err)
		}
	}
	r.Must(errors.Join(other.Close(), f.Close(), os.Remove(f.Name())))
}
