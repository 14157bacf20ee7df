package disktest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Image mounts a new filesystem of a kind that mkfs knows, until the test ends. It skips the test
// if this machine cannot do that.
func Image(t *testing.T, kind string, size int64) (dir string) {
	t.Helper()
	if _, err := exec.LookPath("mkfs." + kind); err != nil {
		t.Skipf("mkfs.%s is missing: install btrfs-progs or xfsprogs", kind)
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil || os.Geteuid() != 0 {
		t.Skip("mounting an image needs root and loop devices")
	}
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, size)); err != nil {
		t.Fatal(err)
	}
	Run(t, "mkfs."+kind, "-q", image)
	if out, err := exec.Command("mount", "-o", "loop", image, dir).CombinedOutput(); err != nil {
		t.Skipf("this kernel cannot mount %s: %s", kind, out)
	}
	t.Cleanup(func() {
		// a failed test may still use the mount
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Errorf("%s", out)
			Run(t, "umount", "--lazy", dir)
		}
	})
	return dir
}

// Fill uses up all free space of a disk. The returned function frees the space again.
func Fill(t *testing.T, dir string) (free func()) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "others"))
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{1 << 20, 4096, 4096} {
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, size))
		}
		if !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
		_ = f.Sync() // frees a little more space, or fails for lack of space
	}
	return func() {
		t.Helper()
		if err := errors.Join(f.Truncate(0), os.Remove(f.Name()), syncAll(f), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// syncAll syncs the filesystem of a file. A nearly full btrfs sometimes accepts a write, and finds
// no room when it writes the pages back. The next syncfs(2) reports that old failure once, even if
// fsync has reported it and the file is gone. A second call reports only new failures.
func syncAll(f *os.File) error {
	err := unix.Syncfs(int(f.Fd()))
	if errors.Is(err, unix.ENOSPC) {
		err = unix.Syncfs(int(f.Fd()))
	}
	return err
}

// Run runs a program, and fails the test if the program fails.
func Run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
}
