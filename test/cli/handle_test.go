package cli

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// TestHandles opens files by handles that were taken before the mount ended, as NFS servers do for
// their clients.
func TestHandles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root may open files by their handles")
	}
	h := newHome(t)
	point := h.mount(t, "m")
	must(t, os.MkdirAll(point+"/some/where", 0o755))
	h.write(t, "m/some/where/file", "text")
	h.write(t, "m/gone", "")
	handles := map[string]unix.FileHandle{}
	for _, name := range []string{".", "some/where", "some/where/file", "gone"} {
		handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, filepath.Join(point, name), 0)
		must(t, err)
		handles[name] = handle
	}
	must(t, os.Remove(point+"/gone"))
	h.run(t, "umount", point)
	h.mount(t, "m")

	at, err := os.Open(point)
	must(t, err)
	for name, handle := range handles {
		fd, err := unix.OpenByHandleAt(int(at.Fd()), handle, unix.O_RDONLY)
		if name == "gone" {
			if !errors.Is(err, unix.ESTALE) {
				t.Errorf("a file that was removed: %v, want ESTALE", err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		f := os.NewFile(uintptr(fd), name)
		got, err := f.Stat()
		must(t, err)
		want, err := os.Stat(filepath.Join(point, name))
		must(t, err)
		if !os.SameFile(got, want) {
			t.Errorf("%s is another file", name)
		}
		must(t, f.Close())
	}
	known := handles["some/where/file"]
	for _, number := range []uint64{7, 1 << 40, 1<<48 + 1, 1<<63 + 1, 65534<<48 + 1, 65535<<48 + 7, 1<<64 - 1} {
		handle := slices.Clone(known.Bytes())
		binary.NativeEndian.PutUint32(handle, uint32(number>>32)) // struct fuse_inode_handle, in the kernel's fs/fuse
		binary.NativeEndian.PutUint32(handle[4:], uint32(number))
		made := unix.NewFileHandle(known.Type(), handle)
		if _, err := unix.OpenByHandleAt(int(at.Fd()), made, unix.O_RDONLY); !errors.Is(err, unix.ESTALE) {
			t.Errorf("a handle of inode %x, which does not exist: %v, want ESTALE", number, err)
		}
	}
	must(t, at.Close())
	h.run(t, "umount", point)
}
