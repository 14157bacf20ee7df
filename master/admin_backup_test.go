package master

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/admin"
	"lcfs/master/internal/local"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestLaterLeader has a chunkserver that obeyed masters of whom these know nothing: sessions end
// and numbers go on elsewhere.
func TestLaterLeader(t *testing.T) { inVirtualTime(t, testLaterLeader) }

func testLaterLeader(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	servers := []*fakeServer{newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1)}
	before, ino := f.openChunk().GetResult().Rows.Chunks[0].Id, f.newRange()
	l := m.leading.Load()
	for _, c := range []struct {
		incarnation uint32
		term        uint64
		want        uint16
	}{
		{1, l.term.Number, 1},     // this very leader
		{1, l.term.Number + 1, 2}, // a later one that is not in the log
		{1, l.term.Number + 1, 2}, // another server that has obeyed it
		{2, l.term.Number, 2},     // this leader again
		{2, l.term.Number - 1, 3}, // of others who came from the same backup
		{7, 1, 8},
	} {
		proof := l.term.Secrets().LeaderProof(c.incarnation, c.term)
		if err := l.beginIncarnation(c.incarnation, c.term, proof[:]); err != nil {
			t.Fatal(err)
		}
		if got := l.term.Cluster().Incarnation; got != c.want {
			t.Errorf("after one of %d, term %d, the incarnation is %d, want %d", c.incarnation, c.term, got, c.want)
		}
	}
	if err := l.beginIncarnation(60_000, 1, make([]byte, 16)); lcfs.KindOf(err) != lcfs.Unauthenticated ||
		l.term.Cluster().Incarnation != 8 {
		t.Errorf("a claim without proof: %v, incarnation %d", err, l.term.Cluster().Incarnation)
	}
	if d := f.connect(&wire.Hello{Acked: f.seq}); d.Kind != uint32(lcfs.Fenced) {
		t.Errorf("the session goes on: %v", d)
	}
	for _, s := range servers { // their streams have ended, so that they are compared anew
		s.attach(m, 2)
	}
	again := newMount(t, m)
	again.connect(&wire.Hello{})
	if id := again.openChunk().GetResult().Rows.Chunks[0].Id; id>>48 != 8 || id<<16 <= before<<16 {
		t.Errorf("chunk %x follows on %x", id, before)
	}
	if next := again.newRange(); next < ino+1<<32 {
		t.Errorf("inodes from %d on follow on %d", next, ino)
	}
}

// heapPeak is a writer that throws away what it gets, and notes how much memory is in use
// meanwhile.
type heapPeak struct {
	written int
	most    uint64 // bytes
}

func (h *heapPeak) Write(p []byte) (int, error) {
	if h.written/(8<<20) != (h.written+len(p))/(8<<20) {
		h.most = max(h.most, heapInUse())
	}
	h.written += len(p)
	return len(p), nil
}

func heapInUse() uint64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

// TestBackupMemory has a backup take no more memory than its buffers, however large the state is.
func TestBackupMemory(t *testing.T) { memnet.Run(t, testBackupMemory) } // alone, as it measures the heap

func testBackupMemory(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	const names, size = 200, 60_000
	for range names {
		f.addName(3, size)
	}
	f.did = nil
	var file heapPeak
	var before uint64
	harness.Await(t, "the state to be on its disk", func() bool {
		before = heapInUse()
		return before < 2*names*size
	})
	if err := admin.Backup(m.self, &file); err != nil {
		t.Fatal(err)
	}
	if file.written < 3*names*size || file.most > before+names*size {
		t.Errorf("%d bytes written; %d bytes of memory in use, %d before", file.written, file.most, before)
	}
}

// TestBackupOnLaggingMaster asks a new master for a backup while the leader is still busy with
// another new one. The master must name its lag, and send nothing of its own state.
func TestBackupOnLaggingMaster(t *testing.T) { inVirtualTime(t, testBackupOnLaggingMaster) }

func testBackupOnLaggingMaster(t *testing.T) {
	c := testConfig(t)
	c.CatchUp = time.Minute
	first, _ := startNew(t, c)
	f := newMount(t, first)
	f.connect(&wire.Hello{})
	f.format()
	var newest *Master
	for _, id := range []lcfs.ServerID{"master-2", "master-3"} {
		c := testConfig(t)
		c.ID = id
		if err := Join(t.Context(), c, mustGet(first.CreateToken(lcfs.RoleMaster, time.Minute))); err != nil {
			t.Fatal(err)
		}
		newest, _ = start(t, c)
		time.Sleep(5 * time.Second)
	}
	askForBackup := func() error {
		_, err := mustGet(dialOperator(t, newest).Backup(t.Context(), &wire.BackupRequest{})).Recv()
		return wire.FromStatus(err)
	}
	if err := askForBackup(); err == nil || !strings.Contains(err.Error(), "master-3 lags behind the leader") {
		t.Errorf("the backup begins with %v", err)
	}
	time.Sleep(2 * c.CatchUp)
	if err := askForBackup(); err != nil {
		t.Errorf("after the master has caught up: %v", err)
	}
}

