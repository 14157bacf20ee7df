package replicas

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// witnesses are chunkservers that have what the log says, except for these faults.
type witnesses struct {
	Servers
	rotten      lcfs.ServerID // cannot prove its replica
	badMemory   lcfs.ServerID // computes other parity
	undecodable bool
}

func (w witnesses) Prove(_ *state.Chunk, p state.Replica, _ uint32) error {
	if p.Server == w.rotten {
		return lcfs.Corrupt
	}
	return nil
}

func (w witnesses) ParityRoots(_ *state.Chunk, p state.Replica, code erasure.Code) (state.Code, error) {
	k := state.Code{Code: code}
	if p.Server == w.badMemory {
		k.Roots[0][0] = 1
	}
	return k, w.Prove(nil, p, 0)
}

func (w witnesses) CheckDecoding(*state.Chunk, []state.Replica) error {
	if w.undecodable {
		return lcfs.Corrupt
	}
	return nil
}

func managerOf(w witnesses) *Manager {
	m := &Manager{servers: w, cfg: Config{ShardDelay: ShardDelay}, log: slog.New(slog.DiscardHandler)}
	m.converter = newConverter(m)
	return m
}

// chunkOf returns a closed chunk with these good replicas on the servers a, b, c and so on. Shards
// have the code 2+1.
func chunkOf(shards ...erasure.Shard) *state.Chunk {
	c := &state.Chunk{State: state.ChunkClosed, Length: 1 << 20, Synced: 1 << 20, Live: 1 << 20}
	for i, s := range shards {
		id := lcfs.ServerID(rune('a' + i))
		c.Replicas = append(c.Replicas, state.Replica{Server: id, State: state.ReplicaGood, Shard: s})
		if s != erasure.Whole {
			c.Code.Code = erasure.Code{Data: 2, Parity: 1}
		}
	}
	return c
}

// TestProveOthers asks whether the replica on server a may go.
func TestProveOthers(t *testing.T) {
	for _, c := range []struct {
		what     string
		chunk    *state.Chunk
		servers  witnesses
		draining lcfs.ServerID
		proven   string // "": the replica stays
	}{
		{"a third replica", chunkOf(0, 0, 0), witnesses{}, "", "bc"},
		{"no more proofs than needed", chunkOf(0, 0, 0, 0), witnesses{}, "", "bc"},
		{"another is rotten", chunkOf(0, 0, 0), witnesses{rotten: "b"}, "", ""},
		{"a further one stands in", chunkOf(0, 0, 0, 0), witnesses{rotten: "b"}, "", "cd"},
		{"a drain has just begun", chunkOf(0, 0, 0), witnesses{}, "c", ""},
		{"a whole replica and two shards", chunkOf(0, 0, 1, 2), witnesses{undecodable: true}, "", "bcd"},
		{"all shards", chunkOf(0, 1, 2, 3), witnesses{}, "", "bcd"},
		{"one shard twice", chunkOf(0, 1, 2, 2), witnesses{}, "", ""},
		{"a shard is rotten", chunkOf(0, 1, 2, 3), witnesses{rotten: "d"}, "", ""},
		{"the shards do not decode", chunkOf(0, 1, 2, 3), witnesses{undecodable: true}, "", ""},
	} {
		m, now := managerOf(c.servers), surveyOf(2, "abcd")
		m.draining = c.draining
		proven, err := m.proveOtherReplicas(c.chunk, "a", &now)
		got := ""
		for _, p := range proven {
			got += fmt.Sprint(p.Server)
		}
		if got != c.proven || (err == nil) != (got != "") {
			t.Errorf("%s: proven on %q, want %q: %v", c.what, got, c.proven, err)
		}
	}
}

// failingDecoder is a set of sound servers whose shards fail to decode with err.
type failingDecoder struct {
	Servers
	err      error
	readBack atomic.Int32 // shards
}

func (w *failingDecoder) CheckDecoding(*state.Chunk, []state.Replica) error { return w.err }

func (w *failingDecoder) Prove(_ *state.Chunk, _ state.Replica, which uint32) error {
	if which == wire.LeavesAnew {
		w.readBack.Add(1)
	}
	return nil
}

// TestOnlyWrongBytesReadShardsBack: a silent server is no reason to read whole shards.
func TestOnlyWrongBytesReadShardsBack(t *testing.T) {
	for failure, want := range map[error]int32{lcfs.Corrupt: 3, lcfs.Unavailable: 0} {
		m, now, servers := managerOf(witnesses{}), surveyOf(2, "abcd"), &failingDecoder{err: failure}
		m.servers = servers
		_, err := m.proveOtherReplicas(chunkOf(0, 1, 2, 3), "a", &now)
		if got := servers.readBack.Load(); got != want || !errors.Is(err, failure) {
			t.Errorf("after %q, %d shards are read back, want %d: %v", failure, got, want, err)
		}
	}
}

// slowWitnesses count the proofs that were asked for, and give none until done is closed.
type slowWitnesses struct {
	Servers
	done  chan struct{}
	mu    sync.Mutex
	asked map[lcfs.ServerID]int
}

