package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// createFile makes an empty file, open for reading and writing.
func createFile(t *testing.T, name string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(newCheckDir(t), name))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func writeAt(t *testing.T, f *os.File, off int64, content string) {
	t.Helper()
	_, err := f.WriteAt([]byte(content), off)
	must(t, err)
}

func wantAt(t *testing.T, f *os.File, off int64, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, off); err != nil || string(got) != want {
		t.Errorf("at %d: %.80q, %v; want %.80q", off, got, err, want)
	}
}

func wantSize(t *testing.T, f *os.File, want int64) {
	t.Helper()
	info, err := f.Stat()
	must(t, err)
	if info.Size() != want {
		t.Errorf("size %d, want %d", info.Size(), want)
	}
}

// TestSparse writes far apart and reads zeros between.
func TestSparse(t *testing.T) {
	f := createFile(t, "sparse")
	const far = 5 << 30
	writeAt(t, f, 100, "near")
	writeAt(t, f, far, "far")
	wantSize(t, f, far+3)
	zeros := strings.Repeat("\x00", 10000)
	wantAt(t, f, 0, zeros[:100]+"near"+zeros)
	wantAt(t, f, far-10000, zeros+"far")
	wantAt(t, f, 64<<20-5000, zeros)
	must(t, f.Sync())
	wantAt(t, f, far-10000, zeros+"far")
	if n, err := f.ReadAt(make([]byte, 10), far+3); n != 0 || err != io.EOF {
		t.Errorf("reading at the end gives %d bytes, %v", n, err)
	}
}

// TestTruncate cuts and extends at odd places; what was cut off never comes back.
func TestTruncate(t *testing.T) {
	f := createFile(t, "cut")
	pattern := strings.Repeat("0123456789abcdef", 70000)
	writeAt(t, f, 0, pattern)
	size := int64(len(pattern))
	for _, cut := range []int64{1 << 20, 65537, 65536, 4097, 1, 0} {
		must(t, f.Truncate(cut))
		wantSize(t, f, cut)
		if cut%2 == 1 {
			must(t, f.Sync())
		}
		must(t, f.Truncate(size))
		wantSize(t, f, size)
		wantAt(t, f, 0, pattern[:cut]+strings.Repeat("\x00", int(size-cut)))
	}
	must(t, os.Truncate(f.Name(), 10))
	wantSize(t, f, 10)
	again, err := os.OpenFile(f.Name(), os.O_WRONLY|os.O_TRUNC, 0)
	must(t, err)
	must(t, again.Close())
	wantSize(t, f, 0)
}

