package master

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/disktest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// smallMasterConfig puts a master on a disk of its own. Its log has segments of 4 MiB.
func smallMasterConfig(t *testing.T, size string) Config {
	disk, c := mountSmallDisk(t, size), testConfig(t)
	c.Dir, c.SnapshotBytes = filepath.Join(disk, "m"), 16<<20
	return c
}

// setAttribute stores random bytes under a number, and reports whether the masters had room.
func (h *household) setAttribute(number, size int) (stored, scarce bool) {
	h.t.Helper()
	value := make([]byte, size)
	_, _ = rand.Read(value) // never fails
	d := h.do(commit(&meta.Commit{Inodes: []meta.Inode{h.nextVersion(h.dir)},
		Xattrs: []meta.Xattr{{Ino: h.dir, Name: fmt.Append(nil, number), Value: value}}}))
	if d.Kind != 0 && lcfs.Kind(d.Kind) != lcfs.NoSpace {
		h.t.Fatalf("an attribute gets %v", d)
	}
	return d.Kind == 0, d.GetResult().GetScarce()
}

func (h *household) canWrite() bool {
	stored, _ := h.setAttribute(-1, 100)
	return stored
}

// fillMasters stores large attributes until the masters keep refusing them. It returns their
// number, and whether the last result has warned of that.
func (h *household) fillMasters() (n int, warned bool) {
	for refusals := 0; refusals < 5; {
		if stored, scarce := h.setAttribute(n, 60_000); stored {
			n, warned, refusals = n+1, scarce, 0
			time.Sleep(20 * time.Millisecond) // the pace of a program
		} else {
			refusals++
			time.Sleep(time.Second)
		}
		if n > 1000 {
			h.t.Fatal("the masters take more than their disk holds")
		}
	}
	return n, warned
}

func (h *household) removeAttributes(n int) {
	for i := range n {
		h.removeAttribute(i)
	}
}

func (h *household) removeAttribute(number int) {
	h.must(commit(&meta.Commit{Inodes: []meta.Inode{h.nextVersion(h.dir)},
		Unset: []meta.Xattr{{Ino: h.dir, Name: fmt.Append(nil, number)}}}))
}

func (h *household) mustWriteWithinMinute(after string) {
	h.t.Helper()
	for began := time.Now(); !h.canWrite(); time.Sleep(time.Second) {
		if time.Since(began) > time.Minute {
			h.t.Fatalf("a minute after %s, volume %d still finds no space", after, h.volume)
		}
	}
}

func mustWriteNow(when string, all ...*household) {
	for _, h := range all {
		if !h.canWrite() {
			h.t.Fatalf("%s, volume %d finds no space", when, h.volume)
		}
	}
}

// TestHeaviestVolumeStopsFirst fills a master from a volume without a quota: with its own rows, and
// with those of a snapshot.
func TestHeaviestVolumeStopsFirst(t *testing.T) { inVirtualTime(t, testHeaviestVolumeStopsFirst) }

func testHeaviestVolumeStopsFirst(t *testing.T) {
	m, _ := startNew(t, smallMasterConfig(t, "64m"))
	first, payroll, builds := newHouseholds(t, m)
	l := m.leading.Load()
	n, warned := builds.fillMasters()
	if _, scarce := payroll.setAttribute(-1, 100); !warned || scarce || n < 40 {
		t.Errorf("after %d attributes, room is scarce for the heavy volume: %v, for the light one: %v", n, warned, scarce)
	}
	if !builds.warned.Load() || payroll.warned.Load() {
		t.Errorf("keep-alives warn the heavy volume: %v, the light one: %v", builds.warned.Load(), payroll.warned.Load())
	}
	mustWriteNow("beside a full volume", first, payroll)
	s := l.reporter.Status()
	for h, want := range map[*household]int{first: 0, payroll: 0, builds: 1} {
		told := fmt.Sprint(report.Confine(m.self, s, h.volume).Reasons)
		if strings.Count(told, "no space") != want || strings.Contains(told, "metadata") != (want > 0) {
			t.Errorf("volume %d is told %s", h.volume, told)
		}
	}
	wantHint(t, s, "builds has the most")
	builds.removeAttributes(n)
	builds.mustWriteWithinMinute("a deletion")

	n, _ = builds.fillMasters()
	mustGet(l.settle(&state.TakeSnapshot{Name: "all", Scope: state.AllVolumes}))
	builds.removeAttributes(n)
	if more, _ := builds.fillMasters(); more > n/10 {
		t.Errorf("the volume stores %d attributes beside %d in a snapshot", more, n)
	}
	mustWriteNow("beside a full snapshot", first, payroll)
	wantHint(t, l.reporter.Status(), "only in snapshots")

	defer disktest.Fill(t, filepath.Dir(m.cfg.Dir))()
	harness.Await(t, "no room for any further volume", func() bool { return !payroll.canWrite() })
	harness.Await(t, "no room for the old record that the snapshot would keep", func() bool {
		touch := &meta.Commit{Inodes: []meta.Inode{builds.nextVersion(builds.dir)}}
		return builds.do(commit(touch)).Kind == uint32(lcfs.NoSpace)
	})
	if err := l.issuer.DestroyVolume(builds.volume); err != nil {
		t.Fatal(err)
	}
	first.mustWriteWithinMinute("a destruction on a full disk")
	payroll.mustWriteWithinMinute("a destruction on a full disk")
}

func wantHint(t *testing.T, s *status.Cluster, text string) {
	t.Helper()
	for _, r := range s.Reasons {
		if r.Health == status.Healthy && strings.Contains(r.What, text) {
			return
		}
	}
	t.Errorf("the status lacks the hint %q: %v", text, s.Reasons)
}

