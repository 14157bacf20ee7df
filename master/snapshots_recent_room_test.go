package master

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// proposeAged proposes a command as if it were old.
func (c *crowdedCluster) proposeAged(age time.Duration, command state.Command) {
	entry := mustGet(state.Encode(time.Now().Add(-age).UnixNano(), command))
	if err := mustGet(c.m.self.Node.Propose(c.t.Context(), entry)).(*state.Result).Err(); err != nil {
		c.t.Fatal(err)
	}
}

// keepIn has a new snapshot keep so many bytes of the first volume that dropping it is worthwhile.
func (c *crowdedCluster) keepIn(snapshot state.Command) {
	removeOne, removeOther := c.mustWrite(c.first), c.mustWrite(c.first)
	mustGet(c.leader.settle(snapshot))
	removeOne()
	removeOther()
}

func (c *crowdedCluster) mustWrite(h *household) (remove func()) {
	c.t.Helper()
	remove, refusal := c.writePatiently(h, crowdedFile)
	if refusal != 0 {
		c.t.Fatalf("a write gets %v beside %d recent snapshots", refusal, len(listRecent(c.m)))
	}
	return remove
}

// overwrite replaces a file so many times, and calls check each time.
func (c *crowdedCluster) overwrite(h *household, times int, check func()) {
	for range times {
		c.mustWrite(h)()
		check()
	}
}

// TestRecentYieldFirst has a database write twice as much as the disk holds. Then its files grow,
// until the hourly snapshot has to go, too.
func TestRecentYieldFirst(t *testing.T) {
	t.Parallel()
	for _, volume := range []string{"first", "further"} {
		runCase(t, volume, func(t *testing.T) {
			c := newCrowdedCluster(t, withMinute(2*time.Second))
			c.keepIn(&state.TakeSnapshot{Name: "hourly", Scheduled: true})
			writer := c.first
			if volume == "further" {
				writer = c.addVolume("db", 100<<20)
			}
			var most int64
			hasYielded := false
			c.overwrite(writer, 2*crowdedDisk/crowdedFile, func() {
				s := c.leader.reporter.Status()
				most, hasYielded = max(most, s.Snapshots.RecentBytes), hasYielded || s.Snapshots.RecentYield
				if s.Snapshots.Total != 1 || slices.ContainsFunc(s.Reasons, status.Reason.CallsForHelp) {
					t.Fatalf("the status has %+v and %+v", s.Snapshots, s.Reasons)
				}
			})
			if most < crowdedDisk/2 || !hasYielded {
				t.Fatalf("the recent snapshots had at most %d MiB; they have yielded: %v", most>>20, hasYielded)
			}
			if volume == "first" {
				c.growUntilHourlyGoes()
			}
		})
	}
}

func (c *crowdedCluster) growUntilHourlyGoes() {
	left := make(chan int, 1)
	go func() {
		for c.t.Context().Err() == nil && c.leader.snapshots.Yielded().Count == 0 {
			time.Sleep(200 * time.Millisecond) // the leader looks once a second
		}
		left <- len(listRecent(c.m))
	}()
	for !c.leader.replicas.LowOnSpace() || len(listRecent(c.m)) > 0 {
		c.mustWrite(c.first)
	}
	harness.Await(c.t, "the hourly snapshot to go", func() bool { return len(left) > 0 })
	if n := <-left; n > 0 {
		c.t.Errorf("the hourly snapshot goes before %d recent ones", n)
	}
}

// TestSmallRecentOutlastShare has a further volume write new files until it has used up its share.
// The last hour of all volumes must not go for nothing.
func TestSmallRecentOutlastShare(t *testing.T) { inVirtualTime(t, testSmallRecentOutlastShare) }

func testSmallRecentOutlastShare(t *testing.T) {
	c := newCrowdedCluster(t, withMinute(time.Second))
	h := c.addVolume("runaway", 0)
	c.mustWrite(h)
	time.Sleep(5 * time.Second)
	first := listRecent(c.m)[0].Name
	for refusal := lcfs.Kind(0); refusal == 0; {
		_, refusal = c.writePatiently(h, crowdedFile)
	}
	time.Sleep(5 * time.Second)
	if left := listRecent(c.m); len(left) == 0 || left[0].Name != first {
		t.Errorf("%s has gone, and %d recent snapshots are left", first, len(left))
	}
}