// TestAppend appends from many writers at once: every record lands whole, at the end of its time.
func TestAppend(t *testing.T) {
	f := createFile(t, "log")
	const writers, records = 8, 50
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			own, err := os.OpenFile(f.Name(), os.O_APPEND|os.O_WRONLY, 0)
			if err != nil {
				t.Error(err)
				return
			}
			defer own.Close()
			for r := range records {
				if _, err := fmt.Fprintf(own, "%02d %04d %s\n", w, r, strings.Repeat("x", 100)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	content, err := os.ReadFile(f.Name())
	must(t, err)
	var next [writers]int
	for line := range strings.SplitSeq(strings.TrimSuffix(string(content), "\n"), "\n") {
		var w, r int
		if _, err := fmt.Sscanf(line, "%d %d", &w, &r); err != nil || w >= writers || len(line) != 108 || r != next[w] {
			t.Fatalf("torn or misplaced record %q", line)
		}
		next[w]++
	}
	for w, n := range next {
		if n != records {
			t.Errorf("writer %d: %d records, want %d", w, n, records)
		}
	}
}

// TestAppendByFcntl sets and clears O_APPEND of open files, as make does with its output.
func TestAppendByFcntl(t *testing.T) {
	for _, by := range []struct {
		opened, set int
		want        string
	}{{0, os.O_APPEND, "0123456789ab"}, {os.O_APPEND, 0, "01ab456789"}} {
		f := createFile(t, "log")
		writeAt(t, f, 0, "0123456789")
		fd, err := unix.Open(f.Name(), os.O_RDWR|by.opened, 0)
		must(t, err)
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, by.set)
		must(t, err)
		_, err = unix.Pwrite(fd, []byte("ab"), 2)
		must(t, err)
		wantAt(t, f, 0, by.want)
		got := make([]byte, 20)
		n, err := unix.Pread(fd, got, 0)
		must(t, errors.Join(err, unix.Close(fd)))
		if string(got[:n]) != by.want {
			t.Errorf("opened with %#x, set to %#x: reads %q, want %q", by.opened, by.set, got[:n], by.want)
		}
		wantSize(t, f, int64(len(by.want)))
	}
}

// TestUnlinkWhileOpen goes on with a file that has no name any more.
func TestUnlinkWhileOpen(t *testing.T) {
	f := createFile(t, "gone")
	writeAt(t, f, 0, "before")
	must(t, os.Remove(f.Name()))
	writeAt(t, f, 6, " after")
	must(t, f.Sync())
	wantAt(t, f, 0, "before after")
	wantSize(t, f, 12)
	writeFile(t, f.Name(), "another")
	wantAt(t, f, 0, "before after")
	var st unix.Stat_t
	must(t, unix.Fstat(int(f.Fd()), &st))
	if st.Nlink != 0 {
		t.Errorf("%d links", st.Nlink)
	}
}

// TestMmap writes and reads through memory.
func TestMmap(t *testing.T) {
	f := createFile(t, "mapped")
	const size = 1 << 20
	writeAt(t, f, 0, "written")
	must(t, f.Truncate(size))
	mem, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	if !bytes.HasPrefix(mem, []byte("written\x00")) {
		t.Errorf("memory begins with %q", mem[:8])
	}
	copy(mem[size-10:], "mapped")
	must(t, unix.Msync(mem, unix.MS_SYNC))
	wantAt(t, f, size-10, "mapped")
	copy(mem[5000:], "unsynced")
	must(t, unix.Munmap(mem))
	must(t, f.Close())
	again, err := os.Open(f.Name())
	must(t, err)
	defer again.Close()
	wantAt(t, again, 5000, "unsynced")
	wantAt(t, again, size-10, "mapped")
}

// TestSeekBesideMapping looks for data and holes through a descriptor that is older than the
// stores.
func TestSeekBesideMapping(t *testing.T) {
	f := createFile(t, "mapped")
	const step, size = 64 << 10, 4 << 20
	must(t, f.Truncate(size))
	reader, err := os.Open(f.Name())
	must(t, err)
	defer reader.Close()
	mem, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(mem)) }()
	mem[2*step] = 1
	if off, err := unix.Seek(int(reader.Fd()), 0, unix.SEEK_DATA); err != nil || off > 2*step {
		t.Errorf("the first data lies at %d, %v; want it at %d or before", off, err, 2*step)
	}
	copy(mem, bytes.Repeat([]byte{1}, 4*step)) // fills one hole, and the start of the next
	if off, err := unix.Seek(int(reader.Fd()), 0, unix.SEEK_HOLE); err != nil || off < 4*step ||
		off == size && !cluster.LinuxBefore(6, 18) {
		t.Errorf("the first hole lies at %d, %v; want it at %d or soon after", off, err, 4*step)
	}
}

// TestMappedHole stores into holes through a mapping, and keeps the mapping. A program that copies
// the file meanwhile must find the bytes.
func TestMappedHole(t *testing.T) {
	f := createFile(t, "mapped")
	const size = 1 << 20
	must(t, f.Truncate(size))
	mem, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(mem)) }()
	look := func(f *os.File, at int64) {
		t.Helper()
		if off, err := unix.Seek(int(f.Fd()), 0, unix.SEEK_DATA); err != nil || off > at {
			t.Errorf("the first data lies at %d, %v; want it at %d or before", off, err, at)
		}
		if off, err := unix.Seek(int(f.Fd()), at, unix.SEEK_HOLE); err != nil || off < at+6 {
			t.Errorf("the next hole lies at %d, %v; want it behind %d", off, err, at+6)
		}
	}
	copy(mem[size/2:], "stored")
	look(f, size/2)
	must(t, f.Close()) // the mapping lives on
	if mustStat(t, f.Name()).Blocks == 0 {
		t.Error("the file has no blocks")
	}
	copy(mem[size/4:], "stored") // the close has written the other one back
	other, err := os.Open(f.Name())
	must(t, err)
	defer other.Close()
	look(other, size/4)
	for _, how := range []string{`cp "$0" "$0.copy"; cat "$0.copy"`,
		`cd "${0%/*}"; tar -Scf tar mapped; tar -xOf tar`} {
		copied, err := exec.Command("bash", "-ec", how, f.Name()).Output()
		if err != nil || !bytes.Equal(copied, mem) {
			t.Errorf("%s: %v, and the bytes are not there", how, err)
		}
	}
}