func (w *slowWitnesses) Prove(_ *state.Chunk, p state.Replica, _ uint32) error {
	w.mu.Lock()
	w.asked[p.Server]++
	w.mu.Unlock()
	<-w.done
	return nil
}

// TestProofsInParallel: all needed servers work at once, and none on more than maxProofs.
func TestProofsInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &slowWitnesses{done: make(chan struct{}), asked: map[lcfs.ServerID]int{}}
		m, now := &Manager{servers: w}, surveyOf(2, "abcd")
		for range trimmers {
			go func() {
				if _, err := m.proveOtherReplicas(chunkOf(0, 0, 0, 0), "a", &now); err != nil {
					t.Error(err)
				}
			}()
		}
		want := func(n int) {
			synctest.Wait()
			if !maps.Equal(w.asked, map[lcfs.ServerID]int{"b": n, "c": n}) {
				t.Errorf("asked for %v, want %d of b and c", w.asked, n)
			}
		}
		want(maxProofs)
		close(w.done)
		want(trimmers)
	})
}

// TestParityFaultNeedsInventories: the row may be wrong until all servers have told their replicas.
func TestParityFaultNeedsInventories(t *testing.T) {
	m, now, c := managerOf(witnesses{undecodable: true}), surveyOf(2, "abcd"), chunkOf(0, 1, 2, 3)
	for _, now.unsettled = range []lcfs.ServerID{"d", ""} {
		_, err := m.proveOtherReplicas(c, "a", &now)
		if blamed := m.converter.faults.has(c.ID); err == nil || blamed != (now.unsettled == "") {
			t.Errorf("while %q is unsettled: the parity is blamed: %v; %v", now.unsettled, blamed, err)
		}
	}
}

// TestAgreeOnParity: the parity roots of one server are not enough.
func TestAgreeOnParity(t *testing.T) {
	o := &conversionPlanner{survey: surveyOf(2, "abcd"), codingPolicy: codingPolicy{settings: state.Settings{Replicas: 2}}}
	o.codes[2] = erasure.Code{Data: 2, Parity: 1}
	code, err := managerOf(witnesses{}).converter.agreeOnParity(chunkOf(0, 0), o)
	if err != nil || code.Code != o.codes[2] {
		t.Errorf("two sound servers: %v, %v", code, err)
	}
	v := managerOf(witnesses{badMemory: "b"}).converter
	if _, err := v.agreeOnParity(chunkOf(0, 0), o); !errors.Is(err, lcfs.Corrupt) || !v.faults.has(0) {
		t.Errorf("servers that differ: %v", err)
	}
	if _, err := managerOf(witnesses{rotten: "a"}).converter.agreeOnParity(chunkOf(0, 0), o); err == nil {
		t.Error("a rotten replica does not stop the conversion")
	}
	if _, err := v.agreeOnParity(chunkOf(0), o); err == nil {
		t.Error("one server's roots are enough")
	}
}

// TestWorthMoving: a chunk moves from a full server to an empty one unless another replica would go
// for it, as where only that keeps it in two zones, or if it is not whole, or mostly dead.
func TestWorthMoving(t *testing.T) {
	for _, c := range []struct {
		what   string
		want   bool
		zones  [3]string // of the servers a, b and d
		change func(*state.Chunk)
	}{
		{"all is well", true, [3]string{}, func(*state.Chunk) {}},
		{"it stays in both zones", true, [3]string{"a", "b", "a"}, func(*state.Chunk) {}},
		{"both replicas would be in one zone", false, [3]string{"a", "b", "b"}, func(*state.Chunk) {}},
		{"mostly dead", false, [3]string{}, func(c *state.Chunk) { c.Live = 10 }},
		{"kept by snapshots", true, [3]string{}, func(c *state.Chunk) { c.Live, c.Kept = 10, 900_000 }},
		{"a replica is missing", false, [3]string{}, func(c *state.Chunk) { c.Replicas = c.Replicas[:1] }},
		{"a replica is bad", false, [3]string{}, func(c *state.Chunk) { c.Replicas[1].State = state.ReplicaStale }},
		{"a shard", true, [3]string{"x", "y", "x"}, func(c *state.Chunk) { *c = *chunkOf(1, 2, 3) }},
		{"two shards would be in one zone", false, [3]string{"x", "y", "y"}, func(c *state.Chunk) { *c = *chunkOf(1, 2, 3) }},
		{"half converted", false, [3]string{}, func(c *state.Chunk) { *c = *chunkOf(1, 0, 0) }},
		{"open", false, [3]string{}, func(c *state.Chunk) { c.State = state.ChunkOpen }},
	} {
		k, now := chunkOf(0, 0), surveyOf(2, "abcd")
		c.change(k)
		now.Coding = true
		now.Servers[0].Zone, now.Servers[1].Zone, now.Servers[3].Zone = c.zones[0], c.zones[1], c.zones[2]
		if got := isWorthMoving(k, "a", "d", &now.Cluster); got != c.want {
			t.Errorf("%s: moves %v", c.what, got)
		}
	}
}
