package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

const app = os.O_RDWR | os.O_APPEND

// opened is a file with ten digits, open for reading and writing.
type opened struct {
	t    *testing.T
	path string
	fd   int
}

// open returns another descriptor, of the file beside it whose name ends with suffix.
func (f opened) open(suffix string, flags int) int {
	fd, err := unix.Open(filepath.Clean(f.path+suffix), flags, 0o600)
	must(f.t, err)
	f.t.Cleanup(func() { _ = unix.Close(fd) })
	return fd
}

func (f opened) read(fd int, off int64) string {
	b := make([]byte, 50)
	n, err := unix.Pread(fd, b, off)
	must(f.t, err)
	return string(b[:n])
}

func (f opened) write(fd int, text string) {
	_, err := unix.Write(fd, []byte(text))
	must(f.t, err)
}

// use is a way to use a file, and what has to come of it.
type use struct {
	name string
	do   func(opened) string
	want string
}

func (u *use) run(t *testing.T) {
	f := createFile(t, "file")
	writeAt(t, f, 0, "0123456789")
	if got := u.do(opened{t, f.Name(), int(f.Fd())}); got != u.want {
		t.Errorf("%q, want %q", got, u.want)
	}
}

// TestForAppending holds what open(2) and others promise of descriptors with O_APPEND.
func TestForAppending(t *testing.T) {
	for _, u := range []use{
		{"append after another has cut the file", func(f opened) string {
			log := f.open("", app)
			must(f.t, unix.Ftruncate(f.fd, 3))
			f.write(log, "ab")
			return f.read(f.fd, 0)
		}, "012ab"},
		{"read what another has appended", func(f opened) string {
			log := f.open("", app)
			f.write(f.open("", app), "ab")
			end, err := unix.Seek(log, 0, unix.SEEK_END)
			return fmt.Sprint(f.read(log, 8), end, err)
		}, "89ab12 <nil>"},
		{"position after an append", func(f opened) string {
			log := f.open("", app)
			f.write(log, "ab")
			at, err := unix.Seek(log, 0, unix.SEEK_CUR)
			return fmt.Sprint(at, err)
		}, "12 <nil>"},
		{"copy to a file that is for appending", func(f opened) string {
			_, err := unix.CopyFileRange(f.fd, new(int64), f.open("2", app|os.O_CREATE), new(int64), 5, 0)
			return fmt.Sprint(err)
		}, unix.EBADF.Error()},
		{"send from a file that is for appending", func(f opened) string {
			log, to := f.open("", app), f.open("2", os.O_RDWR|os.O_CREATE)
			f.write(log, "ab")
			_, err := unix.Sendfile(to, log, new(int64), 50)
			must(f.t, err)
			return f.read(to, 0)
		}, "0123456789ab"},
		{"map what is for appending", func(f opened) string {
			log := f.open("", app)
			f.write(log, "ab")
			mem, err := unix.Mmap(log, 0, 14, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(f.t, err)
			defer func() { must(f.t, unix.Munmap(mem)) }()
			before := string(mem[:12])
			f.write(log, "cd")
			mem[0] = 'X'
			must(f.t, unix.Msync(mem, unix.MS_SYNC))
			return before + " " + string(mem) + " " + f.read(f.fd, 0)
		}, "0123456789ab X123456789abcd X123456789abcd"},
		{"without a name, for appending", func(f opened) string {
			unnamed := f.open("/..", unix.O_TMPFILE|app)
			f.write(unnamed, "a")
			_, err := unix.Pwrite(unnamed, []byte("b"), 0)
			must(f.t, err)
			return f.read(unnamed, 0)
		}, "ab"},
	} {
		t.Run(u.name, u.run)
	}
}

// TestRareUses uses descriptors as few programs do.
func TestRareUses(t *testing.T) {
	for _, u := range []use{
		{"read behind the end", func(f opened) string { return f.read(f.fd, 10) + f.read(f.open("", app), 1000) }, ""},
		{"flags are those of all that dup has made", func(f opened) string {
			other, err := unix.Dup(f.fd)
			must(f.t, err)
			defer unix.Close(other)
			_, err = unix.FcntlInt(uintptr(other), unix.F_SETFL, os.O_APPEND)
			must(f.t, err)
			f.write(f.fd, "ab")
			return f.read(f.fd, 0)
		}, "0123456789ab"},
		{"write from the file's own memory", func(f opened) string {
			mem, err := unix.Mmap(f.fd, 0, 10, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(f.t, err)
			mem[0] = 'x'
			_, err = unix.Write(f.open("", app), mem[:3])
			must(f.t, err)
			must(f.t, unix.Munmap(mem))
			return f.read(f.fd, 0)
		}, "x123456789x12"},
	} {
		t.Run(u.name, u.run)
	}
}
