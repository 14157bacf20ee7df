package master

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// protectedCluster has protect=7d, no schedule, and a volume with a second member.
type protectedCluster struct {
	*program
	m      *Master
	root   *fs.Root
	member string
}

func newProtectedCluster(t *testing.T, m *Master) *protectedCluster {
	c := &protectedCluster{program: newProgram(t, m), m: m}
	id, err := keys.NewIdentity()
	c.must(err)
	c.root, c.member = c.volume.Root(t.Context()), id.Recipient()
	c.must(c.volume.AddSlot(t.Context(), "laptop", c.member, id.MemberKey()))
	c.setProtect("7d")
	c.must(m.leading.Load().snapshots.SetSchedule(map[string]string{"hourly": "0", "daily": "0", "weekly": "0"}))
	return c
}

func (c *protectedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *protectedCluster) setProtect(value string) {
	c.t.Helper()
	c.must(c.m.leading.Load().admin.ChangeSettings(map[string]string{"protect": value}))
}

// takeScheduled takes a scheduled snapshot that is so many days old.
func (c *protectedCluster) takeScheduled(name string, days time.Duration) {
	c.t.Helper()
	taken := time.Now().Add(-days * units.Day)
	entry, err := state.Encode(taken.UnixNano(), &state.TakeSnapshot{Name: name, Scheduled: true})
	c.must(err)
	_, err = c.m.self.Node.ProposeFreeing(c.t.Context(), entry)
	c.must(err)
}

func (c *protectedCluster) wantSnapshots(want ...string) {
	c.t.Helper()
	if got := snapshotNames(c.m); !slices.Equal(got, want) {
		c.t.Fatalf("the snapshots are %q, want %q", got, want)
	}
}

// repeatUntilFull makes and syncs changes until one fails for lack of space.
func (c *protectedCluster) repeatUntilFull(change func(i int) error) {
	c.t.Helper()
	i := 0
	harness.Await(c.t, "ENOSPC", func() bool {
		i++
		return c.lacksSpace(errors.Join(change(i), c.volume.Sync(c.t.Context())))
	})
}

// lacksSpace reports whether err is a lack of space. Any other error ends the test.
func (c *protectedCluster) lacksSpace(err error) bool {
	c.t.Helper()
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, lcfs.NoSpace) {
		c.must(err)
	}
	return err != nil
}

// TestCountDoomed asks how many snapshots some changes would delete, and then makes one of them.
func TestCountDoomed(t *testing.T) { inVirtualTime(t, testCountDoomed) }

func testCountDoomed(t *testing.T) {
	w := &checkedCluster{t: t}
	w.m, w.stop = startNew(t, testConfig(t))
	w.add(t.TempDir())
	c := newProtectedCluster(t, w.m)
	for _, days := range []time.Duration{40, 30, 20, 10, 5, 0} {
		c.takeScheduled(fmt.Sprint("age", int(days)), days)
	}
	manager, daily := c.m.leading.Load().snapshots, map[string]string{"daily": "2"}
	for change, want := range map[*wire.RetentionChange]uint32{
		{Protect: new("off")}: 0, {Schedule: manager.ScheduleBeforeOff()}: 0, {Schedule: daily}: 3,
		{Schedule: daily, Protect: new("off")}: 4, {Schedule: daily, Protect: new("15d")}: 2,
	} {
		if got := manager.CountDoomed(change); got == nil || *got != want {
			t.Errorf("%v: %v, want %d", change, &wire.ListSnapshotsReply{Doomed: got}, want)
		}
	}
	c.must(manager.SetSchedule(daily))
	harness.Await(t, "three snapshots to go", func() bool { return snapshotNames(c.m)[0] == "age10" })
}

// TestProtectOnFullChunkserver lets a client fill a small disk. Only the unprotected snapshot goes,
// and the remedy of the status makes room.
func TestProtectOnFullChunkserver(t *testing.T) { inVirtualTime(t, testProtectOnFullChunkserver) }

func testProtectOnFullChunkserver(t *testing.T) {
	const size = 72 << 20 // worth dropping a snapshot
	disk, w := mountSmallDisk(t, "500m"), &checkedCluster{t: t}
	w.m, w.stop = startNew(t, testConfig(t))
	w.add(filepath.Join(disk, "cs"))
	c := newProtectedCluster(t, w.m)
	for i, name := range []string{"old", "good", "bad"} {
		c.write(name, size)
		c.takeScheduled(name, time.Duration(20-10*i))
		c.remove(name)
		harness.Await(t, "the file to be left to its snapshot", func() bool {
			return snapshots.List(c.m.self.State, state.AllVolumes).Snapshots[i].Bytes == size
		})
	}
	junk := content("junk", 8<<20)
	c.repeatUntilFull(func(i int) error { return c.root.WriteFile(fmt.Sprint(i), junk, 0o644) })
	c.wantSnapshots("good", "bad")
	if listed := snapshots.List(c.m.self.State, state.AllVolumes).Snapshots[0]; !listed.Protected {
		t.Errorf("the list has %v", listed)
	}
	s := c.m.leading.Load().reporter.Status()
	if s.Snapshots.Protected != 2 ||
		!slices.ContainsFunc(s.Reasons, func(r status.Reason) bool { return r.Remedy == status.RemedyForProtected }) {
		t.Errorf("the status has %+v and %+v", s.Snapshots, s.Reasons)
	}
	if _, err := c.volume.TakeTemporarySnapshot(t.Context(), "x"); lcfs.KindOf(err) != lcfs.Limit {
		t.Errorf("a temporary snapshot: %v", err)
	}
	c.must(c.volume.Rotate(t.Context(), c.member))
	if got, err := c.root.ReadFile(".snapshots/good/good"); err != nil || !bytes.Equal(got, content("good", size)) {
		t.Errorf("the snapshot has %d bytes of its file, %v", len(got), err)
	}
	c.setProtect("0")
	c.write("after", len(junk))
}

