package master

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/report"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

const (
	crowdedDisk = 4 << 30
	crowdedFile = 60 << 20
)

// crowdedCluster has one chunkserver, whose disk is as full as the chunks in the state make it.
type crowdedCluster struct {
	t      *testing.T
	m      *Master
	leader *leader
	server *fakeServer
	first  *household
	copies int64         // further uses of each byte in a new file
	others atomic.Uint64 // bytes of other programs on the disk
}

func newCrowdedCluster(t *testing.T, change ...func(*Config)) *crowdedCluster {
	cfg := testConfig(t)
	cfg.Replicas = 1
	for _, f := range change {
		f(&cfg)
	}
	m, _ := startNew(t, cfg)
	c := &crowdedCluster{t: t, m: m, leader: m.leading.Load(), server: prepareServer(t, m, "cs-1")}
	var isUp atomic.Bool
	isUp.Store(true)
	c.server.dataPort(m.CID(), &isUp)
	c.server.attach(m, 1)
	c.first = newHousehold(t, m, "")
	c.reportDisk()
	return c
}

func (c *crowdedCluster) reportDisk() {
	free := uint64(crowdedDisk)
	c.m.self.State.View(func(v *state.View) {
		for _, k := range v.Chunks(0, state.MaxList) {
			if k.Live+k.Kept > 0 {
				free -= uint64(k.Length)
			}
		}
	})
	free -= min(free, c.others.Load())
	c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Free: free, Disks: 1})
	time.Sleep(2 * time.Second)
}

func (c *crowdedCluster) addVolume(name string, quota int64) *household {
	h := newHousehold(c.t, c.m, name)
	c.set(h, &wire.SetVolumeRequest{Rules: &wire.SetProject{Bytes: &quota}})
	return h
}

func (c *crowdedCluster) set(h *household, r *wire.SetVolumeRequest) {
	r.Number = uint32(h.volume)
	mustGet(dialOperator(c.t, c.m).SetVolume(c.t.Context(), r))
}

// write fills a chunk, of which a new file uses some bytes. remove deletes that file.
func (c *crowdedCluster) write(h *household, used uint32) (remove func(), refusal lcfs.Kind) {
	d := h.openChunk()
	if d.Kind != 0 {
		return nil, lcfs.Kind(d.Kind)
	}
	const length = crowdedFile + 1<<20
	row, root := d.GetResult().Rows.Chunks[0], lcfs.Hash{1}
	file := h.newFile(h.dir)
	names := []meta.Dentry{{Parent: h.dir, Name: fmt.Append(nil, row.Id), Ino: file.Ino, FID: file.FID,
		Type: meta.TypeFile >> 12, Tag: h.mark}}
	k := &meta.Commit{Inodes: []meta.Inode{h.nextVersion(h.dir), file}, Dentries: names,
		Chunks: []meta.ChunkCommit{{Chunk: lcfs.ChunkID(row.Id), Length: length, Root: root, Synced: length,
			SyncedRoot: root, Receipts: [][]byte{c.server.receipt(row, length, root)}}}}
	for off := int64(0); off < int64(used)*(1+c.copies); off += 1 << 20 {
		k.Extents = append(k.Extents, meta.FileExtent{Ino: file.Ino, Extent: meta.Extent{Off: off, Len: 1 << 20,
			Sealed: 1 << 20, Chunk: lcfs.ChunkID(row.Id), Block: lcfs.ChunkHeaderSize + uint32(off)%used}})
	}
	h.must(commit(k))
	h.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id}}})
	c.reportDisk()
	return func() {
		changed := []meta.Inode{h.nextVersion(h.dir), h.nextVersion(file.Ino)}
		h.must(commit(&meta.Commit{Inodes: changed, Removed: names}))
		harness.Await(c.t, "the file to be freed", func() bool { _, exists := h.inode(file.Ino); return !exists })
	}, 0
}

// writePatiently asks again while the leader is Busy, as a mount does.
func (c *crowdedCluster) writePatiently(h *household, used uint32) (remove func(), refusal lcfs.Kind) {
	c.t.Helper()
	harness.Await(c.t, "an answer", func() bool {
		if remove, refusal = c.write(h, used); refusal == lcfs.Busy {
			c.reportDisk()
		}
		return refusal != lcfs.Busy
	})
	return remove, refusal
}

