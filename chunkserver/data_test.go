package chunkserver

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// TestWriteAndRead uses real sockets, on which the servers answer large reads with sendfile.
func TestWriteAndRead(t *testing.T) {
	c := newCluster(t, 3)
	w := c.openForWriting()
	for _, n := range []int{1, 100, 3 << 20, 65536, 5 << 20} {
		check(t, w.append(n))
	}
	half := len(w.bytes) - 100_000
	for _, n := range []int{len(w.bytes), half} { // half: what a sync sees while appends go on
		receipts, err := w.chain.Sync(t.Context(), uint32(n), w.root(n))
		check(t, err)
		if len(receipts) != 3 {
			t.Fatalf("%d receipts", len(receipts))
		}
		for i, b := range receipts {
			r, rest, err := pki.ParseReceipt(b)
			check(t, err)
			if r.Server != c.servers[i].id || len(rest) != 0 {
				t.Errorf("receipt %d is of %s", i, r.Server)
			}
			check(t, c.key.CheckReceipt(&r, c.session, (*pki.ChunkHeader)(w.row.Header), lcfs.ChunkID(w.row.Id),
				int64(n), w.root(n)))
		}
	}
	w.chain.Close()
	check(t, c.openForWriting().append(10)) // on the same connections
	got := make([]byte, lcfs.MaxDataFrame)
	check(t, c.data.Read(t.Context(), w.row, 123, got, func(b []byte) error {
		if !bytes.Equal(b, w.bytes[123:][:len(b)]) {
			return errors.New("other bytes")
		}
		return nil
	}))
	if err := c.data.Read(t.Context(), w.row, uint32(len(w.bytes)), got[:1],
		func([]byte) error { return nil }); !errors.Is(err, lcfs.Unavailable) {
		t.Errorf("read behind the end: %v", err)
	}
}

func TestWrongRootIsNotSynced(t *testing.T) { memnet.Run(t, testWrongRootIsNotSynced) }

func testWrongRootIsNotSynced(t *testing.T) {
	c := newCluster(t, 2)
	w := c.openForWriting()
	check(t, w.append(100))
	if _, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), lcfs.Hash{1}); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("got %v", err)
	}
	if err := w.append(1); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("the failure does not stick: %v", err)
	}
}

func serverOf(err error) lcfs.ServerID {
	var e *lcfs.Error
	errors.As(err, &e)
	return e.Server
}

// Each server of a chain dies or falls silent in the middle of writing; the writer learns which.
func TestFailedServerIsNamed(t *testing.T) {
	for _, how := range []string{"killed", "stopped", "disk"} {
		for i := range 3 {
			t.Run(how+"-"+string(rune('1'+i)), func(t *testing.T) {
				t.Parallel()
				memnet.Run(t, func(t *testing.T) { testFailedServerIsNamed(t, how, i) })
			})
		}
	}
}

func testFailedServerIsNamed(t *testing.T, how string, i int) {
	c := newCluster(t, 3)
	w := c.openForWriting()
	check(t, w.append(1<<20))
	switch how {
	case "killed":
		c.gates[i].kill()
	case "stopped":
		c.gates[i].setStopped(true)
	case "disk":
		c.faults[i].Fail("store.sync", 0, nil)
	}
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	for err == nil && how != "disk" { // it may still have been answered
		err = w.append(1 << 20)
	}
	if err == nil || serverOf(err) != c.servers[i].id {
		t.Errorf("got %v, want the failure of %s", err, c.servers[i].id)
	}
	if how != "killed" {
		return
	}
	if _, err := c.data.Open(t.Context(), c.openChunk()); serverOf(err) != c.servers[i].id {
		t.Errorf("open: %v", err)
	}
}

func TestReadUsesAnotherReplica(t *testing.T) { memnet.Run(t, testReadUsesAnotherReplica) }

