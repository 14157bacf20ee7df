package disktest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOldFailure has a filesystem accept a write, and find no room when it writes the pages back.
// Btrfs does that only now and then; an image on a disk that is too small does it every time.
func TestOldFailure(t *testing.T) {
	small, dir := t.TempDir(), t.TempDir()
	if err := unix.Mount("tmpfs", small, "tmpfs", 0, "size=24m"); err != nil {
		t.Skip("mounting needs root: ", err)
	}
	t.Cleanup(func() { Run(t, "umount", "--lazy", small) })
	image := filepath.Join(small, "image")
	if out, err := exec.Command("sh", "-c", `mkfs.ext4 -q -O ^has_journal -E lazy_itable_init=0,nodiscard "$1" 64M &&
mount -o loop "$1" "$2"`, "sh", image, dir).CombinedOutput(); err != nil {
		t.Skipf("this machine cannot mount an image: %s", out)
	}
	t.Cleanup(func() { Run(t, "umount", dir) })
	f, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(make([]byte, 40<<20)); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); !errors.Is(err, unix.ENOSPC) {
		t.Skip("this kernel's loop device does not pass on the lack of room: ", err)
	}
	Run(t, "mount", "-o", "remount,size=100m", small)
	if err := errors.Join(f.Truncate(0), syncAll(f)); err != nil {
		t.Error("with room again: ", err)
	}
}