// churn writes a file, has it put into a snapshot, and deletes it, until the volume is refused.
func (c *crowdedCluster) churn(h *household, used uint32, snapshot state.TakeSnapshot) {
	c.t.Helper()
	for i := 0; ; i++ {
		remove, refusal := c.writePatiently(h, used)
		if refusal == lcfs.NoSpace && i > 0 {
			return
		} else if refusal != 0 || c.leader.replicas.LowOnSpace() {
			c.t.Fatalf("run %d gets %v, or leaves the others no room", i, refusal)
		}
		snapshot.Name = fmt.Sprintf("run-%d-%d", h.volume, i)
		mustGet(c.leader.settle(new(snapshot)))
		remove()
	}
}

// findReason returns the reason that has a text, or an empty one.
func findReason(s *status.Cluster, text string) status.Reason {
	for _, r := range s.Reasons {
		if strings.Contains(r.What, text) {
			return r
		}
	}
	return status.Reason{}
}

// TestClosedChunksReserveNothing writes as commands do that end within a moment.
func TestClosedChunksReserveNothing(t *testing.T) { inVirtualTime(t, testClosedChunksReserveNothing) }

func testClosedChunksReserveNothing(t *testing.T) {
	c := newCrowdedCluster(t)
	for i := range 2 * crowdedDisk / lcfs.MaxChunkSize {
		d := c.first.openChunk()
		if d.Kind != 0 {
			t.Fatalf("chunk %d on an empty disk gets %v", i, lcfs.Kind(d.Kind))
		}
		row, root := d.GetResult().Rows.Chunks[0], lcfs.Hash{1}
		const length = 4096
		c.first.must(commit(&meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: lcfs.ChunkID(row.Id), Length: length,
			Root: root, Synced: length, SyncedRoot: root, Receipts: [][]byte{c.server.receipt(row, length, root)}}}}))
		c.first.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id}}})
	}
}

// TestSnapshotLimit rewrites the files of snapshots that held nothing when they were taken.
func TestSnapshotLimit(t *testing.T) { inVirtualTime(t, testSnapshotLimit) }

func testSnapshotLimit(t *testing.T) {
	c := newCrowdedCluster(t)
	h := c.addVolume("ci", 100<<20)
	take := func(scope state.Scope) error {
		_, _, err := c.leader.snapshots.Take(t.Context(), byOperator, scope, "")
		return err
	}
	own := state.OnlyVolume(h.volume)
	for _, writer := range []*household{c.first, h, h} {
		remove, _ := c.write(writer, crowdedFile)
		if err := take(state.OnlyVolume(writer.volume)); err != nil {
			t.Fatal(err)
		}
		remove()
	}
	_, err := c.leader.snapshots.TakeTemporary(t.Context(), own, h.sid, 1)
	if manual := take(own); lcfs.KindOf(manual) != lcfs.Limit || lcfs.KindOf(err) != lcfs.Limit {
		t.Errorf("beyond the limit, a manual snapshot gets %v, and a temporary one %v", manual, err)
	}
	if err := take(state.AllVolumes); err != nil {
		t.Errorf("the operator gets %v", err)
	}
	s := c.leader.reporter.Status()
	if s.Volumes[0].SnapshotBytes != (status.Quota{Used: 2 * crowdedFile, Limit: 100 << 20}) ||
		s.Contents.SnapshotBytes.Used != crowdedFile ||
		!strings.Contains(findReason(s, "in volume ci, members can take no").Remedy, "delete --all-of ci'") {
		t.Errorf("the status has %+v, %+v and %+v", s.Volumes, s.Contents, s.Reasons)
	}
	if report.Confine(c.m.self, s, h.volume).Volumes[0].Share+report.Confine(c.m.self, s, 0).Contents.Share > 0 ||
		s.Volumes[0].Share == 0 || s.Contents.Share == 0 {
		t.Error("members see their shares, or the operator does not")
	}
	for _, step := range []struct {
		limit   int64
		refused bool
	}{{2 * crowdedFile, false}, {-1, true}, {0, false}} {
		c.set(h, &wire.SetVolumeRequest{SnapshotLimit: &step.limit})
		if err := take(own); (err != nil) != step.refused {
			t.Errorf("with the limit %d, a snapshot gets %v", step.limit, err)
		}
	}
}