func testReadUsesAnotherReplica(t *testing.T) {
	c := newCluster(t, 3)
	w := c.openForWriting()
	check(t, w.append(1<<20))
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(t, err)
	path := filepath.Join(c.dirs[0], "chunks", "01", "0000000000000001.chunk")
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	_, err = f.WriteAt([]byte{^w.bytes[70_000]}, 70_000)
	check(t, errors.Join(err, f.Close()))

	got := make([]byte, 1<<20)
	var bad int
	read := func() error {
		return c.data.Read(t.Context(), w.row, 64, got, func(b []byte) error {
			if !bytes.Equal(b, w.bytes[64:]) {
				bad++
				return errors.New("does not open")
			}
			return nil
		})
	}
	check(t, read())
	if bad != 1 {
		t.Errorf("%d bad replicas seen, want the first", bad)
	}
	length, leaves, err := c.data.Leaves(t.Context(), w.row, "cs-1")
	check(t, err)
	if merkle.RootOf(merkle.BLAKE3, leaves) == w.root(int(length)) {
		t.Error("the server does not see that its file has changed")
	}
	_, leaves, err = c.data.Leaves(t.Context(), w.row, "cs-2")
	check(t, err)
	if merkle.RootOf(merkle.BLAKE3, leaves) != w.root(len(w.bytes)) {
		t.Error("wrong leaves of a good replica")
	}

	c.gates[1].setStopped(true)
	check(t, read())            // from the third
	c.gates[2].cutConnections() // idle connections break; nobody notices
	check(t, read())
	c.gates[1].kill()
	c.gates[2].kill()
	if err := read(); !errors.Is(err, lcfs.Unavailable) {
		t.Errorf("two of three gone, one bad: %v", err)
	}
}

func TestAllReplicasBad(t *testing.T) { memnet.Run(t, testAllReplicasBad) }

func testAllReplicasBad(t *testing.T) {
	c := newCluster(t, 2)
	w := c.openForWriting()
	check(t, w.append(100))
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(t, err)
	err = c.data.Read(t.Context(), w.row, 64, make([]byte, 100), func([]byte) error { return errors.New("no") })
	if !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("got %v", err)
	}
}

// TestReadGathersLeaves reads a chunk whose replicas are damaged in two neighbouring leaves.
func TestReadGathersLeaves(t *testing.T) { memnet.Run(t, testReadGathersLeaves) }

func testReadGathersLeaves(t *testing.T) {
	c := newCluster(t, 2)
	w := c.openForWriting()
	check(t, w.append(300_000))
	length, root := uint32(len(w.bytes)), w.root(len(w.bytes))
	_, err := w.chain.Sync(t.Context(), length, root)
	check(t, err)
	header, err := seal.ParseHeader(w.row.Header)
	check(t, err)
	for i := range 2 {
		s := c.servers[i]
		_, err := s.executeOrder(t.Context(), &wire.Order{Body: &wire.Order_Finalize{Finalize: &wire.Finalize{
			Chunk: w.row.Id, Salt: header.Salt[:], Epoch: 7, Length: length, Root: root[:],
		}}})
		check(t, err)
		path := filepath.Join(c.dirs[i], "chunks", "01", "0000000000000001.chunk")
		b, err := os.ReadFile(path)
		check(t, err)
		b[(i+2)*lcfs.LeafSize+i-1]++ // on both sides of the border
		check(t, os.WriteFile(path, b, 0o600))
	}
	w.row.Length, w.row.Root = length, root[:]
	for _, at := range []lcfs.Range{{Off: 64, Len: int64(length) - 64},
		{Off: 2*lcfs.LeafSize - 10, Len: lcfs.LeafSize + 20}} {
		want := w.bytes[at.Off:at.End()]
		check(t, c.data.Read(t.Context(), w.row, uint32(at.Off), make([]byte, at.Len), func(b []byte) error {
			if !bytes.Equal(b, want) {
				return errors.New("does not open")
			}
			return nil
		}))
	}
}

