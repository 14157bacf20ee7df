package master

import (
	"strings"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestRemove takes out a chunkserver as it is, which goes on running: others copy what it had from
// one another. Where it has the only copy of a chunk that has to be said.
func TestRemove(t *testing.T) { inVirtualTime(t, testRemove) }

func testRemove(t *testing.T) {
	w := newCheckedCluster(t, 3, 2)
	for range 6 {
		w.write(100_000, true)
	}
	w.awaitHealthy(2)
	l := w.m.leading.Load()
	for id, want := range map[lcfs.ServerID]lcfs.Kind{w.m.self.ID: lcfs.Invalid, "nobody": lcfs.NotFound} {
		if _, err := l.admin.Remove(t.Context(), id, true); lcfs.KindOf(err) != want {
			t.Errorf("removing %s gives %v, want %v", id, err, want)
		}
	}
	r, err := l.admin.Remove(t.Context(), "cs-0", false)
	if err != nil || r.Lost != 0 || r.Role != uint32(lcfs.RoleChunkserver) {
		t.Fatalf("%v, %v", r, err)
	}
	harness.Await(t, "the masters to forget its replicas", func() (none bool) {
		l.admin.Term.View(func(v *state.View) { none = len(v.ChunksOn("cs-0", 0, 1)) == 0 })
		return none
	})
	w.awaitHealthy(2)
	harness.Await(t, "its stream to end", func() bool { return l.servers.Streams()["cs-0"] == nil })
	if _, err := l.admin.Remove(t.Context(), "cs-0", false); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("once more: %v", err)
	}

	if _, err := l.admin.Remove(t.Context(), "cs-1", false); err != nil {
		// there is a copy of all on the last one
		t.Error(err)
	}
	if _, err := l.admin.Remove(t.Context(), "cs-2", false); lcfs.KindOf(err) != lcfs.Invalid {
		t.Errorf("the last one: %v", err)
	}
	if r, err := l.admin.Remove(t.Context(), "cs-2", true); err != nil || r.Lost != r.Chunks || r.Lost == 0 {
		t.Errorf("the last one, all the same: %v, %v", r, err)
	}
}

// TestRemoveBesideDeadServer needs force for a server, alive or dead, whose chunk has its other
// replica on a dead server. The chunk is back when that server is.
func TestRemoveBesideDeadServer(t *testing.T) { inVirtualTime(t, testRemoveBesideDeadServer) }

func testRemoveBesideDeadServer(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	w.write(100_000, true)
	w.awaitHealthy(2)
	l := w.m.leading.Load()
	for i, id := range []lcfs.ServerID{"cs-0", "cs-1"} {
		w.stopServer(i)
		harness.Await(t, "the server to be dead", func() bool {
			row, _ := w.m.self.Server(id)
			return row.State == state.ServerDead
		})
		_, err := l.admin.Remove(t.Context(), "cs-1", false)
		if lcfs.KindOf(err) != lcfs.Invalid || !strings.Contains(err.Error(), "dead chunkservers") {
			t.Fatalf("with %d dead servers: %v", i+1, err)
		}
	}
	if r, err := l.admin.Remove(t.Context(), "cs-1", true); err != nil || r.Lost != 0 {
		t.Fatalf("with force: %v, %v", r, err)
	}
	w.start(0)
	w.add(t.TempDir())
	w.awaitHealthy(2)
}

// TestRemoveClient shuts out a machine that mounts: its session ends, and it gets no other. Others
// go on.
func TestRemoveClient(t *testing.T) { eachWay(t, testRemoveClient) }

func testRemoveClient(t *testing.T, m *Master, network client.Network) {
	lost, other := newMount(t, m), newMount(t, m)
	lost.network = network
	lost.connect(&wire.Hello{})
	lost.format()
	r, err := m.leading.Load().admin.Remove(t.Context(), lcfs.ServerID(lost.identity.ID), false)
	if err != nil || r.Role != uint32(lcfs.RoleClient) || r.Mounts != 1 {
		t.Fatalf("%v, %v", r, err)
	}
	harness.Await(t, "its stream to end", func() bool {
		select {
		case _, more := <-lost.answers:
			return !more
		default:
			return false
		}
	})
	if err := m.gate.CheckMember(lcfs.RoleClient, lost.identity.ID); lcfs.KindOf(err) != lcfs.Unauthenticated {
		t.Errorf("it is not refused: %v", err)
	}
	other.connect(&wire.Hello{})
	if _, ok := other.inode(lcfs.RootIno); !ok {
		t.Error("another client does not see the root")
	}
	for _, slip := range []string{"client-", other.identity.ID[:len(other.identity.ID)-1], other.identity.ID + "0",
		"clint" + other.identity.ID[6:]} {
		if _, err := m.leading.Load().admin.Remove(t.Context(), lcfs.ServerID(slip),
			false); lcfs.KindOf(err) != lcfs.NotFound {
			t.Errorf("remove %q: %v", slip, err)
		}
	}
}
