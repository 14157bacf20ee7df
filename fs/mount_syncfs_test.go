package fs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// ownNamespace is the variable that tells TestSyncfs that it has a mount namespace of its own.
const ownNamespace = "LCFS_TEST_OWN_NAMESPACE"

// TestSyncfs has a program call syncfs(2) on a mount of type fuseblk. The kernel passes the call to
// such a mount without FUSE_HAS_SYNCFS.
func TestSyncfs(t *testing.T) {
	if os.Getenv(ownNamespace) == "" {
		runInOwnNamespace(t)
		return
	}
	cfg, dir := newConfig(t), t.TempDir()
	cfg.Fault = new(fault.Set)
	cfg.Fault.Fail("fuse.block", 0, nil)
	v := openVolume(t, cfg)
	m, err := v.MountWith(dir, MountOptions{Source: attachLoopDevice(t)})
	must(t, err)
	t.Cleanup(m.Abandon)
	waitFor(t, v, true)
	run := func(script string) (string, error) {
		out, err := exec.Command("sh", "-ec", script, "sh", dir).CombinedOutput()
		return string(out), err
	}
	// on a busy machine, the mount may give up
	syncs := func() bool { _, err := run(`sync -f "$1"`); return err == nil }

	mapper, in := startMapping(t, filepath.Join(dir, "mapped"))
	_, err = run(`printf written >"$1/file"`)
	must(t, err)
	harness.Await(t, "syncfs to succeed", syncs)
	for name, want := range map[string]string{"file": "written", "mapped": "stored"} {
		a, err := v.ops.Lookup(bg, lcfs.RootIno, name)
		must(t, err)
		unsent, got := v.data.PendingBytes(a.Ino), make([]byte, len(want))
		if _, err := v.data.Read(bg, a.Ino, a.FID, 0, got, a.Size); err != nil || string(got) != want || unsent > 0 {
			t.Errorf("after syncfs, %s has %q, %v, and %d unsent bytes", name, got, err, unsent)
		}
	}
	must(t, in.Close())
	must(t, mapper.Wait())
	harness.Await(t, "syncfs to succeed", syncs)

	cfg.Fault.Fail("chunkio.commit", 0, lcfs.Invalid)
	if out, _ := run(`printf lost >"$1/new"; LC_ALL=C sync -f "$1"`); !strings.Contains(out, "Input/output error") {
		t.Errorf("syncfs of lost bytes says %q", out)
	}
	must(t, m.Unmount())
	if err := v.ops.SyncAll(bg); err == nil {
		t.Error("syncfs has used up the report of the loss")
	}
	_ = v.shutDown(bg) // Close would try to save the lost bytes
}

// runInOwnNamespace runs TestSyncfs in another process, whose mounts end with it.
func runInOwnNamespace(t *testing.T) {
	var name unix.Utsname
	var major, minor int
	must(t, unix.Uname(&name))
	_, _ = fmt.Sscanf(string(name.Release[:]), "%d.%d", &major, &minor)
	if major < 6 || major == 6 && minor < 18 {
		t.Skip("this kernel passes syncfs to no FUSE mount")
	}
	for _, device := range []string{"/dev/fuse", "/dev/loop-control"} {
		if _, err := os.Stat(device); (err != nil || os.Getuid() != 0) && os.Getenv("CI") == "" {
			t.Skip("this needs root and ", device)
		}
	}
	cmd := exec.Command("sh", "-c", harness.DropOtherMounts+`exec "$0" "$@"`, os.Args[0],
		"-test.run=^TestSyncfs$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), ownNamespace+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// attachLoopDevice returns the path of a new block device, which ends with its last user.
func attachLoopDevice(t *testing.T) string {
	open := func(path string) int {
		fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
		must(t, err)
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	disk := filepath.Join(t.TempDir(), "disk")
	must(t, os.WriteFile(disk, make([]byte, 64<<10), 0o600))
	control := open("/dev/loop-control")
	config := unix.LoopConfig{Fd: uint32(open(disk)), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for {
		n, err := unix.IoctlRetInt(control, unix.LOOP_CTL_GET_FREE)
		must(t, err)
		path := fmt.Sprint("/dev/loop", n)
		if err := unix.IoctlLoopConfigure(open(path), &config); err != unix.EBUSY { // another test was faster
			must(t, err)
			return path
		}
	}
}
