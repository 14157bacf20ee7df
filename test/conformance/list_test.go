package conformance

import (
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// TestSavedWhileListed saves a document as editors do, in a new file that then takes the old one's
// name, while others list the directory. It is so large that its names come in several pieces, from
// a listing that is older than the save.
func TestSavedWhileListed(t *testing.T) {
	dir := newCheckDir(t)
	for i := range 600 {
		writeFile(t, filepath.Join(dir, fmt.Sprintf("other-%03d", i)), "")
	}
	done, listed := make(chan struct{}), make(chan error, 2)
	for range cap(listed) {
		go func() {
			for {
				select {
				case <-done:
					listed <- nil
					return
				default:
				}
				if _, err := os.ReadDir(dir); err != nil {
					listed <- err
					return
				}
			}
		}()
	}
	doc := filepath.Join(dir, "doc")
	for i := range 300 {
		text := strings.Repeat(fmt.Sprintf("%08d\n", i), 200)
		writeFile(t, doc+".new", text)
		must(t, os.Rename(doc+".new", doc))
		wantContent(t, doc, text)
	}
	close(done)
	for range cap(listed) {
		must(t, <-listed)
	}
}

// TestPositions reads a directory a few names at a time, and again from each position on, while
// other names come and go.
func TestPositions(t *testing.T) {
	const count = 20
	dir := newCheckDir(t)
	for i := range count {
		writeFile(t, filepath.Join(dir, fmt.Sprint("stays-", i)), "")
		writeFile(t, filepath.Join(dir, fmt.Sprint("goes-", i)), "")
	}
	d, err := os.Open(dir)
	must(t, err)
	defer d.Close()
	all := readFrom(t, d, 0)
	for i := range count {
		must(t, os.Remove(filepath.Join(dir, fmt.Sprint("goes-", i))))
		writeFile(t, filepath.Join(dir, fmt.Sprint("comes-", i)), "")
	}
	for i, from := range all {
		var want, got []string
		for _, e := range all[i+1:] {
			if strings.HasPrefix(e.name, "stays-") {
				want = append(want, e.name)
			}
		}
		for _, e := range readFrom(t, d, from.off) {
			if strings.HasPrefix(e.name, "stays-") {
				got = append(got, e.name)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("from position %#x on, behind %s, are %q, want %q", from.off, from.name, got, want)
		}
	}

	// Programs of 32 bits that were built without large files have room for so much. Local
	// filesystems look at who asks.
	var fs unix.Statfs_t
	must(t, unix.Statfs(dir, &fs))
	for _, e := range all {
		if fs.Type == unix.FUSE_SUPER_MAGIC && (e.off > math.MaxInt32 || e.ino > math.MaxUint32) {
			t.Fatalf("%s is inode %#x, and behind it is position %#x", e.name, e.ino, e.off)
		}
	}
}

type position struct {
	name string
	ino  uint64
	off  int64 // behind it
}

// readFrom returns the names of a directory from a position on.
func readFrom(t *testing.T, d *os.File, off int64) (all []position) {
	t.Helper()
	_, err := d.Seek(off, io.SeekStart)
	must(t, err)
	buf := make([]byte, 200)
	for {
		n, err := unix.Getdents(int(d.Fd()), buf)
		must(t, err)
		if n == 0 {
			return all
		}
		for rest := buf[:n]; len(rest) > 0; {
			e := (*unix.Dirent)(unsafe.Pointer(&rest[0]))
			name, _, _ := strings.Cut(string(rest[unsafe.Offsetof(e.Name):e.Reclen]), "\x00")
			all = append(all, position{name, e.Ino, e.Off})
			rest = rest[e.Reclen:]
		}
	}
}