// TestRestoreTellsAge restores the backup of an idle cluster a day later.
func TestRestoreTellsAge(t *testing.T) { inVirtualTime(t, testRestoreTellsAge) }

func testRestoreTellsAge(t *testing.T) {
	w := newCheckedCluster(t, 0, 1)
	time.Sleep(12 * time.Minute)
	var file bytes.Buffer
	if err := admin.Backup(w.m.self, &file); err != nil {
		t.Fatal(err)
	}
	w.stop()
	time.Sleep(24 * time.Hour)
	c, excess := testConfig(t), -time.Hour
	c.OnLastRecord = func(at time.Time) { excess = time.Since(at) - 24*time.Hour }
	mustRestore(t, Restore(c, w.owner, &file))
	if excess < 0 || excess > 5*time.Minute {
		t.Errorf("the age is wrong by %v", excess)
	}
}

// TestRestoreLeftName restores masters under the name of one that had left, which gets another one.
func TestRestoreLeftName(t *testing.T) { inVirtualTime(t, testRestoreLeftName) }

func testRestoreLeftName(t *testing.T) {
	m, stop := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	owner := f.format()
	join(t, m, lcfs.RoleMaster, "master-9")
	join(t, m, lcfs.RoleChunkserver, "chunkserver-2")
	markLeft(t, m.leading.Load(), "master-9")
	var file bytes.Buffer
	if err := admin.Backup(m.self, &file); err != nil {
		t.Fatal(err)
	}
	stop()
	for _, taken := range []lcfs.ServerID{"master-9", "chunkserver-2"} {
		c := testConfig(t)
		c.ID = taken
		if err := Restore(c, owner, bytes.NewReader(file.Bytes())); err != nil {
			t.Fatal(err)
		}
		c.ID = ""
		again, stop := start(t, c)
		if again.self.ID != "master-2" {
			t.Errorf("in place of %s, it is called %s", taken, again.self.ID)
		}
		stop()
	}
}

// TestRefusedBackups holds what Restore refuses, and that it leaves nothing that a later
// attempt would stumble over.
func TestRefusedBackups(t *testing.T) { inVirtualTime(t, testRefusedBackups) }

func testRefusedBackups(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	var file bytes.Buffer
	if err := admin.Backup(m.self, &file); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("without a volume: %v", err)
	}
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	owner := f.format()
	file.Reset()
	if err := admin.Backup(m.self, &file); err != nil {
		t.Fatal(err)
	}
	other, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	c := testConfig(t)
	refused := func(owner *keys.Identity, b []byte, want lcfs.Kind) {
		t.Helper()
		if err := Restore(c, owner, bytes.NewReader(b)); err == nil || lcfs.KindOf(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
		if Exists(c.Dir) != (want == lcfs.Busy) {
			t.Error("there is a master all the same, or none any more")
		}
	}
	refused(other, file.Bytes(), lcfs.NotPermitted)
	if _, err := keys.Format(other, keys.DefaultParams()); err != nil {
		t.Fatal(err)
	}
	refused(other, file.Bytes(), lcfs.Unauthenticated)
	refused(owner, file.Bytes()[:file.Len()-100], lcfs.Corrupt)
	whole := file.Bytes()
	if err := Restore(c, owner, &file); err != nil {
		t.Fatal(err)
	}
	again, _ := start(t, c)
	if again.CID() != m.CID() {
		t.Error("it is another cluster")
	}
	refused(owner, whole, lcfs.Busy)
	second := testConfig(t)
	second.ID = "master-2"
	token, err := again.CreateToken(lcfs.RoleMaster, time.Minute)
	if err == nil {
		err = Join(t.Context(), second, token)
	}
	if err != nil {
		t.Fatal(err)
	}
	follower, _ := start(t, second)
	harness.Await(t, "another master to have the state, which no log entry has", func() (ok bool) {
		follower.self.State.View(func(v *state.View) { _, ok = v.Keyring() })
		return ok
	})
}