// TestRecentYieldAtOnce has another program take all free room within a moment.
func TestRecentYieldAtOnce(t *testing.T) {
	t.Parallel()
	for _, volume := range []string{"first", "further"} {
		runCase(t, volume, func(t *testing.T) {
			c := newCrowdedCluster(t, withMinute(2*time.Second))
			c.keepIn(&state.TakeSnapshot{Name: "hourly", Scheduled: true})
			writer, room := c.first, uint64(0)
			if volume == "further" { // is beyond its share, which stops it earlier
				writer, room = c.addVolume("db", 10<<20), 700<<20
				c.mustWrite(writer)
			}
			c.overwrite(c.first, 20, func() {})
			c.reportDisk()
			c.others.Store(c.server.usage.Load().Free - room)
			c.reportDisk()
			c.mustWrite(writer)
			for began := time.Now(); time.Since(began) < time.Minute; { // the room arrives bit by bit
				c.reportDisk()
			}
			if !slices.Contains(snapshotNames(c.m), "hourly") {
				t.Error("the hourly snapshot has gone, too")
			}
		})
	}
}

// TestRecentYieldOnFullMaster has the disk of the masters' state get full for some seconds.
func TestRecentYieldOnFullMaster(t *testing.T) { inVirtualTime(t, testRecentYieldOnFullMaster) }

func testRecentYieldOnFullMaster(t *testing.T) {
	faults := new(fault.Set)
	c := newCrowdedCluster(t, withMinute(time.Second), func(c *Config) { c.Fault = faults })
	mustGet(c.leader.settle(&state.TakeSnapshot{Name: "hourly", Scheduled: true}))
	c.changeFor(10)
	for i := range 4 { // about a second each
		faults.Fail("state.checkpoint", faults.Hits("state.checkpoint")+i+1,
			&os.PathError{Op: "write", Path: "state", Err: syscall.ENOSPC})
	}
	mustGet(c.leader.settle(&state.CloseChunk{Chunk: 1})) // something to write
	harness.Await(t, "the recent snapshots to go", func() bool { return len(listRecent(c.m)) == 0 })
	harness.Await(t, "room", func() bool { return !c.m.self.State.IsFull() })
	if !slices.Contains(snapshotNames(c.m), "hourly") {
		t.Error("the hourly snapshot has gone, too")
	}
}

// TestRecentFillNoLimit has a volume overwrite five times its limit for snapshots. It then deletes
// files that the hourly snapshot has, too.
func TestRecentFillNoLimit(t *testing.T) { inVirtualTime(t, testRecentFillNoLimit) }

func testRecentFillNoLimit(t *testing.T) {
	c := newCrowdedCluster(t, withMinute(time.Second))
	h := c.addVolume("db", 1<<30)
	c.set(h, &wire.SetVolumeRequest{SnapshotLimit: new(int64(100 << 20))})
	old := []func(){c.mustWrite(h), c.mustWrite(h)}
	mustGet(c.leader.settle(&state.TakeSnapshot{Name: "hourly", Scheduled: true}))
	c.overwrite(h, 9, func() {})
	expect := func(counted int64, want lcfs.Kind) {
		t.Helper()
		s := c.leader.reporter.Status()
		if s.Volumes[0].SnapshotBytes.Used != counted || s.Snapshots.RecentBytes != 9*crowdedFile {
			t.Errorf("the status has %+v and %+v, want %d", s.Volumes[0].SnapshotBytes, s.Snapshots, counted)
		}
		name, err := c.leader.snapshots.TakeTemporary(t.Context(), state.OnlyVolume(h.volume), h.sid, 1)
		if lcfs.KindOf(err) != want {
			t.Errorf("a clone's snapshot gets %v", err)
		}
		if err == nil && c.leader.snapshots.Delete("db/"+name) != nil {
			t.Errorf("the snapshot %s stays", name)
		}
	}
	expect(0, 0)
	for _, remove := range old {
		remove()
	}
	expect(2*crowdedFile, lcfs.Limit)
}

