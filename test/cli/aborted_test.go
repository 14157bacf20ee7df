package cli

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// TestAborted has the kernel abort a connection, as it does after a request timeout. The process
// keeps what was written, removes the dead mount and fails, so that its supervisor starts it again.
// An abort as part of an unmount is no failure.
func TestAborted(t *testing.T) {
	h := newHome(t)
	point := h.path("@/mnt")
	cmd, said := h.mountInForeground(t, point)
	abortConnection(t, point)
	_ = cmd.Wait()
	if cmd.ProcessState.ExitCode() != 1 || isMounted(t, point) ||
		!strings.Contains(said.String(), "the kernel has aborted the connection") {
		t.Fatalf("%v, still mounted: %v; it said %s", cmd.ProcessState, isMounted(t, point), said)
	}

	cmd, said = h.mountInForeground(t, point)
	wantContent(t, point+"/file", "written")
	cluster.Wait(t, "umount -f", func() error { return unix.Unmount(point, unix.MNT_FORCE) })
	if err := cmd.Wait(); err != nil {
		t.Errorf("after umount -f: %v; it said %s", err, said)
	}
}

// TestAbortedService aborts the mount of a service that another process serves. The service mounts
// again.
func TestAbortedService(t *testing.T) {
	h := newHome(t)
	h.mount(t, "first")
	manager, point := newManager(t, h), h.path("@/second")
	h.env = append(h.env, "NOTIFY_SOCKET="+manager.LocalAddr().String())
	service, _ := h.mountInForeground(t, point)
	manager.hears(t, "READY=1")
	abortConnection(t, point)
	manager.hears(t, "READY=1")
	wantContent(t, point+"/file", "written")
	must(t, errors.Join(service.Process.Signal(unix.SIGTERM), service.Wait()))
}

// abortConnection ends the connection of a mount while a program writes there.
func abortConnection(t *testing.T, point string) {
	t.Helper()
	f, err := os.Create(point + "/file")
	must(t, err)
	defer f.Close()
	_, err = f.WriteString("written")
	must(t, err)
	if err := unix.Unmount(point, unix.MNT_FORCE); err != unix.EBUSY {
		t.Fatalf("umount -f of a busy mount: %v", err)
	}
}

// mountInForeground returns when the mount is there. said is complete once the process has ended.
func (h *home) mountInForeground(t *testing.T, point string) (cmd *exec.Cmd, said *strings.Builder) {
	t.Helper()
	must(t, os.MkdirAll(point, 0o755))
	cmd, said = h.command("mount", "-f", point), &strings.Builder{}
	cmd.Stderr = said
	must(t, cmd.Start())
	cluster.Wait(t, "the mount", func() error {
		if !isMounted(t, point) {
			return os.ErrNotExist
		}
		return nil
	})
	return cmd, said
}

// TestRequestTimeout mounts where the kernel seems to limit the time of requests. The settings are
// files of the test's own, in a mount namespace.
func TestRequestTimeout(t *testing.T) {
	if _, err := os.Stat("/proc/sys/fs/fuse/default_request_timeout"); err != nil {
		t.Skip("this kernel has no such limit")
	}
	h := newHome(t)
	h.write(t, "settings/default_request_timeout", "20\n")
	h.write(t, "settings/max_request_timeout", "0\n")
	said, err := newTable(t, h)(`mount --bind settings /proc/sys/fs/fuse && mkdir mnt &&
		mount -t lcfs lcfs mnt && echo words >mnt/file && umount mnt`).CombinedOutput()
	if err != nil || !strings.Contains(string(said), "fs.fuse.default_request_timeout is 20") {
		t.Errorf("mount ends with %v, and says %s", err, said)
	}
}
