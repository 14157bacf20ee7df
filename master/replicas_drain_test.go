package master

import (
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestDrain takes a chunkserver out: what it held is on the others before it goes, what was being
// written goes on, and it cannot come back. It is refused where too few others would stay.
func TestDrain(t *testing.T) { inVirtualTime(t, testDrain) }

func testDrain(t *testing.T) {
	w := newCheckedCluster(t, 3, 2)
	for i := range 6 {
		w.write(200_000, i%2 == 0)
	}
	l := w.m.leading.Load()
	var last *wire.DrainProgress
	progress := func(p *wire.DrainProgress) error { last = p; return nil }
	if err := l.admin.Drain(t.Context(), "cs-0", progress); err != nil {
		t.Fatal(err)
	}
	if !last.Done {
		t.Errorf("it ends with %v", last)
	}
	for _, row := range w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks {
		// at once: nothing is left to wait for
		good := 0
		for _, r := range row.Replicas {
			if (r.State == uint32(state.ReplicaGood) || row.State == uint32(state.ChunkOpen)) && r.Server != "cs-0" {
				// open: it never was there
				good++
			}
		}
		if good != 2 || len(row.Replicas) != 2 {
			t.Errorf("chunk %x has the replicas %v", row.Id, row.Replicas)
		}
	}
	if wrong := w.listWrongReplicas(); len(wrong) > 0 {
		t.Error(wrong)
	}
	if d := w.mount.openChunk(); d.Kind != 0 || len(d.GetResult().Rows.Chunks[0].Replicas) != 2 {
		t.Errorf("a new chunk: %v", d)
	}
	harness.Await(t, "its stream to end", func() bool { return l.servers.Streams()["cs-0"] == nil })
	for id, want := range map[lcfs.ServerID]lcfs.Kind{"cs-0": lcfs.NotFound, "cs-1": lcfs.Invalid,
		w.m.self.ID: lcfs.Invalid} {
		if err := l.admin.Drain(t.Context(), id, progress); lcfs.KindOf(err) != want {
			t.Errorf("draining %s gives %v, want %v", id, err, want)
		}
	}
}

// TestDrainWithoutRoom: a drain gives up if the other servers stay full, and works once they have
// room.
func TestDrainWithoutRoom(t *testing.T) { inVirtualTime(t, testDrainWithoutRoom) }

func testDrainWithoutRoom(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for half a minute")
	}
	w, disks := newClusterOnDisks(t)
	id := w.write(codedSize, true)
	w.awaitHealthy(2)
	server := lcfs.ServerID(w.mount.get(&wire.Get{Chunks: []uint64{id}}).Chunks[0].Replicas[0].Server)
	leaveFree(t, disks, lcfs.DiskSpare/2)
	harness.Await(t, "the leader to know of the disks", func() bool { return w.leader().replicas.Space().Free == 0 })
	quiet := func(*wire.DrainProgress) error { return nil }
	if err := w.leader().admin.Drain(t.Context(), server, quiet); lcfs.KindOf(err) != lcfs.NoSpace {
		t.Errorf("a drain without room gives %v", err)
	}
	leaveFree(t, disks, 1<<30)
	if err := w.leader().admin.Drain(t.Context(), server, quiet); err != nil {
		t.Error(err)
	}
}

// TestDrainLastGood drains a server as its refusal advises, with one copy less, when the other
// server's copy has rotted since it was last read. The log takes that one for good.
func TestDrainLastGood(t *testing.T) { inVirtualTime(t, testDrainLastGood) }

func testDrainLastGood(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	w.change(w.files(1, id)[0], func(b []byte) []byte {
		b[70_000]++
		return b
	})
	l := w.m.leading.Load()
	quiet := func(*wire.DrainProgress) error { return nil }
	if err := l.admin.Drain(t.Context(), "cs-0", quiet); lcfs.KindOf(err) != lcfs.Invalid {
		t.Errorf("draining one of two gives %v", err)
	}
	if err := l.admin.ChangeSettings(map[string]string{"replicas": "1"}); err != nil {
		t.Fatal(err)
	}
	if err := l.admin.Drain(t.Context(), "cs-0", quiet); err != nil {
		t.Fatal(err)
	}
	w.stopServer(0)
	w.awaitHealthy(1)
}

// TestDrainToFewer drains one of two servers, although chunks want two replicas. The replica that
// stays has rotted, and is repaired first.
func TestDrainToFewer(t *testing.T) { inVirtualTime(t, testDrainToFewer) }

func testDrainToFewer(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	w.write(100_000, false)
	w.change(w.files(1, id)[0], func(b []byte) []byte {
		b[70_000]++
		return b
	})
	drain := func(least string) error {
		if err := w.m.leading.Load().admin.ChangeSettings(map[string]string{"min-replicas": least}); err != nil {
			t.Fatal(err)
		}
		return w.m.leading.Load().admin.AnswerDrain(t.Context(), &wire.DrainRequest{Server: "cs-0", Fewer: true},
			func(*wire.DrainProgress) error { return nil })
	}
	if err := drain("2"); lcfs.KindOf(err) != lcfs.Invalid {
		t.Errorf("a drain that would stop all writes gives %v", err)
	}
	if err := drain("1"); err != nil {
		t.Fatal(err)
	}
	w.stopServer(0)
	if err := w.m.leading.Load().admin.ChangeSettings(map[string]string{"replicas": "1"}); err != nil {
		t.Fatal(err)
	}
	w.awaitHealthy(1)
}
