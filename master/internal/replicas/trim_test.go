package replicas

import (
	"testing"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// honest are chunkservers that have what the log says, each with some room.
type honest struct {
	Servers
	free map[lcfs.ServerID]uint64
}

func (h honest) ListServers() map[lcfs.ServerID]chunkservers.Info {
	out := map[lcfs.ServerID]chunkservers.Info{}
	for id, free := range h.free {
		out[id] = chunkservers.Info{Here: true, Usage: &wire.Usage{Free: free}}
	}
	return out
}

func (h honest) Prove(*state.Chunk, state.Replica, uint32) error { return nil }

// TestTrimWhileDraining: what a server has that is to leave does not make another's replica
// superfluous.
func TestTrimWhileDraining(t *testing.T) {
	m := &Manager{servers: honest{free: map[lcfs.ServerID]uint64{"cs-0": 100, "cs-1": 0}}}
	c := &state.Chunk{State: state.ChunkClosed, Replicas: []state.Replica{
		{Server: "cs-0", State: state.ReplicaGood}, {Server: "cs-1", State: state.ReplicaGood}}}
	alive := map[lcfs.ServerID]string{"cs-0": "", "cs-1": ""}
	if victim, proven := m.surplus(c, alive, 1); victim == nil || victim.Server != "cs-1" || len(proven) != 1 {
		t.Fatalf("%v is not needed, as %v have it: want the one without room", victim, proven)
	}
	m.draining = "cs-0"
	if victim, proven := m.surplus(c, alive, 1); victim != nil {
		t.Errorf("%v goes, and %v have the chunk", victim, proven)
	}
}

// TestWorthMoving: a chunk moves from a full server to an empty one unless another replica would go
// for it, as where only that keeps it in two zones, or if it is not whole, or mostly dead.
func TestWorthMoving(t *testing.T) {
	b := &balance{m: &Manager{servers: honest{free: map[lcfs.ServerID]uint64{"full": 1, "half": 50, "empty": 100}}}}
	chunk := func() *state.Chunk {
		return &state.Chunk{State: state.ChunkClosed, Length: 100, Synced: 100, Live: 90, Replicas: []state.Replica{
			{Server: "full", State: state.ReplicaGood}, {Server: "half", State: state.ReplicaGood}}}
	}
	for _, c := range []struct {
		what   string
		want   bool
		zones  [3]string // of full, half and empty
		change func(*state.Chunk)
	}{
		{"all is well", true, [3]string{}, func(*state.Chunk) {}},
		{"it stays in both zones", true, [3]string{"a", "b", "a"}, func(*state.Chunk) {}},
		{"both replicas would be in one zone", false, [3]string{"a", "b", "b"}, func(*state.Chunk) {}},
		{"mostly dead", false, [3]string{}, func(c *state.Chunk) { c.Live = 10 }},
		{"kept by snapshots", true, [3]string{}, func(c *state.Chunk) { c.Live, c.Kept = 10, 80 }},
		{"a replica is missing", false, [3]string{}, func(c *state.Chunk) { c.Replicas = c.Replicas[:1] }},
		{"a replica is bad", false, [3]string{}, func(c *state.Chunk) { c.Replicas[1].State = state.ReplicaStale }},
		{"open", false, [3]string{}, func(c *state.Chunk) { c.State = state.ChunkOpen }},
	} {
		k := chunk()
		c.change(k)
		zones := map[lcfs.ServerID]string{"full": c.zones[0], "half": c.zones[1], "empty": c.zones[2]}
		if got := b.worthMoving(k, "full", "empty", 2, zones); got != c.want {
			t.Errorf("%s: moves %v", c.what, got)
		}
	}
}