// TestFullestVoterCounts has a leader with much room, and a follower with little.
func TestFullestVoterCounts(t *testing.T) { inVirtualTime(t, testFullestVoterCounts) }

func testFullestVoterCounts(t *testing.T) {
	c := testConfig(t)
	c.SnapshotBytes = 16 << 20
	m, _ := startNew(t, c)
	token := sharedToken(t, m, lcfs.RoleMachine, 10)
	joinPaired(t, m, token)
	c = smallMasterConfig(t, "64m")
	c.ID = "small"
	if err := Join(t.Context(), c, token.String()); err != nil {
		t.Fatal(err)
	}
	small, _ := start(t, c)
	l := m.leading.Load()
	harness.Await(t, "the follower to count", func() bool { return l.capacity.Outlook().Master == "small" })
	first, payroll, builds := newHouseholds(t, m)
	builds.fillMasters()
	if mustWriteNow("beside a full volume", first, payroll); small.self.State.IsFull() {
		t.Error("the follower is full")
	}

	for quota, want := range map[int64]bool{10 << 20: false, 500 << 20: true} {
		made := mustGet(m.newAdminService(true).CreateVolume(t.Context(), &wire.CreateVolumeRequest{
			Name: fmt.Sprint("v", quota), Rules: &wire.SetProject{Bytes: new(quota)}}))
		if strings.Contains(made.Warning, "small has 64 MiB") != want {
			t.Errorf("a quota of %d bytes gets the warning %q", quota, made.Warning)
		}
		if want {
			wantHint(t, l.reporter.Status(), "quotas allow")
		}
		if err := l.issuer.DestroyVolume(lcfs.VolumeNumber(made.Number)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPartialDeletionIsEnough deletes scattered rows of the first volume, which share pages with
// the remaining ones.
func TestPartialDeletionIsEnough(t *testing.T) { inVirtualTime(t, testPartialDeletionIsEnough) }

func testPartialDeletionIsEnough(t *testing.T) {
	m, _ := startNew(t, smallMasterConfig(t, "20m"))
	newServer(t, m, "cs-1", 1)
	first := newHousehold(t, m, "")
	n, warned := first.fillMasters()
	told := fmt.Sprint(m.leading.Load().reporter.Status().Reasons)
	foreign := filepath.Join(m.cfg.Dir, "../foreign")
	if err := os.WriteFile(foreign, make([]byte, 2<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "a lower ceiling", func() bool { return !first.canWrite() })
	if d := first.openChunk(); d.Kind != 0 || os.Remove(foreign) != nil {
		t.Errorf("above the ceiling, a new chunk gets %v", d)
	}
	for i := 0; i < n; i += 3 {
		first.removeAttribute(i)
	}
	first.mustWriteWithinMinute("the deletion of a third")
	for range 200 { // more than two segments, so the log has to be trimmed
		first.removeAttribute(1)
		harness.Await(t, "room for an attribute", func() bool {
			stored, _ := first.setAttribute(1, 60_000)
			return stored
		})
	}
	if !warned || !strings.Contains(told, "metadata takes most") {
		t.Errorf("the mount is warned: %v; the status says %s", warned, told)
	}
}

// TestMajorityDecidesCeiling has three voters with different disks.
func TestMajorityDecidesCeiling(t *testing.T) { inVirtualTime(t, testMajorityDecidesCeiling) }

func testMajorityDecidesCeiling(t *testing.T) {
	m, _ := startNew(t, smallMasterConfig(t, "200m"))
	token := sharedToken(t, m, lcfs.RoleMachine, 10)
	for _, size := range []string{"20m", "100m"} {
		c := smallMasterConfig(t, size)
		c.ID = lcfs.ServerID("with-" + size)
		if err := Join(t.Context(), c, token.String()); err != nil {
			t.Fatal(err)
		}
		start(t, c)
	}
	guard := m.leading.Load().capacity
	harness.Await(t, "both followers to count", func() bool {
		return guard.Outlook().Master == "with-20m" && guard.Ceiling() < 25<<20
	})
	if time.Sleep(5 * time.Second); guard.Ceiling() < 15<<20 {
		t.Errorf("the ceiling is %d bytes", guard.Ceiling())
	}
}

// TestFullMasterRecovers fills a master from the first volume, again and again. A deletion is
// enough each time, and the trimmed log still rebuilds the state.
func TestFullMasterRecovers(t *testing.T) { inVirtualTime(t, testFullMasterRecovers) }

func testFullMasterRecovers(t *testing.T) {
	c := smallMasterConfig(t, "20m")
	m, stop := startNew(t, c)
	newServer(t, m, "cs-1", 1)
	first := newHousehold(t, m, "")
	for round := range 4 {
		n, _ := first.fillMasters()
		if t.Logf("%d attributes fit", n); n < 25 {
			t.Fatalf("in round %d, only %d attributes fit", round, n)
		}
		free := func() {}
		if round == 2 {
			free = disktest.Fill(t, filepath.Dir(c.Dir))
		}
		first.removeAttributes(n)
		first.mustWriteWithinMinute("a deletion")
		free()
	}
	applied := m.self.State.AppliedIndex()
	stop()
	if err := os.Remove(filepath.Join(c.Dir, datadir.StateFile)); err != nil {
		t.Fatal(err)
	}
	m, _ = start(t, c)
	harness.Await(t, "the state to be rebuilt", func() bool { return m.self.State.AppliedIndex() >= applied })
}