// TestRestoreOpenChunks restores a backup that was made while chunks were open, one of them with
// bytes that only the masters had.
func TestRestoreOpenChunks(t *testing.T) { inVirtualTime(t, testRestoreOpenChunks) }

func testRestoreOpenChunks(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	w.write(100_000, false)
	w.redo = true
	w.write(10_000, false)
	var file bytes.Buffer
	if err := admin.Backup(w.m.self, &file); err != nil {
		t.Fatal(err)
	}
	w.stop()
	c := testConfig(t)
	c.Listen = w.m.Addr() // where the chunkservers look for it
	if err := Restore(c, w.owner, &file); err != nil {
		t.Fatal(err)
	}
	w.m, _ = start(t, c)
	w.mount = newMount(t, w.m)
	w.mount.connect(&wire.Hello{})
	harness.Await(t, "copies that wait",
		func() bool { return w.m.leading.Load().replicas.Backlog().Waits[replicas.Compare] == 1 })
	time.Sleep(2 * replicas.RepairDelay)
	w.awaitHealthy(2)
}

// TestNewMasterIdentifiesCluster makes the first call of 'lcfs offsite fetch' on a master that
// has joined, and whose state is still empty.
func TestNewMasterIdentifiesCluster(t *testing.T) { inVirtualTime(t, testNewMasterIdentifiesCluster) }

func testNewMasterIdentifiesCluster(t *testing.T) {
	m, k, _ := startWithVolume(t)
	empty := mustGet(state.Open(state.Config{Dir: t.TempDir(), Log: m.cfg.Log}))
	defer empty.Close()
	c := testConfig(t)
	c.ID = "master-2"
	if err := Join(t.Context(), c, mustGet(m.CreateToken(lcfs.RoleMaster, time.Minute))); err != nil {
		t.Fatal(err)
	}
	second, _ := start(t, c)
	s := second.newAdminService(true)
	s.Self = &local.Master{ID: c.ID, Dir: second.self.Dir, Node: second.self.Node, State: empty, Log: c.Log,
		Network: c.Network}
	var got *wire.IdentifyClusterReply
	var err error
	harness.Await(t, "a leader to answer", func() bool {
		got, err = s.IdentifyCluster(t.Context(), &wire.IdentifyClusterRequest{})
		return kindOfCall(got, err) != lcfs.Unavailable
	})
	cid, vid := m.CID(), k.VID()
	if err != nil || !bytes.Equal(got.Cluster, cid[:]) || !bytes.Equal(got.Volume, vid[:]) {
		t.Errorf("got %v, %v", got, err)
	}
}

// scanStream collects the ids of the chunks that ScanState lists.
type scanStream struct {
	grpc.ServerStream
	chunks []uint64
}

func (s *scanStream) Context() context.Context { return context.Background() }

func (s *scanStream) Send(p *wire.StatePart) error {
	for _, c := range p.Chunks {
		s.chunks = append(s.chunks, c.Id)
	}
	return nil
}

// TestScanListsOpenChunk writes a file after the leader has closed the chunks for an offsite run,
// while the run's master lags. The copy gets the file, so it needs the file's open chunk, too.
func TestScanListsOpenChunk(t *testing.T) { inVirtualTime(t, testScanListsOpenChunk) }

func testScanListsOpenChunk(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	lagging := mustGet(state.Open(state.Config{Dir: t.TempDir(), Log: w.m.cfg.Log}))
	defer lagging.Close()
	s := w.m.newAdminService(true)
	s.Self = &local.Master{ID: w.m.self.ID, Dir: w.m.self.Dir, State: lagging}
	var run uint64
	harness.Await(t, "the run to begin", func() bool {
		r, err := s.HoldOffsite(t.Context(), &wire.HoldOffsiteRequest{Master: string(s.Self.ID)})
		run = r.GetIndex()
		return err == nil
	})
	stream, ended := &scanStream{}, make(chan error, 1)
	go func() { ended <- s.ScanState(&wire.ScanStateRequest{Run: run}, stream) }()
	harness.Await(t, "the hold on all chunks", func() (held bool) {
		w.m.self.State.View(func(v *state.View) { held = v.Backups()[0].Below > state.NoChunks })
		return held
	})
	open := w.write(1000, false)
	snapshot := mustGet(w.m.self.State.Snapshot())
	defer snapshot.Release()
	var file bytes.Buffer
	mustRestore(t, snapshot.Stream(&file))
	mustRestore(t, lagging.Restore(&file))
	if err := <-ended; err != nil || !slices.Contains(stream.chunks, open) {
		t.Errorf("the scan lists the chunks %x, want %x: %v", stream.chunks, open, err)
	}
}