// Unauthenticated connections take no slots from peers that have a ticket.
func TestStrangersTakeNoPlace(t *testing.T) { memnet.Run(t, testStrangersTakeNoPlace) }

func testStrangersTakeNoPlace(t *testing.T) {
	c := newCluster(t, 1, func(cfg *Config) { cfg.Connections = 2 })
	for range maxStrangers + 10 {
		conn, err := memnet.Of(t).Dial(t.Context(), c.servers[0].Addr())
		check(t, err)
		defer conn.Close()
	}
	w := c.openForWriting()
	check(t, w.append(1000))
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(t, err)
	w.chain.Close()
}

// The server refuses every operation that the capability does not allow.
func TestCapabilities(t *testing.T) { memnet.Run(t, testCapabilities) }

func testCapabilities(t *testing.T) {
	c := newCluster(t, 2)
	w := c.openForWriting()
	check(t, w.append(1000))
	_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(t, err)
	w.chain.Close()
	header, err := seal.ParseHeader(w.row.Header)
	check(t, err)
	other := header
	other.Salt = lcfs.NewSalt()
	for name, change := range map[string]func(*pki.Capability){
		"other chunk": func(k *pki.Capability) { k.Header = pki.ChunkHeader(other.Append(nil)) },
		"range":       func(k *pki.Capability) { k.MaxLen = 99 },
		"operation":   func(k *pki.Capability) { k.Ops = pki.OpSync },
		"server":      func(k *pki.Capability) { k.Server = "cs-2" },
		"session":     func(k *pki.Capability) { k.Session[0]++ },
		"expired":     func(k *pki.Capability) { k.Expiry = time.Now().UnixMilli() - 1 },
		"changed":     func(*pki.Capability) {},
		"replica":     func(k *pki.Capability) { k.Epoch++ },
		"good":        func(*pki.Capability) {},
	} {
		k := c.capability(header, "cs-1")
		change(&k)
		sign := func() ([]byte, pki.ReceiptKey) {
			capability, key := c.serverKey("cs-1").Capability(k)
			if name == "changed" { // as only the masters can sign it
				capability[len(capability)-1] ^= 1
			}
			return capability, key
		}
		capability, key := sign()
		row := &wire.ChunkRow{Id: w.row.Id, Header: w.row.Header, Replicas: []*wire.Replica{
			{Server: "cs-1", Epoch: 7, State: uint32(meta.ReplicaWriting), Capability: capability, ReceiptKey: key[:]},
		}}
		err := c.data.Read(t.Context(), row, 64, make([]byte, 36), func([]byte) error { return nil })
		if errors.Is(err, lcfs.Unauthenticated) != (name != "good" && name != "replica") {
			// readers check the bytes themselves
			t.Errorf("read with %s: %v", name, err)
		}
		if name == "good" || name == "replica" {
			continue // the chunk exists
		}
		row = c.openChunk()
		fresh, err := seal.ParseHeader(row.Header)
		check(t, err)
		k = c.capability(fresh, "cs-1")
		change(&k)
		capability, key = sign()
		row.Replicas = []*wire.Replica{{Server: "cs-1", Epoch: 7, State: uint32(meta.ReplicaWriting),
			Capability: capability, ReceiptKey: key[:]}}
		chain, err := c.data.Open(t.Context(), row)
		if err == nil {
			err = chain.Append(64, make([]byte, 100))
			if err == nil {
				select {
				case <-chain.Failed():
					err = chain.Err()
				case <-time.After(time.Minute):
				}
			}
			chain.Close()
		}
		if !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("write with %s: %v", name, err)
		}
	}
}

// The second server must not trust the first: a capability is checked there too.
func TestCapabilityOfTheNextServer(t *testing.T) { memnet.Run(t, testCapabilityOfTheNextServer) }

func testCapabilityOfTheNextServer(t *testing.T) {
	c := newCluster(t, 2)
	row := c.openChunk()
	second := row.Replicas[1].Capability
	second[len(second)-1] ^= 1
	if _, err := c.data.Open(t.Context(), row); !errors.Is(err, lcfs.Unauthenticated) || serverOf(err) != "cs-2" {
		t.Errorf("got %v", err)
	}
}

