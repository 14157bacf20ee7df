package conformance

import (
	"bytes"
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// copyRange has the kernel copy n bytes between files, all of which must be there.
func copyRange(t *testing.T, src *os.File, off int64, dst *os.File, at int64, n int) {
	t.Helper()
	for n > 0 {
		done, err := unix.CopyFileRange(int(src.Fd()), &off, int(dst.Fd()), &at, n, 0)
		must(t, err)
		if done == 0 {
			t.Fatalf("%d bytes are not copied", n)
		}
		n -= done
	}
}

// TestCopyMapped copies what was written, stored through a mapping or synced, into a file of which
// the kernel has pages.
func TestCopyMapped(t *testing.T) {
	src, dst := createFile(t, "src"), createFile(t, "dst")
	const size = 3 << 20
	want := bytes.Repeat([]byte("0123456789abcdef"), size/16)
	_, err := src.Write(want)
	must(t, err)
	for _, synced := range []bool{false, true} {
		if synced {
			must(t, src.Sync())
		}
		mem, err := unix.Mmap(int(src.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		copy(mem[size/2:], "stored")
		copy(want[size/2:], "stored")
		_, err = dst.WriteAt(bytes.Repeat([]byte("x"), size), 0)
		must(t, err)
		wantAt(t, dst, size/2, "xxxx")
		copyRange(t, src, 5, dst, 1000, size-5)
		wantSize(t, dst, size+995)
		wantAt(t, dst, 999, "x"+string(want[5:]))
		must(t, unix.Munmap(mem))
		must(t, dst.Truncate(0))
	}
}

// TestCopyAttributes holds that a copy changes what a write does, and is refused where that
// makes no sense.
func TestCopyAttributes(t *testing.T) {
	src, dst := createFile(t, "src"), createFile(t, "dst")
	writeAt(t, src, 0, string(make([]byte, 100_000)))
	must(t, src.Sync())
	old := syscall.Timespec{Sec: 1000}
	must(t, syscall.UtimesNano(dst.Name(), []syscall.Timespec{old, old}))
	copyRange(t, src, 0, dst, 0, 100_000)
	if st := mustStat(t, dst.Name()); st.Mtim.Sec == old.Sec || st.Size != 100_000 {
		t.Errorf("mtime %v, size %d", st.Mtim, st.Size)
	}
	if os.Geteuid() == 0 { // else there is nobody else who may write to it
		must(t, dst.Chmod(0o755|os.ModeSetuid))
		runtime.LockOSThread()
		must(t, unix.Setfsuid(1234))
		copyRange(t, src, 0, dst, 0, 100_000)
		must(t, unix.Setfsuid(0))
		runtime.UnlockOSThread()
		if st := mustStat(t, dst.Name()); st.Mode&0o4000 != 0 {
			t.Errorf("mode %o after another has copied into it", st.Mode)
		}
	}
	_, err := unix.CopyFileRange(int(src.Fd()), new(int64), int(src.Fd()), new(int64), 100, 0)
	wantErr(t, "copy over itself", err, unix.EINVAL)
	end, err := os.OpenFile(dst.Name(), os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	defer end.Close()
	_, err = unix.CopyFileRange(int(src.Fd()), new(int64), int(end.Fd()), nil, 100, 0)
	wantErr(t, "copy with O_APPEND", err, unix.EBADF)
}