// TestCleanUpStaysSevenDays fills the disk, so that all other snapshots go.
func TestCleanUpStaysSevenDays(t *testing.T) { inVirtualTime(t, testCleanUpStaysSevenDays) }

func testCleanUpStaysSevenDays(t *testing.T) {
	c := newCrowdedCluster(t)
	c.keepIn(&state.TakeCleanUp{Name: "new"})
	c.keepIn(&state.TakeSnapshot{Name: "hourly", Scheduled: true})
	c.proposeAged(7*units.Day-2*time.Minute, &state.TakeCleanUp{Name: "old"})
	c.others.Store(crowdedDisk)
	c.reportDisk()
	time.Sleep(110 * time.Second)
	wantSnapshots(t, c.m, "new", "old")
	if d := c.first.openChunk(); lcfs.Kind(d.Kind) != lcfs.NoSpace {
		t.Errorf("a write on the full disk gets %v", d)
	}
	time.Sleep(10 * time.Second)
	wantSnapshots(t, c.m, "new")
	if _, err := c.leader.snapshots.TakeCleanUp(state.OnlyVolume(lcfs.FirstVolume)); err != nil {
		t.Errorf("a clean-up on the full disk gets %v", err)
	}
}

// TestHundredCleanUps has a further volume that is beyond its limit for snapshots.
func TestHundredCleanUps(t *testing.T) { inVirtualTime(t, testHundredCleanUps) }

func testHundredCleanUps(t *testing.T) {
	c := newCrowdedCluster(t)
	h := c.addVolume("laptop", 1<<30)
	c.set(h, &wire.SetVolumeRequest{SnapshotLimit: new(int64(1))})
	own, remove := state.OnlyVolume(h.volume), c.mustWrite(h)
	taken, err := 0, error(nil)
	for ; err == nil; taken++ {
		if _, err = c.leader.snapshots.TakeCleanUp(own); taken == 0 {
			remove()
		}
		time.Sleep(500 * time.Millisecond) // so that some have the same time
	}
	if all := h.snapshots(); len(all.CleanUps) < 100 || len(all.Snapshots) > 0 || lcfs.KindOf(err) != lcfs.Limit {
		t.Errorf("after %d clean-ups and %d others: %v", len(all.CleanUps), len(all.Snapshots), err)
	}
	if seen := c.first.snapshots().CleanUps; len(seen) > 0 {
		t.Errorf("another volume lists %d of them", len(seen))
	}
	c.set(h, &wire.SetVolumeRequest{SnapshotLimit: new(int64(0))})
	if _, _, err := c.leader.snapshots.Take(t.Context(), snapshots.Taker{}, own, "mine"); err != nil {
		t.Errorf("a manual snapshot gets %v", err)
	}
}

// TestCleanUpRight: each writer may take the snapshot of a clean-up, and no reader.
func TestCleanUpRight(t *testing.T) { inVirtualTime(t, testCleanUpRight) }

func testCleanUpRight(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, _ := inviteMember(t, m, k, owner)
	reader := projectMount{newMount(t, m), owner}
	reader.helloWith(owner, &wire.Hello{ReadOnly: true})
	take := &wire.Up{Body: &wire.Up_TakeCleanUp{TakeCleanUp: &wire.TakeCleanUp{}}}
	reader.wantAnswer(take, lcfs.NotPermitted)
	wantSnapshots(t, m)
	name := newProjectMount(t, m, member).request(take).GetTemporary()
	wantSnapshots(t, m, name)
}

// TestGarbageGoesWithRecent has a chunk with two versions of a deleted file. A recent snapshot
// keeps the second one, and so also the first.
func TestGarbageGoesWithRecent(t *testing.T) { inVirtualTime(t, testGarbageGoesWithRecent) }

