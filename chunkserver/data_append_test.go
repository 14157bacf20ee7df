package chunkserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// TestChangedAppend flips one bit of an append on its way to the first or second server. That
// server neither writes nor forwards the append, and the earlier bytes can still be finalized, with
// or without the same bytes as redo.
func TestChangedAppend(t *testing.T) { memnet.Run(t, testChangedAppend) }

func testChangedAppend(t *testing.T) {
	for at := range 2 {
		for _, redo := range []bool{false, true} {
			c := newCluster(t, 2)
			w := c.openForWriting()
			check(t, w.append(100_000))
			length := len(w.bytes)
			_, err := w.chain.Sync(t.Context(), uint32(length), w.root(length))
			check(t, err)
			changed := false
			c.gates[at].tamper(func(b []byte) {
				if !changed && len(b) > 10_000 {
					b[len(b)/2] ^= 1
					changed = true
				}
			})
			check(t, w.append(100_000))
			select {
			case <-w.chain.Failed():
			case <-time.After(time.Minute):
				t.Fatalf("changed on the way to server %d, it is written", at)
			}
			if err := w.chain.Err(); !errors.Is(err, lcfs.Corrupt) || serverOf(err) != c.servers[at].id {
				t.Errorf("changed on the way to server %d: %v", at, err)
			}
			order := &wire.Finalize{Chunk: w.row.Id, Salt: saltOf(w.row.Header), Epoch: 7, Length: uint32(length)}
			if redo {
				order.RedoOff, order.Redo, order.Length = uint32(length), w.bytes[length:], uint32(len(w.bytes))
			}
			root := w.root(int(order.Length))
			order.Root = root[:]
			for i, s := range c.servers {
				r, err := s.store.Get(lcfs.ChunkID(w.row.Id))
				check(t, err)
				if n := r.Length(); i >= at && n != uint32(length) {
					t.Errorf("changed on the way to server %d: server %d has %d bytes of %d", at, i, n, length)
				}
				_, err = s.executeOrder(t.Context(), &wire.Order{Body: &wire.Order_Finalize{Finalize: order}})
				check(t, err)
				c.checkDiskHasChunk(i, lcfs.ChunkID(w.row.Id), root)
			}
		}
	}
}

// TestServersWithoutRoots writes through servers that say, as those of the first release, that they
// have no features.
func TestServersWithoutRoots(t *testing.T) { memnet.Run(t, testServersWithoutRoots) }

func testServersWithoutRoots(t *testing.T) {
	c := newCluster(t, 2)
	welcomes := 0
	for _, g := range c.gates {
		g.tamper(func(b []byte) {
			if len(b) == 32 && bytes.HasPrefix(b, []byte("LCFSDATA")) {
				binary.BigEndian.PutUint32(b[12:], 0)
				welcomes++
			}
		})
	}
	w := c.openForWriting()
	for _, n := range []int{100, 100_000, 2 * lcfs.MaxAppend} {
		check(t, w.append(n))
		_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
		check(t, err)
	}
	if welcomes != 2 {
		t.Errorf("%d servers had no features", welcomes)
	}
}

// TestOnlyRefillReplaces: a mount's capability destroys no replica, whatever its epoch is.
func TestOnlyRefillReplaces(t *testing.T) { memnet.Run(t, testOnlyRefillReplaces) }

func testOnlyRefillReplaces(t *testing.T) {
	c := newCluster(t, 1)
	w, s := c.openForWriting(), c.servers[0]
	h, err := seal.ParseHeader(w.row.Header)
	check(t, err)
	later := &chain{s: s, frame: wire.Frame{Chunk: h.Chunk}, allowed: c.capability(h, s.id)}
	later.allowed.Epoch++
	if _, err := later.createReplica(merkle.BLAKE3); !errors.Is(err, lcfs.Exist) {
		t.Errorf("without OpReplace: %v", err)
	}
	later.allowed.Ops |= pki.OpReplace
	s.copying.Store(w.row.Id, true)
	if _, err := later.createReplica(merkle.BLAKE3); !errors.Is(err, lcfs.Busy) {
		t.Errorf("during a copy: %v", err)
	}
	s.copying.Delete(w.row.Id)
	_, err = later.createReplica(merkle.BLAKE3)
	check(t, err)
}
