package projects

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const fullSize = mib + 123

// newFullRig makes the project p, which the file p/file fills. It returns the file's content.
func newFullRig(t *testing.T) (*rig, []byte) {
	r := newRig(t)
	r.project("create", "p", "--quota", fullSize)
	content := r.put(0, "p/file", fullSize)
	r.wantFull(0, "p")
	return r, content
}

// TestReplace removes a file from a full project, and uses its room with the next command.
func TestReplace(t *testing.T) {
	r, _ := newFullRig(t)
	for _, script := range []string{
		"rm p/file; cp new p/file",
		"rm p/file; dd if=new of=p/file bs=7001",
		"cp new p/file",
		"dd if=new of=p/file bs=7001",
		"dd if=new of=p/file bs=7001 conv=notrunc",
	} {
		content := r.put(0, "new", fullSize)
		began := time.Now()
		r.shell(0, script)
		t.Logf("%s: %v", script, time.Since(began))
		r.wantContent("p/file", content)
	}
	r.awaitUse("p", fullSize, 2)
}

// TestRemovedOpenFile checks that a removed file counts until another mount has closed it.
func TestRemovedOpenFile(t *testing.T) {
	r, _ := newFullRig(t)
	f := r.open(1, "p/file", os.O_RDONLY)
	r.Must(os.Remove(r.path(0, "p/file")))
	r.wantFull(0, "p")
	r.Must(f.Close())
	r.awaitUse("p", 0, 1)
}

// TestChangesInFullProject makes the changes that need no room.
func TestChangesInFullProject(t *testing.T) {
	r, want := newFullRig(t)
	f := r.open(1, "p/file", os.O_RDWR)
	write := func(off, size, fits int64) {
		t.Helper()
		b := r.random(size)
		// os.File.WriteAt would drop the count of a short write
		n, err := unix.Pwrite(int(f.Fd()), b, off)
		if n = max(n, 0); int64(n) != fits || (err != nil) != (fits == 0) {
			t.Fatalf("%d bytes at %d: %d were accepted, want %d: %v", size, off, n, fits, err)
		}
		want = append(want, make([]byte, max(0, int(off)+n-len(want)))...)
		copy(want[off:], b[:n])
	}
	for range 50 {
		write(r.Rand.Int64N(fullSize-9999), 9999, 9999)
	}
	write(fullSize-10, 30, 10)
	write(fullSize, 1, 0)

	r.Must(f.Truncate(fullSize - 1000))
	want = want[:fullSize-1000]
	write(fullSize-1000, 1001, 1000)

	r.Must(f.Truncate(2 * fullSize)) // a hole needs no room
	want = append(want, make([]byte, fullSize)...)
	write(fullSize+5000, 1, 0)
	r.Must(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 5000, 777))
	clear(want[5000:5777])
	write(fullSize+5000, 1000, 777)
	write(5000, 1, 0)
	r.Must(errors.Join(f.Sync(), f.Close()))

	r.shell(2, "mkdir p/dir; mv p/file p/dir/moved; ln p/dir/moved p/link; chmod 600 p/link; mv p renamed")
	r.wantContent("renamed/link", want)
	r.awaitUse("renamed", fullSize, 3)
}

// Editors and rsync write a new file and rename it over the old one. That needs room for two files,
// whichever mount has replaced the last one.
func TestRenameOver(t *testing.T) {
	r := newRig(t)
	r.project("create", "p", "--quota", 2_000_000)
	for _, mount := range []int{0, 0, 0, 1, 0} {
		r.shell(mount, "head -c 1000000 /dev/urandom >p/new; mv p/new p/file")
	}
}
