package projects

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// TestRefusedBytes writes into a hole beyond the quota. The kernel has the bytes in its pages by
// then, but no reader may see them.
func TestRefusedBytes(t *testing.T) {
	const quota, size, length = 100 << 10, mib, 128 << 10
	r := newRig(t)
	r.project("create", "p", "--quota", quota)
	f := r.open(0, "p/file", os.O_RDWR)
	defer f.Close()
	r.Must(f.Truncate(size))
	mem, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	r.Must(err)
	defer func() { r.Must(unix.Munmap(mem)) }()
	check := func(content []byte) error {
		if n := bytes.Count(content, []byte("b")); n != quota {
			return fmt.Errorf("%d written bytes show, want %d", n, quota)
		}
		return nil
	}
	read := func() []byte {
		content := make([]byte, size)
		_, err := f.ReadAt(content, 0)
		r.Must(err)
		return content
	}
	refuse := func() {
		_, err := unix.Pwrite(int(f.Fd()), bytes.Repeat([]byte("b"), length), size/2)
		r.wantErr("a write beyond the quota", err, unix.EDQUOT)
	}
	if n, err := unix.Pwrite(int(f.Fd()), bytes.Repeat([]byte("b"), length), 0); n != quota {
		t.Fatalf("the first write takes %d bytes, %v; want %d", n, err, quota)
	}
	r.Must(check(read()))
	r.Must(f.Sync())
	read()
	refuse()
	r.Must(check(read()))
	refuse()
	cluster.Wait(t, "the mapping to lose the refused bytes", func() error { return check(mem) })
}
