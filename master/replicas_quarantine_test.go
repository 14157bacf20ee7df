package master

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/master/internal/admin"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestWrongBackupFirst restores an old backup, and then the newest one.
func TestWrongBackupFirst(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isOpen, isCoded bool // the chunk in the old backup, and in the newest
		ends            []string
	}{
		"a new chunk":            {false, false, []string{"0 0"}},
		"a chunk that has grown": {true, false, []string{"0 0"}},
		"new shards":             {false, true, []string{"1 2 3"}},
		"shards that have grown": {true, true, []string{"1 2 3", "0 0"}},
	} {
		runCase(t, name, func(t *testing.T) {
			w := newCodingCluster(t, 4)
			var old, newest bytes.Buffer
			if w.between = func() { w.backUp(&old) }; !c.isOpen {
				w.between()
				w.between = nil
			}
			id := w.write(codedSize, true)
			if w.awaitForm(id, "0 0"); c.isCoded {
				w.convert(id, "1 2 3")
			}
			w.backUp(&newest)
			last := w.row(id)

			w.restoreAndStart(&old)
			harness.Await(t, "the advice to keep the quarantine", func() bool {
				return strings.Contains(w.adviceOnQuarantine(), "a newer backup")
			})
			w.restoreAndStart(&newest)
			w.awaitAndCheckForm(id, c.ends...)
			if now := w.row(id); !c.isOpen && !slices.Equal(now.Replicas, last.Replicas) {
				t.Errorf("the replicas %+v have become %+v", last.Replicas, now.Replicas)
			}
		})
	}
}

func (w codingCluster) backUp(to *bytes.Buffer) {
	if err := admin.Backup(w.m.self, to); err != nil {
		w.t.Fatal(err)
	}
}

func (w codingCluster) restoreAndStart(backup *bytes.Buffer) {
	w.restore(backup)
	for i := range w.servers {
		w.start(i)
	}
	time.Sleep(20 * time.Second)
	w.mount = newMount(w.t, w.m) // the servers may have caused a new incarnation
	w.mount.connect(&wire.Hello{Shards: true})
}

func (w codingCluster) adviceOnQuarantine() string {
	for _, r := range w.leader().reporter.Status().Reasons {
		if strings.Contains(r.What, "in quarantine") {
			return r.Remedy
		}
	}
	return ""
}

// quarantineCopy gives a server that has nothing of the chunk an outdated replica in quarantine. It
// returns that server, and the data file.
func (w codingCluster) quarantineCopy(id uint64, shard erasure.Shard) (spare int, data string) {
	row := w.row(id)
	for row.Replica(lcfs.ServerID(fmt.Sprint("cs-", spare))) != nil {
		spare++
	}
	for _, from := range w.glob(w.server(string(w.holder(id, shard))), "chunks/*/*") {
		to := filepath.Join(w.servers[spare].cfg.Disks[0], "quarantine", fmt.Sprintf("%016x-1%s", id, filepath.Ext(from)))
		b, err := os.ReadFile(from)
		if err := errors.Join(err, os.WriteFile(to, b, 0o600)); err != nil {
			w.t.Fatal(err)
		}
		if !strings.HasSuffix(to, "leaves") {
			data = to
		}
	}
	return spare, data
}

// stopHolders stops the servers that have these shards of a chunk, and returns them.
func (w codingCluster) stopHolders(id uint64, shards ...erasure.Shard) (stopped []int) {
	for _, r := range w.row(id).Replicas {
		if slices.Contains(shards, r.Shard) {
			i := slices.Index(w.servers, w.server(string(r.Server)))
			w.stopServer(i)
			stopped = append(stopped, i)
		}
	}
	return stopped
}

// TestQuarantineHasLastShard: an outdated shard stays in quarantine until the chunk needs it.
func TestQuarantineHasLastShard(t *testing.T) { inVirtualTime(t, testQuarantineHasLastShard) }

func testQuarantineHasLastShard(t *testing.T) {
	w := newCodingCluster(t, 4)
	id := w.convert(w.write(codedSize, true), "1 2 3")
	_, data := w.quarantineCopy(id, 1)
	time.Sleep(time.Minute)
	if _, err := os.Stat(data); err != nil || !strings.HasPrefix(w.adviceOnQuarantine(), "delete") {
		t.Errorf("a needless shard: %v; the status says %q", err, w.adviceOnQuarantine())
	}
	w.stopHolders(id, 1, 2)
	w.awaitAndCheckForm(id, "0 0", "0 3")
}

// TestDamagedReplicaDoesNotCycle: the last replica of a chunk is a damaged one in quarantine. It
// comes back once, and is mended or erased when the others return.
func TestDamagedReplicaDoesNotCycle(t *testing.T) { inVirtualTime(t, testDamagedReplicaDoesNotCycle) }

func testDamagedReplicaDoesNotCycle(t *testing.T) {
	w := newCodingCluster(t, 3)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	spare, data := w.quarantineCopy(id, erasure.Whole)
	w.change(data, func(b []byte) []byte { b[len(b)/2]++; return b })
	stopped := w.stopHolders(id, erasure.Whole)
	harness.Await(t, "the replica to come back", func() bool { return w.form(id) == "0?" })
	time.Sleep(10 * time.Second)
	name := lcfs.ServerID(fmt.Sprint("cs-", spare))
	stream := w.leader().servers.Streams()[name]
	time.Sleep(3 * time.Minute)
	if aside := w.glob(w.servers[spare], "quarantine/*"); len(aside) > 0 || stream.Ended() {
		t.Errorf("the quarantine has %q; the stream has ended: %v", aside, stream.Ended())
	}
	for _, i := range stopped {
		w.start(i)
	}
	w.awaitAndCheckForm(id, "0 0", "0 0 0")
}