func testGarbageGoesWithRecent(t *testing.T) {
	const size = 4 << 20
	c := newRecentCluster(t, 10*time.Second)
	c.changeFor(2)
	for _, letter := range []string{"a", "b"} {
		c.save("db", strings.Repeat(letter, size))
		c.must(c.volume.Sync(t.Context()))
	}
	c.changeFor(2)
	c.must(c.root.Remove("db"))
	c.must(c.root.Remove("busy"))
	c.must(c.volume.Close(t.Context())) // which closes its chunks
	read := func() status.Snapshots { return c.m.leading.Load().reporter.Status().Snapshots }
	harness.Await(t, "the status to count the garbage", func() bool { return read().RecentGarbage >= size })
	if s := read(); s.Garbage > 0 || s.RecentGarbage >= 2*size {
		t.Errorf("the status has %+v", s)
	}
	setSchedule(t, c.m, map[string]string{"recent": "0"})
	harness.Await(t, "the garbage to go", func() bool { return read().RecentGarbage == 0 })
}

// TestSnapshotsOutlastOutage takes away the disk or the server that has all the room.
func TestSnapshotsOutlastOutage(t *testing.T) {
	t.Parallel()
	failed := []*wire.SickDisk{{Dir: "large", Failed: true}}
	for name, begin := range map[string]func(*crowdedCluster){
		"only disk": func(c *crowdedCluster) { c.server.usage.Store(&wire.Usage{Disks: 1, Sick: failed}) },
		"large disk": func(c *crowdedCluster) {
			c.server.usage.Store(&wire.Usage{Capacity: 1 << 30, Disks: 2, Sick: failed})
		},
		"disk of a server with room": func(c *crowdedCluster) {
			second := newServer(c.t, c.m, "cs-2", 1)
			c.setReplicas("2")
			time.Sleep(time.Minute)
			second.usage.Store(&wire.Usage{Capacity: 1 << 40, Free: 1 << 40, Disks: 2, Sick: failed})
			c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
		},
		"hanging disk": func(c *crowdedCluster) {
			newServer(c.t, c.m, "cs-2", 1).usage.Store(&wire.Usage{Capacity: 1 << 40, Free: 1 << 40, Resting: 1 << 40})
			c.setReplicas("2")
			newServer(c.t, c.m, "cs-3", 1).usage.Store(&wire.Usage{Capacity: 1 << 40, Free: 1 << 40})
			time.Sleep(2 * time.Second)
			c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
		},
		"server beside two full ones": func(c *crowdedCluster) {
			second := newServer(c.t, c.m, "cs-2", 1)
			c.setReplicas("2")
			time.Sleep(time.Minute)
			newServer(c.t, c.m, "cs-3", 1).stop()
			c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
			second.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
		},
		"server that is being replaced": (*crowdedCluster).removeDeadServer,
		"server": func(c *crowdedCluster) {
			newServer(c.t, c.m, "cs-2", 1).stop()
			c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
		},
	} {
		runCase(t, name, func(t *testing.T) {
			c := newCrowdedCluster(t, withMinute(time.Minute))
			c.keepIn(&state.TakeSnapshot{Name: "hourly", Scheduled: true})
			c.keepIn(&state.TakeRecent{Name: lcfs.RecentPrefix + "one"})
			begin(c)
			time.Sleep(time.Minute)
			if len(listRecent(c.m)) == 0 {
				t.Error("the recent snapshots have gone, although nobody writes")
			}
			for range 60 {
				c.first.openChunk()
				time.Sleep(time.Second)
			}
			if !slices.Contains(snapshotNames(c.m), "hourly") {
				t.Error("the hourly snapshot has gone")
			}
		})
	}
}

// removeDeadServer takes the first step of a replacement, beside a full server.
func (c *crowdedCluster) removeDeadServer() {
	newServer(c.t, c.m, "cs-2", 1).stop()
	c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
	time.Sleep(time.Minute)
	mustGet(c.leader.admin.Remove(c.t.Context(), "cs-2", false))
}

func (c *crowdedCluster) setReplicas(n string) {
	mustGet(dialOperator(c.t, c.m).Set(c.t.Context(), &wire.SetRequest{Values: map[string]string{"replicas": n}}))
}

// TestSnapshotsDoNotGoInVain has a server that is too small, even without the snapshot.
func TestSnapshotsDoNotGoInVain(t *testing.T) { inVirtualTime(t, testSnapshotsDoNotGoInVain) }

