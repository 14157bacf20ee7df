package chunkserver

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// writeNearby has a mount on the servers' machine write a chunk, and wait until it has its file.
func (c *cluster) writeNearby(n int) *written {
	c.t.Helper()
	c.bypassGates()
	w := c.openForWriting()
	check(c.t, w.append(n))
	_, err := w.chain.Sync(c.t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(c.t, err)
	w.row.Synced = uint32(len(w.bytes))
	for !c.data.ReadNear(w.row, 0, make([]byte, 1)) {
		if c.t.Context().Err() != nil {
			c.t.Fatal("its servers do not give the file")
		}
		runtime.Gosched()
	}
	return w
}

// checkRead wants the right bytes from any replica.
func (c *cluster) checkRead(w *written, off, n int) {
	c.t.Helper()
	got, want := make([]byte, n), w.bytes[off:][:n]
	check(c.t, c.data.Read(c.t.Context(), w.row, uint32(off), got, func(b []byte) error {
		if !bytes.Equal(b, want) {
			return errors.New("other bytes")
		}
		return nil
	}))
	if !bytes.Equal(got, want) {
		c.t.Error("bytes that were refused are taken")
	}
}

// TestReadWithoutServer reads a replica on the same machine although its server does nothing.
func TestReadWithoutServer(t *testing.T) {
	c := newCluster(t, 1)
	w := c.writeNearby(3 << 20)
	c.faults[0].Fail("chunkserver.read", 0, nil)
	c.checkRead(w, 1000, 2<<20)
	got := make([]byte, 4096)
	if !c.data.ReadNear(w.row, 70_000, got) || !bytes.Equal(got, w.bytes[70_000:][:4096]) {
		t.Error("a few bytes of it are not at hand")
	}
	w.row.Synced = 70_000
	if c.data.ReadNear(w.row, 69_000, got) {
		t.Error("what not all replicas have is taken from one")
	}
}

// TestFileOfAnotherServer has a server hang, or another process listen in its place. The next
// server has the file, too.
func TestFileOfAnotherServer(t *testing.T) {
	c := newCluster(t, 2)
	socket := c.servers[0].local.Addr().String()
	check(t, c.servers[0].local.Close())
	l, err := net.Listen("unix", socket)
	check(t, err)
	defer l.Close()
	w := c.writeNearby(100_000)
	c.checkRead(w, 64, 100_000)
}

// TestReadFileThatWentBad reads while a mount has a replica's file that is damaged, cut, or of a
// replica that was erased: another one has the bytes.
func TestReadFileThatWentBad(t *testing.T) {
	path := func(c *cluster, i int) string {
		return filepath.Join(c.dirs[i], "chunks", "01", "0000000000000001.chunk")
	}
	for name, harm := range map[string]func(c *cluster, w *written, i int) error{
		"damaged": func(c *cluster, w *written, i int) error {
			f, err := os.OpenFile(path(c, i), os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			defer f.Close()
			_, err = f.WriteAt([]byte{^w.bytes[70_000]}, 70_000)
			return err
		},
		"cut": func(c *cluster, _ *written, i int) error { return os.Truncate(path(c, i), 70_000) },
		"erased": func(c *cluster, w *written, i int) error {
			return c.servers[i].store.Erase(lcfs.ChunkID(w.row.Id), lcfs.Salt(saltOf(w.row.Header)), 7)
		},
	} {
		for i := range 2 { // the mount has the file of one of them
			t.Run(name, func(t *testing.T) {
				c := newCluster(t, 2)
				w := c.writeNearby(1 << 20)
				check(t, harm(c, w, i))
				c.checkRead(w, 64, 1<<20)
			})
		}
	}
}

// TestFileIsRefused asks for a replica's file with what does not allow it, and over TCP.
func TestFileIsRefused(t *testing.T) {
	c := newCluster(t, 1)
	w := c.writeNearby(1000)
	header, err := seal.ParseHeader(w.row.Header)
	check(t, err)
	mount := c.serverList(lcfs.RoleClient).Servers[0]
	ask := func(network, addr string, change func(*pki.Capability)) (*os.File, error) {
		raw, err := net.Dial(network, addr)
		check(t, err)
		conn, err := wire.ConnectData(raw, c.cid, mount.Ticket, [32]byte(mount.Secret))
		check(t, err)
		defer conn.Close()
		k := c.capability(header, "cs-1")
		change(&k)
		capability, _ := c.serverKey("cs-1").Capability(k)
		f := wire.Frame{Op: wire.OpFile, Chunk: header.Chunk, Salt: header.Salt.Tag(), ID: 1}
		check(t, conn.WriteFrame(f, capability))
		if f, err = conn.ReadFrame(time.Minute); err != nil {
			return nil, err
		}
		p := make([]byte, f.Length)
		check(t, conn.ReadPayload(p, time.Minute))
		if f.Kind != 0 {
			err = wire.ParseFailure(f.Kind, p)
		}
		return conn.Descriptor(), err
	}
	local := c.servers[0].local.Addr().String()
	for name, change := range map[string]func(*pki.Capability){
		"session":   func(k *pki.Capability) { k.Session[0]++ },
		"range":     func(k *pki.Capability) { k.MaxLen = lcfs.MaxChunkSize - 1 },
		"operation": func(k *pki.Capability) { k.Ops = pki.OpSync },
	} {
		if f, err := ask("unix", local, change); f != nil || !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("%s: %v", name, err)
		}
	}
	good := func(*pki.Capability) {}
	if f, err := ask("tcp", c.servers[0].Addr(), good); f != nil || err == nil {
		t.Error("it is promised over TCP")
	}
	f, err := ask("unix", local, good)
	check(t, err)
	f.Close()
}
