package chunkserver

import (
	"errors"
	"testing"

	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// newOneProcess returns servers that share their process with the mount.
func newOneProcess(t *testing.T, servers int) *cluster {
	network := memnet.Of(t)
	network.Handoffs = client.NewHandoffs()
	c := newCluster(t, servers, func(cfg *Config) { cfg.Network = network })
	c.data.Close()
	c.data = client.NewData(client.Config{CID: c.cid, Network: network})
	c.bypassGates()
	return c
}

// handOver appends n bytes, of which it changes the one at wrong after hashing, unless that is 0.
// It reports whether the server has got the buffer itself.
func (w *written) handOver(n, wrong int) (handed bool, err error) {
	p, off, tree := randomBytes(n), len(w.bytes), merkle.NewTree(merkle.BLAKE3)
	w.bytes = append(w.bytes, p...)
	if tree.Write(w.bytes); wrong > 0 {
		p[wrong]++
	}
	spare, err := w.chain.HandOver(uint32(off), p, tree)
	clear(spare[:n]) // which is ours
	return &spare[:1][0] != &p[0], err
}

func (w *written) syncAll(t *testing.T) error {
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	return err
}

func TestHandOver(t *testing.T) { memnet.Run(t, testHandOver) }

func testHandOver(t *testing.T) {
	c := newOneProcess(t, 2)
	for range 2 { // the second chain may reuse the connection
		w := c.openForWriting()
		for _, n := range []int{1, lcfs.LeafSize, 300_000, 300_000, 300_000, 300_000, 300_000, 300_000} {
			if handed, err := w.handOver(n, 0); err != nil || !handed {
				t.Fatalf("%d bytes: handed %v, %v", n, handed, err)
			}
		}
		check(t, errors.Join(w.append(1000), w.syncAll(t)))
		for _, s := range c.servers {
			_, leaves, err := c.data.Leaves(t.Context(), w.row, s.id)
			if err != nil || merkle.RootOf(merkle.BLAKE3, leaves) != w.root(len(w.bytes)) {
				t.Errorf("%s has other bytes on its disk: %v", s.id, err)
			}
		}
		w.chain.Close()
	}
}

// TestBytesThatTravelAreHashed changes a byte on its way to another process, and to the second
// server of a chain.
func TestBytesThatTravelAreHashed(t *testing.T) { memnet.Run(t, testBytesThatTravelAreHashed) }

func testBytesThatTravelAreHashed(t *testing.T) {
	for _, c := range []*cluster{newCluster(t, 1), newOneProcess(t, 2)} {
		w := c.openForWriting()
		if _, err := w.handOver(300_000, 100_000); errors.Join(err, w.syncAll(t)) == nil {
			t.Errorf("%d servers give receipts for wrong bytes", len(c.servers))
		}
	}
}

// TestHandOverToFailedServer wants an error, and no wait for room in the inbox.
func TestHandOverToFailedServer(t *testing.T) { memnet.Run(t, testHandOverToFailedServer) }

func testHandOverToFailedServer(t *testing.T) {
	c := newOneProcess(t, 1)
	w := c.openForWriting()
	c.faults[0].Fail("chunkserver.append", 0, nil)
	for range 10 {
		if _, err := w.handOver(1000, 0); err != nil {
			return
		}
	}
	t.Error("the chain takes more bytes than its inbox holds")
}

func TestFrameWithoutParcel(t *testing.T) {
	for _, inbox := range []*client.Inbox{nil, {}} {
		if err := (&chain{inbox: inbox}).appendHanded(wire.Frame{}, nil); !errors.Is(err, lcfs.Invalid) {
			t.Error(err)
		}
	}
}
