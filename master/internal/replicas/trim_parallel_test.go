package replicas

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// noPeers is the consensus.Stream of a master that is alone. Close closes the channel.
type noPeers chan struct{}

func (p noPeers) Accept() (net.Conn, error) { <-p; return nil, net.ErrClosed }
func (p noPeers) Close() error              { close(p); return nil }
func (p noPeers) Addr() net.Addr            { return &net.TCPAddr{} }

func (p noPeers) Dial(context.Context, lcfs.ServerID) (net.Conn, error) { return nil, net.ErrClosed }

// leadAlone begins a term with a real log and state, in which chunks should have two replicas.
func leadAlone(t *testing.T) *term.Term {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { machine.Close() })
	node, err := consensus.Open(consensus.Config{ID: "master", Dir: t.TempDir(), Stream: make(noPeers),
		SnapshotBytes: 1 << 20}, machine)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	if err := node.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	for _, leads, _ := node.Leader(); !leads; _, leads, _ = node.Leader() {
		<-node.Changes()
	}
	now := term.New(t.Context(), term.Config{State: machine, Node: node, Log: log})
	t.Cleanup(now.Stop)
	mustPropose(t, now, &state.Init{Cluster: state.Cluster{Incarnation: 1,
		Settings: state.Settings{Replicas: 2, MinReplicas: 1}}})
	now.ReadCluster()
	return now
}

func mustPropose(t *testing.T, now *term.Term, cmd state.Command) *state.Result {
	t.Helper()
	r, err := now.Propose(cmd)
	if err != nil {
		t.Fatalf("%T: %v", cmd, err)
	}
	return r
}

// storeChunks enrols four servers for each of n closed chunks, and gives each a good replica.
func storeChunks(t *testing.T, m *Manager, n int) (ids []lcfs.ChunkID) {
	sid, seq := lcfs.NewSessionID(), uint64(0)
	send := func(body state.Command) *state.Result {
		seq++
		return mustPropose(t, m.term, &state.SessionCommand{SID: sid, Seq: seq, Acked: seq - 1, Body: body})
	}
	mustPropose(t, m.term, &state.BeginSession{Session: state.Session{SID: sid}})
	first := send(&state.NewRange{Count: 1}).First
	for i := range n {
		var servers []lcfs.ServerID
		for j := range 4 {
			row := state.Server{ID: lcfs.ServerID([]byte{'a' + byte(i), 'a' + byte(j)}), Role: lcfs.RoleChunkserver,
				State: state.ServerAlive, Boot: 1}
			token := state.Token{Hash: [32]byte{byte(i), byte(j)}, Role: row.Role, Expiry: 1 << 62}
			mustPropose(t, m.term, &state.CreateToken{Token: token})
			mustPropose(t, m.term, &state.Enrol{Token: token.Hash, Server: row})
			mustPropose(t, m.term, &state.PutServer{Server: row})
			servers = append(servers, row.ID)
		}
		const size = 1000
		id, ino := send(&state.OpenChunk{Servers: servers}).Chunk, first+lcfs.Ino(i)
		k := meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: id, Length: 2 * size, Redo: make([]byte, 2*size)}},
			Inodes: []meta.Inode{{Ino: ino, V: 1, Mode: meta.TypeFile, Auth: []byte("a")}},
			Extents: []meta.FileExtent{{Ino: ino,
				Extent: meta.Extent{Len: size, Sealed: size, Chunk: id, Block: lcfs.ChunkHeaderSize}}}}
		send(&state.Commit{Rows: k.Append(nil)})
		mustPropose(t, m.term, &state.CloseChunk{Chunk: id})
		c := m.readChunk(id)
		for _, p := range c.Replicas {
			mustPropose(t, m.term, &state.ReportReplica{Chunk: id, Server: p.Server, Epoch: p.Epoch,
				Length: c.Length, Root: c.Root})
		}
		ids = append(ids, id)
	}
	return ids
}

// heldProofs are chunkservers that give a proof only when the test lets them.
type heldProofs struct {
	Servers
	mu      sync.Mutex
	waiting map[lcfs.ChunkID][]chan struct{}
}

func (*heldProofs) Streams() map[lcfs.ServerID]*chunkservers.Stream  { return nil }
func (*heldProofs) ListServers() map[lcfs.ServerID]chunkservers.Info { return nil }

func (w *heldProofs) Prove(c *state.Chunk, _ state.Replica, _ uint32) error {
	done := make(chan struct{})
	w.mu.Lock()
	w.waiting[c.ID] = append(w.waiting[c.ID], done)
	w.mu.Unlock()
	<-done
	return nil
}

// releaseAll waits until the trimmers are stuck, gives the proofs that they wait for, and returns
// those.
func (w *heldProofs) releaseAll() map[lcfs.ChunkID][]chan struct{} {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.waiting
	w.waiting = map[lcfs.ChunkID][]chan struct{}{}
	for _, proofs := range all {
		for _, done := range proofs {
			close(done)
		}
	}
	return all
}

// TestTrimmersInParallel offers chunks with two surplus replicas, each several times at once. Each
// trimmer takes another chunk, and no chunk loses a replica that it needs.
func TestTrimmersInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &heldProofs{waiting: map[lcfs.ChunkID][]chan struct{}{}}
		m := New(leadAlone(t), w, nil, Config{})
		ids := storeChunks(t, m, trimmers)
		m.startTrimmers()
		for round, want := range []struct{ chunks, good int }{{trimmers, 3}, {trimmers, 2}, {0, 2}} {
			for _, id := range ids {
				for range 3 {
					m.trims.offer(id)
				}
			}
			synctest.Wait()
			for len(m.trims) > 0 { // the last offers have found no idle trimmer
				<-m.trims
			}
			proofs := w.releaseAll()
			if synctest.Wait(); len(proofs) != want.chunks {
				t.Errorf("round %d: %d chunks are trimmed at once, want %d", round, len(proofs), want.chunks)
			}
			for id, list := range proofs {
				if len(list) != 2 {
					t.Errorf("round %d: chunk %v waits for %d proofs; one trim needs 2", round, id, len(list))
				}
			}
			for _, id := range ids {
				good := slices.DeleteFunc(m.readChunk(id).Replicas,
					func(p state.Replica) bool { return p.State != state.ReplicaGood })
				if len(good) != want.good {
					t.Errorf("round %d: chunk %v has %d good replicas, want %d", round, id, len(good), want.good)
				}
			}
		}
	})
}
