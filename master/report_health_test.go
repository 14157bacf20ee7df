package master

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/state"
	"lcfs/pkg/fault"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

func (w *checkedCluster) runScrub() (last *wire.ScrubProgress) {
	w.t.Helper()
	err := w.m.leading.Load().replicas.Scrub(w.t.Context(), func(p *wire.ScrubProgress) error { last = p; return nil })
	if err != nil {
		w.t.Fatal(err)
	}
	return last
}

func (w *checkedCluster) rotReplica(server int, chunk uint64) {
	w.change(w.files(server, chunk)[0], func(b []byte) []byte { b[len(b)/2]++; return b })
}

// TestDamagingDiskIsNamed: the repair is quick, and the disk stays under suspicion for a day,
// also over a restart.
func TestDamagingDiskIsNamed(t *testing.T) { inVirtualTime(t, testDamagingDiskIsNamed) }

func testDamagingDiskIsNamed(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	id := w.write(100_000, true)
	w.awaitHealthy(2)
	w.rotReplica(1, id)
	w.runScrub()
	awaitEventKind(t, w.m, "disk-damage")
	w.awaitHealthy(2)
	time.Sleep(time.Minute)
	w.stopServer(1)
	w.start(1)
	time.Sleep(time.Minute)
	r := findCall(w.m, "has damaged 1 replica lately")
	if r == nil || r.Health != status.Healthy || !slices.Contains(w.servers[1].cfg.Disks, r.Disk) {
		t.Errorf("got %+v", r)
	}
}

// TestSecondScrub: damage counts for as long as it lasts.
func TestSecondScrub(t *testing.T) { inVirtualTime(t, testSecondScrub) }

func testSecondScrub(t *testing.T) {
	w := newCheckedCluster(t, 1, 1)
	setSchedule(t, w.m, map[string]string{"recent": "0"}) // they would keep the damaged chunk
	id := w.write(100_000, true)
	w.awaitHealthy(1)
	w.rotReplica(0, id)
	for range 3 {
		if p := w.runScrub(); p.Damaged != 1 {
			t.Fatalf("the scrub finds %v", p)
		}
		time.Sleep(20 * time.Second)
	}
	w.add(t.TempDir())
	w.unlink(id)
	w.write(100_000, true)
	w.awaitHealthy(1)
	mustGet(dialOperator(t, w.m).Set(t.Context(), &wire.SetRequest{Values: map[string]string{"replicas": "2"}}))
	if p := w.runScrub(); p.Missing != 1 {
		t.Errorf("before the repair, the scrub finds %v", p)
	}
}

// TestDeletedMasterFiles: open files go on taking writes, but the next start would fail.
func TestDeletedMasterFiles(t *testing.T) { inVirtualTime(t, testDeletedMasterFiles) }

func testDeletedMasterFiles(t *testing.T) {
	w := newCheckedCluster(t, 1, 1)
	for _, name := range []string{datadir.StateFile, datadir.LogDir} {
		path := w.m.self.Dir.File(name)
		mustGet(0, os.Rename(path, path+".away"))
		r := findCall(w.m, "could not start again")
		mustGet(0, os.Rename(path+".away", path))
		if r == nil || r.Health != status.AtRisk {
			t.Errorf("without %s: %+v", name, r)
		}
	}
}

// TestMasterWithoutInodes: the disk has free bytes, but the next start could create no file.
func TestMasterWithoutInodes(t *testing.T) { inVirtualTime(t, testMasterWithoutInodes) }

func testMasterWithoutInodes(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("using up the inodes of a disk needs root, to mount one")
	}
	c := testConfig(t)
	disk := filepath.Dir(c.Dir)
	mustGet(0, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=100g,nr_inodes=0"))
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	m, stop := startNew(t, c)
	if r := findCall(m, "could not start again"); r != nil {
		t.Errorf("on a disk that counts no inodes: %+v", r)
	}
	stop()

	mustGet(0, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=100g,nr_inodes=100"))
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	m, _ = startNew(t, c)
	for i := range 100 {
		_ = os.WriteFile(filepath.Join(disk, strconv.Itoa(i)), nil, 0o600) // the last ones find no inode
	}
	if r := findCall(m, "its disk has no free inodes"); r == nil || r.Health != status.AtRisk {
		t.Errorf("without a free inode: %+v", r)
	}
	mustGet(0, os.Remove(filepath.Join(disk, "0")))
	if r := findCall(m, "could not start again"); r != nil {
		t.Errorf("with a free inode: %+v", r)
	}
}

// TestFollowerStoresNothing: the follower answers handshakes and heartbeats, but its log takes no
// entry.
func TestFollowerStoresNothing(t *testing.T) { inVirtualTime(t, testFollowerStoresNothing) }

func testFollowerStoresNothing(t *testing.T) {
	const words = "master-3 stores no changes"
	faults := new(fault.Set)
	m, _, _ := startThree(t, nil, func(c *Config) {
		if c.ID == "master-3" {
			c.Fault = faults
		}
	})
	faults.Fail("consensus.log.write", 0, syscall.ENOSPC)
	mustGet(m.leading.Load().settle(&state.CloseChunk{Chunk: 1}))
	harness.Await(t, "the reason", func() bool { return findCall(m, words) != nil })
	if r := findCall(m, words); r.Health != status.AtRisk {
		t.Errorf("got %+v", r)
	}
}

// moveToZone restarts a server in another zone.
func (w *checkedCluster) moveToZone(server int, zone string) {
	w.stopServer(server)
	w.servers[server].cfg.Zone = zone
	w.start(server)
}

// TestZoneReturns writes closed chunks and an open one while a zone is away. The first HEALTHY
// after its return has to be true, even with rebalancing off.
func TestZoneReturns(t *testing.T) { inVirtualTime(t, testZoneReturns) }

func testZoneReturns(t *testing.T) {
	w := newCheckedCluster(t, 3, 2)
	mustGet(dialOperator(t, w.m).Set(t.Context(), &wire.SetRequest{Values: map[string]string{"balance": "off"}}))
	w.moveToZone(2, "b")
	awaitState := func(state string) {
		harness.Await(t, "the server to be "+state, func() bool {
			return w.m.leading.Load().reporter.Status().Chunkservers[2].State == state
		})
	}
	for range 3 {
		awaitState(status.Alive)
		w.stopServer(2)
		awaitState(status.Dead)
		for i := range 6 {
			w.write(10_000, i > 0)
		}
		w.start(2)
		harness.Await(t, "HEALTHY", func() bool { return w.m.leading.Load().reporter.Status().Health == status.Healthy })
		for _, c := range Chunks(w.m) {
			if r := c.Replica("cs-2"); r == nil || !r.Has() {
				t.Fatalf("the status says HEALTHY, but zone b lacks %+v", c)
			}
		}
		w.awaitHealthy(2)
	}
}
