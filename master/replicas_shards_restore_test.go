package master

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lcfs/master/internal/admin"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// restoreCase takes one chunk through a history, and backs the masters up on the way.
type restoreCase struct {
	history func(w codingCluster, backUp func()) (id uint64)
	adopts  bool     // all servers come back, and the row must name their replicas as they are
	ends    []string // the forms in which the chunk may come to rest
}

func (w codingCluster) convert(id uint64, form string) uint64 {
	w.t.Helper()
	w.setCoding("on", "0s")
	w.awaitAndCheckForm(id, form)
	return id
}

var restoreCases = map[string]restoreCase{
	"before the conversion": {func(w codingCluster, backUp func()) uint64 {
		id := w.write(codedSize, true)
		w.awaitForm(id, "0 0")
		w.setCoding("on", "24h")
		backUp()
		return w.convert(id, "1 2 3")
	}, true, []string{"1 2 3"}},
	"before coding=on": {func(w codingCluster, backUp func()) uint64 {
		id := w.write(codedSize, true)
		backUp()
		return w.convert(id, "1 2 3")
	}, false, []string{"0 0"}},
	"during the conversion": {func(w codingCluster, backUp func()) uint64 {
		id, release := w.convertHalf()
		backUp()
		release()
		return w.convert(id, "1 2 3")
	}, true, []string{"1 2 3"}},
	"before coding=off": {func(w codingCluster, backUp func()) uint64 {
		id := w.convert(w.write(codedSize, true), "1 2 3")
		backUp()
		w.setCoding("off", "0s")
		w.awaitAndCheckForm(id, "0 0")
		return id
	}, false, []string{"1 2 3", "0 0"}},
	"while the chunk was shorter": {func(w codingCluster, backUp func()) uint64 {
		w.between = backUp
		return w.convert(w.write(codedSize, true), "1 2 3")
	}, false, []string{"0 0"}},
	"before another code": {func(w codingCluster, backUp func()) uint64 {
		id := w.convert(w.write(codedSize, true), "1 2 3")
		w.add(w.t.TempDir())
		backUp()
		w.setCoding("off", "0s")
		w.awaitAndCheckForm(id, "0 0")
		return w.convert(id, "1 2 3 4")
	}, false, []string{"1 2 3 4", "1 2 3", "0 0"}},
}

// TestRestoreWithShards restores the masters from a backup that does not know the present form of a
// chunk. The servers come back one by one, so repair works on what it sees meanwhile.
func TestRestoreWithShards(t *testing.T) {
	t.Parallel()
	for name, c := range restoreCases {
		runCase(t, name, func(t *testing.T) {
			w := newCodingCluster(t, 4)
			var file bytes.Buffer
			id := c.history(w, func() {
				if err := admin.Backup(w.m.self, &file); err != nil {
					t.Fatal(err)
				}
			})
			last := w.row(id)
			w.restore(&file)
			order := w.slowestReturnOrder(&last)
			if !c.adopts { // the first data shard is lost as well
				order = slices.DeleteFunc(order, func(s lcfs.ServerID) bool {
					return last.Replica(s) != nil && last.Replica(s).Shard == 1
				})
			}
			for _, s := range order {
				w.start(slices.Index(w.servers, w.server(string(s))))
				harness.Await(t, "the inventory", func() bool { return w.leader().servers.Streams()[s] != nil })
				now := w.row(id)
				if got, want := now.Replica(s), last.Replica(s); c.adopts && want != nil &&
					(got == nil || got.Epoch != want.Epoch || got.Shard != want.Shard) {
					t.Errorf("the row has %+v, without %+v", now.Replicas, *want)
				}
			}
			harness.Await(t, "no stale replica", func() bool {
				w.leader().replicas.CheckSoon(lcfs.ChunkID(id)) // a trim that has failed waits for minutes
				return !strings.Contains(w.form(id), "?")
			})
			w.awaitAndCheckForm(id, c.ends...)
		})
	}
}

// TestRemovalAfterRestore removes a file while a server is away whose whole replica has become a
// shard after the backup. The order to erase the replica must reach the shard.
func TestRemovalAfterRestore(t *testing.T) { inVirtualTime(t, testRemovalAfterRestore) }

func testRemovalAfterRestore(t *testing.T) {
	w := newCodingCluster(t, 4)
	id := w.write(codedSize, true)
	w.awaitForm(id, "0 0")
	var file bytes.Buffer
	if err := admin.Backup(w.m.self, &file); err != nil {
		t.Fatal(err)
	}
	whole := w.row(id)
	coded := w.row(w.convert(id, "1 2 3"))
	both := slices.IndexFunc(coded.Replicas, func(r state.Replica) bool { return whole.Replica(r.Server) != nil })
	away := w.server(string(coded.Replicas[both].Server))
	w.restore(&file)
	w.unlink(id)
	harness.Await(t, "the chunk's end", func() bool { return w.row(id).State == state.ChunkDoomed })
	w.start(slices.Index(w.servers, away))
	harness.Await(t, "the server's report", func() bool { return len(w.row(id).Replicas) < len(whole.Replicas) })
	if left := slices.Concat(w.glob(away, "chunks/*/*"), w.glob(away, "quarantine/*")); len(left) > 0 {
		t.Errorf("the server keeps %q", left)
	}
}

// restore stops all servers and starts a master from a backup.
func (w codingCluster) restore(backup *bytes.Buffer) {
	w.t.Helper()
	c := testConfig(w.t)
	c.Listen = w.m.Addr() // where the chunkservers look for it
	w.stop()
	for i := range w.servers {
		w.stopServer(i)
	}
	if err := Restore(c, w.owner, backup); err != nil {
		w.t.Fatal(err)
	}
	w.m, w.stop = start(w.t, c)
	w.mount = newMount(w.t, w.m)
	w.mount.connect(&wire.Hello{Shards: true})
}

// slowestReturnOrder returns all servers in the order that shows the least for longest: first the
// servers that have nothing of the chunk, then the shards from the last to the first, then whole
// replicas.
func (w codingCluster) slowestReturnOrder(c *state.Chunk) (order []lcfs.ServerID) {
	for i := range w.servers {
		order = append(order, lcfs.ServerID(fmt.Sprint("cs-", i)))
	}
	rank := func(s lcfs.ServerID) int {
		if r := c.Replica(s); r != nil {
			return int(r.Shard)
		}
		return erasure.MaxShards + 1
	}
	slices.SortFunc(order, func(a, b lcfs.ServerID) int { return rank(b) - rank(a) })
	return order
}
