package chunkserver

import (
	"testing"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// writeAndReadBack has a mount write something, and read it again.
func (c *cluster) writeAndReadBack() *written {
	c.t.Helper()
	w := c.openForWriting()
	check(c.t, w.append(100_000))
	_, err := w.chain.Sync(c.t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(c.t, err)
	check(c.t, c.read(w))
	return w
}

func (c *cluster) read(w *written) error {
	return c.data.Read(c.t.Context(), w.row, 0, make([]byte, len(w.bytes)), func([]byte) error { return nil })
}

// TestEndedSession ends a mount's session while a chunk is open: its connections are closed and it
// gets no others, although its tickets have not expired. Another mount and the chains between
// servers go on, and so does this mount in its next session.
func TestEndedSession(t *testing.T) { memnet.Run(t, testEndedSession) }

func testEndedSession(t *testing.T) {
	c := newCluster(t, 2)
	w := c.writeAndReadBack()
	other := &cluster{t: t, cid: c.cid, key: c.key, session: lcfs.NewSessionID(), servers: c.servers, chunks: 100}
	other.data = client.NewData(client.Config{CID: c.cid, Network: memnet.Of(t)})
	defer other.data.Close()
	other.data.SetServers(other.serverList(lcfs.RoleClient))
	theirs := other.writeAndReadBack()

	server := c.serverList(lcfs.RoleClient).Servers[0]
	raw, err := memnet.Of(t).Dial(t.Context(), server.Addr)
	check(t, err)
	defer raw.Close()
	greeted, err := wire.ConnectData(raw, c.cid, server.Ticket, [32]byte(server.Secret))
	check(t, err)

	for _, s := range c.servers {
		// The second is what chunkservers have in their tickets: a client may call its session so.
		s.endSessions([][]byte{c.session[:], make([]byte, len(c.session)), []byte("short")})
	}
	select {
	case <-w.chain.Failed():
	case <-time.After(time.Minute):
		t.Fatal("its chain stays open")
	}
	if err := c.read(w); lcfs.KindOf(err) != lcfs.Unauthenticated {
		t.Errorf("reading gives %v", err)
	}
	if _, err := c.data.Open(t.Context(), c.openChunk()); lcfs.KindOf(err) != lcfs.Unauthenticated {
		t.Errorf("opening a chunk gives %v", err)
	}
	f := wire.Frame{Op: wire.OpRead, Chunk: lcfs.ChunkID(w.row.Id), ID: 1, Count: 1}
	check(t, greeted.WriteFrame(f, w.row.Replicas[0].Capability))
	if f, err := greeted.ReadFrame(time.Minute); err == nil {
		t.Errorf("a connection that was made just before is answered: %v", f)
	}

	check(t, theirs.append(1000))
	_, err = theirs.chain.Sync(t.Context(), uint32(len(theirs.bytes)), theirs.root(len(theirs.bytes)))
	check(t, err)
	c.renewSession(w.row)
	check(t, c.read(w))
	c.writeAndReadBack()
}