// TestRestoredSnapshotStays: a snapshot from before a restore keeps the spare room, until a program
// needs it.
func TestRestoredSnapshotStays(t *testing.T) { inVirtualTime(t, testRestoredSnapshotStays) }

func testRestoredSnapshotStays(t *testing.T) {
	const size = 70 << 20
	disk, w := mountSmallDisk(t, "200m"), &checkedCluster{t: t}
	w.m, w.stop = startNew(t, testConfig(t))
	w.add(filepath.Join(disk, "cs"))
	c, l := newProtectedCluster(t, w.m), w.m.leading.Load()
	c.write("old", size)
	c.takeScheduled("restored", 0)
	c.remove("old")
	c.must(c.volume.Sync(t.Context()))
	harness.Await(t, "the file to be left to its snapshot", func() bool {
		return snapshots.List(c.m.self.State, state.AllVolumes).Snapshots[0].Bytes == size
	})
	if n, _ := l.snapshots.CountYielding(); n != 0 {
		t.Errorf("%d protected snapshots may go", n)
	}
	c.must(l.beginNextIncarnation(1))
	c.setProtect("0")
	time.Sleep(time.Minute)
	c.wantSnapshots("restored")
	if s := l.reporter.Status(); !strings.Contains(fmt.Sprint(s.Reasons), "up to 1 restored snapshot will go") {
		t.Errorf("the status has %+v", s.Reasons)
	}
	if free, spare := l.replicas.Refiller.Room(); free < 100<<20 || spare != free {
		t.Errorf("%d bytes are free, %d of them to spare", free, spare)
	}
	c.write("new", size)
	c.wantSnapshots()
}

// TestProtectOnFullMaster lets a client use up the master's disk, and all of the log that it may.
// The snapshots stay, and the operator can still act.
func TestProtectOnFullMaster(t *testing.T) { inVirtualTime(t, testProtectOnFullMaster) }

func testProtectOnFullMaster(t *testing.T) {
	disk, config, faults := mountSmallDisk(t, "8m"), testConfig(t), new(fault.Set)
	config.Dir, config.Fault, config.SnapshotBytes = filepath.Join(disk, "m"), faults, 2<<20
	m, stop := startNew(t, config)
	(&checkedCluster{t: t, m: m, stop: stop}).add(t.TempDir()) // for the list of lost changes
	c := newProtectedCluster(t, m)
	defer func() {
		c.must(syscall.Mount("", disk, "", syscall.MS_REMOUNT, "size=200m"))
		harness.Await(t, "room", func() bool { return !m.self.State.IsFull() })
	}()
	const dirs = 100
	for i := range dirs {
		c.must(c.root.Mkdir(fmt.Sprint(i), 0o700))
	}
	f, err := c.root.Create("scattered")
	c.must(err)
	defer f.Close()
	c.must(c.volume.Sync(t.Context()))
	c.takeScheduled("good", 1)
	faults.Fail("consensus.snapshot", 0, syscall.ENOSPC) // as for rows that do not compress
	c.repeatUntilFull(func(i int) (err error) {          // with extents, as names stop before the disk is full
		for j := 0; j < 200 && err == nil; j++ {
			_, err = f.WriteAt([]byte{1}, int64(200*i+j)<<20)
		}
		return cmp.Or(err, f.Sync())
	})
	round := 0
	changeModes := func(n int) { // such commits may use the reserve
		round++
		for j := range n {
			c.lacksSpace(c.root.Chmod(fmt.Sprint(j), os.FileMode(0o700+round%64)))
		}
		c.lacksSpace(c.volume.Sync(t.Context()))
	}
	harness.Await(t, "half of the reserve", func() bool { changeModes(dirs); return m.self.Node.IsReserveHalfUsed() })
	for n := dirs; n > 0; n-- { // ever smaller commits would fill the rest
		changeModes(n)
	}
	harness.Await(t, "a full disk", m.self.State.IsFull)
	c.must(m.leading.Load().snapshots.SetSchedule(map[string]string{"hourly": "1"}))
	time.Sleep(10 * time.Second) // the leader looks for room each second
	if got := snapshotNames(m); len(got) < 2 || got[0] != "good" {
		t.Fatalf("the snapshots are %q, want the good one and a new one", got)
	}
	c.must(c.volume.Rotate(t.Context(), c.member))
	c.setProtect("off")
	harness.Await(t, "the snapshot to go", func() bool { return !slices.Contains(snapshotNames(m), "good") })
}