func TestCopy(t *testing.T) { memnet.Run(t, testCopy) }

func testCopy(t *testing.T) {
	c := newCluster(t, 3)
	row := c.openChunk()
	row.Replicas = row.Replicas[:2]
	chain, err := c.data.Open(t.Context(), row)
	check(t, err)
	w := &written{row: row, bytes: bytes.Clone(row.Header), chain: chain}
	check(t, w.append(3<<20))
	length, root := uint32(len(w.bytes)), w.root(len(w.bytes))
	_, err = chain.Sync(t.Context(), length, root)
	check(t, err)
	header, err := seal.ParseHeader(row.Header)
	check(t, err)
	for i := range 2 {
		s := c.servers[i]
		_, err := s.executeOrder(t.Context(), &wire.Order{Body: &wire.Order_Finalize{Finalize: &wire.Finalize{
			Chunk: row.Id, Salt: header.Salt[:], Epoch: 7, Length: length, Root: root[:],
		}}})
		check(t, err)
		path := filepath.Join(c.dirs[i], "chunks", "01", "0000000000000001.chunk")
		b, err := os.ReadFile(path)
		check(t, err)
		b[100_000*(i+5)]++ // another leaf in each
		check(t, os.WriteFile(path, b, 0o600))
	}
	order := &wire.Order{Body: &wire.Order_Copy{Copy: &wire.Copy{
		Chunk: row.Id, Header: row.Header, Epoch: 8, Length: length, Root: root[:], Sources: row.Replicas,
	}}}
	for range 2 {
		if _, err = c.servers[2].executeOrder(t.Context(), order); err != nil {
			t.Fatal(err)
		}
	}
	c.checkDiskHasChunk(2, 1, root)
	all := int64(merkle.LeafCount(int64(length)))
	if n := &c.servers[2].counts; n.fetched.Load() != all || n.bad.Load() != 1 {
		t.Fatalf("fetched %d leaves of %d, and %d were bad", n.fetched.Load(), all, n.bad.Load())
	}

	// The source was told, looks for itself, and is repaired with the one leaf that it lacks.
	s := c.servers[0]
	s.scrubReplica(<-s.store.ToCheck(), nil)
	told := map[*store.Replica]time.Time{}
	if d := s.unreportedDamage(told); len(d) != 1 || d[0].ID != 1 || len(s.unreportedDamage(told)) != 0 {
		t.Errorf("damages: %v", d)
	}
	order.GetCopy().Epoch, order.GetCopy().Sources = 9, row.Replicas[1:2]
	_, err = s.executeOrder(t.Context(), order)
	check(t, err)
	c.checkDiskHasChunk(0, 1, root)
	if n, u := s.counts.fetched.Load(), s.store.Usage(); n != 1 || u.Damaged != 0 {
		t.Errorf("fetched %d leaves for one that was bad, and left %d damaged replicas", n, u.Damaged)
	}

	// Damage of the new replica is news.
	check(t, os.Truncate(filepath.Join(c.dirs[0], "chunks", "01", "0000000000000001.chunk"), 0))
	r, err := s.store.Get(1)
	check(t, err)
	s.scrubReplica(r, nil)
	if d := s.unreportedDamage(told); len(d) != 1 {
		t.Errorf("damages: %v", d)
	}
}

// checkDiskHasChunk checks that a server's disk has a chunk with this root.
func (c *cluster) checkDiskHasChunk(server int, chunk lcfs.ChunkID, root lcfs.Hash) {
	c.t.Helper()
	r, err := c.servers[server].store.Get(chunk)
	check(c.t, err)
	tree, _, leaves, err := r.ReadBack()
	check(c.t, err)
	if merkle.RootOf(tree, leaves) != root {
		c.t.Errorf("server %d has not what was committed", server)
	}
}
