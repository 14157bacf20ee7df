package chunkserver

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestFarReads sends many reads on few connections. Each gets its own answer, also behind a
// refusal.
func TestFarReads(t *testing.T) { memnet.Run(t, testFarReads) }

func testFarReads(t *testing.T) {
	c := newCluster(t, 1)
	w := c.openForWriting()
	check(t, w.append(1<<20))
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(t, err)
	dialSlowly := func(ctx context.Context, addr string) (net.Conn, error) {
		time.Sleep(5 * time.Millisecond)
		return memnet.Of(t).Dial(ctx, addr)
	}
	far := client.NewData(client.Config{CID: c.cid, ConnectEarly: true, Network: client.Network{Dialer: dialSlowly}})
	defer far.Close()
	far.SetServers(c.serverList(lcfs.RoleClient))
	read := func(off, size int) {
		got := make([]byte, size)
		err := far.Read(t.Context(), w.row, uint32(off), got, func([]byte) error { return nil })
		inside := off+size <= len(w.bytes)
		if inside != (err == nil) || inside && !bytes.Equal(got, w.bytes[off:][:size]) {
			t.Errorf("%d bytes at %d are wrong: %v", size, off, err)
		}
	}
	read(100, 100)
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() { read(i*12_000, 1000<<(i%9)) })
	}
	all.Wait()
}