// TestPunchHole makes ranges read as zeros and leaves the rest.
func TestPunchHole(t *testing.T) {
	f := createFile(t, "punched")
	pattern := strings.Repeat("0123456789abcdef", 20000)
	writeAt(t, f, 0, pattern)
	size := int64(len(pattern))
	must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 5001, 200000))
	want := pattern[:5001] + strings.Repeat("\x00", 200000) + pattern[205001:]
	wantAt(t, f, 0, want)
	must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, size, 100000))
	wantSize(t, f, size)
	must(t, unix.Fallocate(int(f.Fd()), 0, size, 100000))
	wantSize(t, f, size+100000)
	wantAt(t, f, 0, want+strings.Repeat("\x00", 100000))
}

// TestAllocateTooMuch asks for twice the room that there is.
func TestAllocateTooMuch(t *testing.T) {
	f, err := os.Create(filepath.Join(newCheckDir(t), "file"))
	must(t, err)
	defer f.Close()
	var st unix.Statfs_t
	must(t, unix.Fstatfs(int(f.Fd()), &st))
	wantErr(t, "fallocate", unix.Fallocate(int(f.Fd()), 0, 0, int64(st.Bavail)*st.Bsize*2), unix.ENOSPC)
	info, err := f.Stat()
	must(t, err)
	if info.Size() != 0 {
		t.Errorf("the file has %d bytes afterwards", info.Size())
	}
}

// TestCopyRange copies inside the kernel, from one file to another.
func TestCopyRange(t *testing.T) {
	f := createFile(t, "from")
	to, err := os.Create(f.Name() + ".copy")
	must(t, err)
	defer to.Close()
	pattern := strings.Repeat("0123456789abcdef", 10000)
	writeAt(t, f, 0, pattern)
	in, out := int64(7), int64(3)
	for in < int64(len(pattern)) {
		n, err := unix.CopyFileRange(int(f.Fd()), &in, int(to.Fd()), &out, len(pattern), 0)
		must(t, err)
		if n == 0 {
			t.Fatal("copied nothing")
		}
	}
	wantAt(t, to, 0, "\x00\x00\x00"+pattern[7:])
}

// TestMapWhileAppending stores through a mapping while the file is open for appending too:
// the page goes where it was.
func TestMapWhileAppending(t *testing.T) {
	f := createFile(t, "mapped")
	writeAt(t, f, 0, "0123456789")
	log, err := os.OpenFile(f.Name(), os.O_RDWR|os.O_APPEND, 0)
	must(t, err)
	defer log.Close()
	for _, by := range []*os.File{f, log} {
		m, err := unix.Mmap(int(by.Fd()), 0, 10, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if by == log && err == unix.ENODEV {
			continue // Linux before 6.6
		}
		must(t, err)
		m[3] = 'x'
		must(t, unix.Msync(m, unix.MS_SYNC))
		must(t, unix.Munmap(m))
	}
	wantSize(t, f, 10)
	wantAt(t, f, 0, "012x456789")
	wantAt(t, log, 0, "012x456789")
}

// TestBlocks looks whether holes take no room, as programs that copy files ask.
func TestBlocks(t *testing.T) {
	f := createFile(t, "blocks")
	must(t, f.Truncate(1<<30))
	writeAt(t, f, 1<<29, "data")
	for range 2 {
		var st unix.Stat_t
		must(t, unix.Fstat(int(f.Fd()), &st))
		if st.Blocks == 0 || st.Blocks > 1000 {
			t.Errorf("a gigabyte with four bytes of data has %d blocks", st.Blocks)
		}
		must(t, f.Sync())
	}
}
