package fs

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestNoSockets holds that neither a mount nor a chunkserver in the process of their master keeps a
// connection to it.
func TestNoSockets(t *testing.T) {
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	a, err := v.ops.Create(bg, lcfs.RootIno, "f", meta.TypeFile|0o644, 0, ops.Caller{})
	must(t, err)
	f, err := v.ops.Open(bg, a.Ino, false)
	must(t, err)
	must(t, v.ops.Write(bg, f, 0, make([]byte, 1<<20)))
	must(t, v.ops.FsyncFile(bg, f)) // so the chunkserver has come to its master

	conn, err := net.Dial("tcp", cfg.Masters[0])
	must(t, err)
	if countConnections(t, cfg.Masters[0]) == 0 {
		t.Fatal("this test sees no connection")
	}
	must(t, conn.Close())
	// somebody may just ask whether his certificate needs another
	for end := time.Now().Add(time.Minute); countConnections(t, cfg.Masters[0]) > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("somebody stays connected to the master")
		}
	}
	v.ops.Release(a.Ino)
	must(t, v.Close(bg))
}

// countConnections counts those to addr: state 01 in /proc/net/tcp, proc(5).
func countConnections(t *testing.T, addr string) (n int) {
	t.Helper()
	to, err := netip.ParseAddrPort(addr)
	must(t, err)
	ip := to.Addr().As4()
	remote := fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(ip[:]), to.Port())
	b, err := os.ReadFile("/proc/net/tcp")
	must(t, err)
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if f[2] == remote && f[3] == "01" {
			n++
		}
	}
	return n
}