func testSnapshotsDoNotGoInVain(t *testing.T) {
	c := newCrowdedCluster(t)
	c.keepIn(&state.TakeSnapshot{Name: "hourly", Scheduled: true})
	c.mustWrite(c.first)
	small := prepareServer(t, c.m, "cs-2")
	small.usage.Store(&wire.Usage{Capacity: 100 << 20, Free: 10 << 20, Disks: 1})
	small.attach(c.m, 1)
	c.setReplicas("2")
	time.Sleep(time.Minute)
	if _, refusal := c.writePatiently(c.first, crowdedFile); refusal != lcfs.NoSpace {
		t.Errorf("a write gets %v", refusal)
	}
	if !slices.Contains(snapshotNames(c.m), "hourly") {
		t.Error("the hourly snapshot has gone")
	}
	if n, _ := c.leader.snapshots.CountYielding(); n == 0 {
		t.Error("the forecast for a refill counts no snapshot that may go")
	}
}

// TestSnapshotsAwaitRecovery has a full server beside an empty replacement, which copies slowly.
func TestSnapshotsAwaitRecovery(t *testing.T) { inVirtualTime(t, testSnapshotsAwaitRecovery) }

func testSnapshotsAwaitRecovery(t *testing.T) {
	c := newCrowdedCluster(t)
	var removals []func()
	for range 6 {
		removals = append(removals, c.mustWrite(c.first))
	}
	mustGet(c.leader.settle(&state.TakeSnapshot{Name: "hourly", Scheduled: true}))
	for _, remove := range removals {
		remove()
	}
	replacement := newServer(t, c.m, "cs-2", 1)
	replacement.stop()
	c.server.usage.Store(&wire.Usage{Capacity: crowdedDisk, Disks: 1})
	time.Sleep(time.Minute)
	c.setReplicas("2")
	isGone := func() bool { return !slices.Contains(snapshotNames(c.m), "hourly") }
	replacement.copyTime.Store(int64(15 * time.Second))
	replacement.attach(c.m, 2)
	time.Sleep(100 * time.Second) // for six chunks
	if isGone() {
		t.Fatal("the hourly snapshot has gone during the recovery")
	}
	harness.Await(t, "the snapshot to go, as the server stays full", isGone)
}

// TestRecentYieldByOwnBytes has other programs fill the disk beyond the margin, and then further.
func TestRecentYieldByOwnBytes(t *testing.T) { inVirtualTime(t, testRecentYieldByOwnBytes) }

func testRecentYieldByOwnBytes(t *testing.T) {
	c := newCrowdedCluster(t, withMinute(time.Hour))
	names := []string{lcfs.RecentPrefix + "older", lcfs.RecentPrefix + "newer"}
	for _, name := range names {
		c.keepIn(&state.TakeRecent{Name: name})
	}
	leaveAboveSpare := func(bytes int64) (texts []string) {
		c.reportDisk()
		const spare = 2*lcfs.MaxChunkSize + crowdedDisk/20
		c.others.Add(uint64(c.leader.replicas.Candidates()[0].Free - spare - bytes))
		for range 30 {
			c.reportDisk()
		}
		c.m.self.State.View(func(v *state.View) {
			for _, e := range v.Events(0, 1000) {
				if e.Kind == "snapshot-yielded" {
					texts = append(texts, e.Text)
				}
			}
		})
		return texts
	}
	texts := leaveAboveSpare(5 * crowdedFile) // they hold four files
	s := c.leader.reporter.Status().Snapshots
	if !c.leader.replicas.IsCrowded() || s.RecentYield || len(texts) > 0 {
		t.Errorf("the status has %+v, and the events are %q", s, texts)
	}
	wantSnapshots(t, c.m, names...)
	texts = leaveAboveSpare(3 * crowdedFile)
	wantSnapshots(t, c.m, names[1])
	if len(texts) != 1 || !strings.Contains(texts[0], names[0]) {
		t.Errorf("the events are %q", texts)
	}
	if s := c.leader.reporter.Status().Snapshots; s.Yielded > 0 {
		t.Errorf("the status counts a recent snapshot among the lost history: %+v", s)
	}
}
