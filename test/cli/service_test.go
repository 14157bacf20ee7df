package cli

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestServices starts and stops a master, a chunkserver and a mount as systemd does with
// Type=notify: each says when it can be used, that it ends, and that this may take a while, or why
// it fails. A mount in the background, which is no service, says nothing.
func TestServices(t *testing.T) {
	h := newHome(t)
	manager := newManager(t, h)
	h.env = append(h.env, "NOTIFY_SOCKET="+manager.LocalAddr().String())
	serving := func(name, does string, args ...string) (stop func()) {
		t.Helper()
		cmd := h.serve(t, name, args...)
		manager.hears(t, "READY=1", "STATUS="+does)
		return func() {
			t.Helper()
			must(t, cmd.Process.Signal(syscall.SIGTERM))
			manager.hears(t, "STOPPING=1", "EXTEND_TIMEOUT_USEC=")
			must(t, cmd.Wait())
		}
	}
	stopMaster := serving("master", "serving at 127.0.0.1:0", "master", "--init", "--data-dir", "@/data/master")
	addr := h.master(t)
	stopChunkserver := serving("chunkserver", "serving "+h.path("@/disk"), "chunkserver", "--disk", "@/disk", "--join",
		h.run(t, "token", "create", "--role", "chunkserver"))

	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	h.run(t, "mount", "--join", h.run(t, "token", "create", "--role", "client"), point)
	h.run(t, "umount", point)
	cmd := h.command("mount", "-f", "--master", addr, point)
	must(t, cmd.Start())
	manager.hears(t, "READY=1", "STATUS=mounted at "+point)
	must(t, os.WriteFile(filepath.Join(point, "a"), []byte("a"), 0o600))
	must(t, cmd.Process.Signal(syscall.SIGTERM))
	manager.hears(t, "STOPPING=1", "EXTEND_TIMEOUT_USEC=")
	must(t, cmd.Wait())

	stopChunkserver()
	stopMaster()
	why := strings.TrimPrefix(h.refused(t, 1, "master", "--data-dir", "@/nothing"), "lcfs: ")
	manager.hears(t, "STATUS="+strings.ReplaceAll(why, "@", h.dir))
}

// manager is the socket at which a service manager listens.
type manager struct{ *net.UnixConn }

func newManager(t *testing.T, h *home) manager {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: h.path("@/notify"), Net: "unixgram"})
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return manager{conn}
}

// hears waits for the next message, which has to have all these lines; of one that ends in "=" any
// value will do.
func (m manager) hears(t *testing.T, lines ...string) {
	t.Helper()
	const patience = 2 * time.Minute
	b := make([]byte, 4096)
	must(t, m.SetReadDeadline(time.Now().Add(patience)))
	n, err := m.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("no message with %q", lines)
	}
	must(t, err)
	for _, line := range lines {
		if said := "\n" + string(b[:n]) + "\n"; !strings.Contains(said, "\n"+line+"\n") &&
			!(strings.HasSuffix(line, "=") && strings.Contains(said, "\n"+line)) {
			t.Errorf("the service says %q, want %q", b[:n], line)
		}
	}
}
