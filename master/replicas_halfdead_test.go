package master

import (
	"fmt"
	"testing"

	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestHalfGone has three of six chunkservers die at once: what still has two copies waits for them,
// until one is drained.
func TestHalfGone(t *testing.T) { inVirtualTime(t, testHalfGone) }

func testHalfGone(t *testing.T) {
	w := newCheckedCluster(t, 6, 3)
	for range 3 {
		w.write(10_000, true)
	}
	var victims []int
	var two int
	harness.Await(t, "chunks on five servers or six", func() bool {
		w.write(10_000, true)
		w.awaitHealthy(3)
		victims, two = w.chooseHalf()
		return victims != nil
	})
	for _, i := range victims {
		w.stopServer(i)
	}
	l := w.m.leading.Load()
	harness.Await(t, "chunks to wait for half of the servers",
		func() bool { return l.replicas.Backlog().Waits[replicas.Half] >= int64(two) })
	drained := lcfs.ServerID(fmt.Sprint("cs-", victims[0]))
	if err := l.admin.Drain(t.Context(), drained, func(*wire.DrainProgress) error { return nil }); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "three copies on the three that are left",
		func() bool { return l.reporter.Status().Chunks.UnderReplicated == 0 })
	for _, i := range victims[1:] {
		w.start(i)
	}
	w.awaitHealthy(3)
}

// chooseHalf chooses three of six servers without which each chunk can be read, and some have two
// copies, and counts these. victims is nil if there are no such three.
func (w *checkedCluster) chooseHalf() (victims []int, two int) {
	w.t.Helper()
	rows := w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks
	for set := range 1 << 6 {
		gone := func(server string) bool { return set>>(server[3]-'0')&1 == 1 }
		victims, two = nil, 0
		for i := range 6 {
			if set>>i&1 == 1 {
				victims = append(victims, i)
			}
		}
		readable, missed := len(victims) == 3, map[string]bool{}
		for _, row := range rows {
			live, lacks := 3, ""
			for _, r := range row.Replicas {
				if gone(r.Server) {
					live, lacks = live-1, r.Server
				}
			}
			readable = readable && live > 0
			if live == 2 { // a chunk with one copy is repaired, and then blames only one server
				missed[lacks] = true
				two++
			}
		}
		if readable && two > 0 && len(missed) == 3 {
			return victims, two
		}
	}
	return nil, 0
}