// TestVolumeBeyondShare has a volume hold room in each way that its quota does not count.
func TestVolumeBeyondShare(t *testing.T) {
	for name, way := range map[string]struct {
		quota   int64
		used    uint32
		own     bool
		command string
	}{
		"own snapshots":       {100 << 20, crowdedFile, true, "delete --all-of ci'"},
		"scheduled snapshots": {100 << 20, crowdedFile, false, "delete run-"},
		"pinned garbage":      {100 << 20, 1 << 20, true, "delete --all-of ci'"},
		"no quota":            {0, crowdedFile, true, "delete --all-of ci'"},
		"a large quota":       {crowdedDisk / 2, crowdedFile, true, "delete --all-of ci'"},
	} {
		runCase(t, name, func(t *testing.T) {
			c := newCrowdedCluster(t)
			h, snapshot := c.addVolume("ci", way.quota), state.TakeSnapshot{Scheduled: true}
			if way.own {
				snapshot = state.TakeSnapshot{Scope: state.OnlyVolume(h.volume)}
			}
			mustGet(c.leader.settle(&state.SetSchedule{Schedule: state.Schedule{Dir: ".snapshots"}}))
			remove, _ := c.write(h, crowdedFile)
			c.churn(h, way.used, snapshot)
			room := h.request(&wire.Up{Body: &wire.Up_StatFs{StatFs: &wire.StatFS{}}}).GetStatFs()
			remove()
			if _, refusal := c.write(c.first, crowdedFile); refusal != 0 || c.leader.snapshots.Yielded().Count > 0 ||
				room == nil || room.Free > 0 {
				t.Errorf("the first volume gets %v, or has lost a snapshot; df in the other shows %v", refusal, room)
			}
			s := c.leader.reporter.Status()
			r := findReason(s, "in volume ci, programs find no")
			if !strings.Contains(r.Remedy, way.command) || !r.CallsForHelp() {
				t.Errorf("the status says %+v", s.Reasons)
			}
			all := snapshots.List(c.m.self.State, state.AllVolumes)
			for _, s := range append(all.Snapshots, all.Further...) {
				if err := c.leader.snapshots.Delete(s.Name); err != nil {
					t.Fatal(err)
				}
			}
			harness.Await(t, "the volume to recover", func() bool { return h.openChunk().Kind == 0 })
		})
	}
}

// TestFurthestBeyondShareIsFirst also fills the disk with the first volume.
func TestFurthestBeyondShareIsFirst(t *testing.T) { inVirtualTime(t, testFurthestBeyondShareIsFirst) }

func testFurthestBeyondShareIsFirst(t *testing.T) {
	c := newCrowdedCluster(t)
	small, modest := c.addVolume("small", 10<<20), c.addVolume("modest", 0)
	c.write(small, crowdedFile)
	c.churn(c.first, crowdedFile, state.TakeSnapshot{})
	s := c.leader.reporter.Status()
	if r := findReason(s, "in the first volume, programs find no"); r.Health != status.Degraded {
		t.Errorf("the status says %+v", s.Reasons)
	}
	c.churn(small, crowdedFile, state.TakeSnapshot{Scope: state.OnlyVolume(small.volume)})
	for !c.leader.replicas.LowOnSpace() {
		if _, refusal := c.writePatiently(modest, crowdedFile); refusal != 0 {
			t.Fatalf("a volume within its share gets %v", refusal)
		}
	}
}

// TestDeletedBytesRefuseNobody: the bytes that another volume has deleted wait for their erasure.
func TestDeletedBytesRefuseNobody(t *testing.T) { inVirtualTime(t, testDeletedBytesRefuseNobody) }

func testDeletedBytesRefuseNobody(t *testing.T) {
	c := newCrowdedCluster(t)
	setSchedule(t, c.m, map[string]string{"recent": "0"}) // they would keep those bytes
	remove, refusal := c.write(c.addVolume("ci", 0), crowdedFile)
	for refusal == 0 {
		_, refusal = c.write(c.first, crowdedFile)
	}
	remove()
	if _, later := c.write(c.first, crowdedFile); refusal != lcfs.NoSpace || later != lcfs.Busy {
		t.Errorf("beyond its share, the first volume gets %v, and while room is about to come %v", refusal, later)
	}
}

// TestSharedBytesCountOnce has files that share the bytes of one chunk, as after cp.
func TestSharedBytesCountOnce(t *testing.T) { inVirtualTime(t, testSharedBytesCountOnce) }

func testSharedBytesCountOnce(t *testing.T) {
	c := newCrowdedCluster(t)
	c.addVolume("ci", 0)
	c.copies = 9
	c.write(c.first, crowdedFile)
	time.Sleep(time.Minute)
	if held := c.leader.replicas.Shares()[lcfs.FirstVolume].Files; held < crowdedFile || held > 2*crowdedFile {
		t.Errorf("the first volume holds %d MiB", held>>20)
	}
}
