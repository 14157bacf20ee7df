package master

import (
	"context"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/master/internal/report"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

func takeTemporary(tag uint64) *wire.Up {
	return &wire.Up{Body: &wire.Up_TakeTemporary{TakeTemporary: &wire.Temporary{Tag: tag}}}
}

func dropTemporary(tag uint64) *wire.Up {
	return &wire.Up{Body: &wire.Up_DropTemporary{DropTemporary: &wire.Temporary{Tag: tag}}}
}

// temporary takes a temporary snapshot, and returns its name.
func (f projectMount) temporary(tag uint64) string {
	f.t.Helper()
	d := f.request(takeTemporary(tag))
	if d.GetTemporary() == "" {
		f.t.Fatalf("no temporary snapshot: %v", d)
	}
	return d.GetTemporary()
}

func (f projectMount) wantAnswer(up *wire.Up, want lcfs.Kind) {
	f.t.Helper()
	if d := f.request(up); d.Kind != uint32(want) {
		f.t.Errorf("%v: %v, want %v", up, d, want)
	}
}

func (f projectMount) snapshots() *wire.Snapshots {
	f.t.Helper()
	return f.request(&wire.Up{Body: &wire.Up_ListSnapshots{ListSnapshots: &wire.ListSnapshots{}}}).GetSnapshots()
}

func wantSnapshots(t *testing.T, m *Master, want ...string) {
	t.Helper()
	if got := snapshotNames(m); !slices.Equal(got, want) {
		t.Errorf("the snapshots are %q, want %q", got, want)
	}
}

// TestTemporarySnapshots follows them from their start to each of their ends.
func TestTemporarySnapshots(t *testing.T) { inVirtualTime(t, testTemporarySnapshots) }

func testTemporarySnapshots(t *testing.T) {
	m, _, owner := startWithVolume(t)
	l := m.leading.Load()
	f, other := newProjectMount(t, m, owner), newProjectMount(t, m, owner)
	if _, _, err := l.snapshots.Take(t.Context(), byOperator, state.AllVolumes, "history"); err != nil {
		t.Fatal(err)
	}
	first, second := f.temporary(1), f.temporary(2)
	again := f.temporary(1)
	if again == first {
		t.Errorf("the name %q is used again", again)
	}
	other.wantAnswer(dropTemporary(1), lcfs.NotFound)
	others := other.temporary(1)
	wantSnapshots(t, m, "history", second, again, others)

	if got := f.snapshots(); len(got.Snapshots) != 1 || len(got.Temporary) != 2 ||
		got.Newest != got.Temporary[1].Number+1 {
		t.Errorf("a mount gets %v", got)
	}
	if got := snapshots.List(l.term, state.AllVolumes); len(got.Snapshots) != 1 || len(got.Temporary) != 3 {
		t.Errorf("an operator gets %v", got)
	}
	if s := l.reporter.Status().Snapshots; s.Total != 1 || s.Temporary != 3 {
		t.Errorf("the status has %+v", s)
	}
	if named := report.NewObserver(l.reporter).View().Named; len(named) != 1 {
		t.Errorf("events tell of %v", named)
	}

	f.wantAnswer(dropTemporary(1), 0)
	f.wantAnswer(dropTemporary(1), lcfs.NotFound)
	if err := l.snapshots.Delete(second); err != nil {
		t.Fatal(err)
	}
	f.wantAnswer(dropTemporary(2), lcfs.NotFound)
	wantSnapshots(t, m, "history", others)

	stays := f.temporary(3)
	other.must(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	harness.Await(t, "the snapshot to end with its session", func() bool { return !slices.Contains(snapshotNames(m), others) })
	wantSnapshots(t, m, "history", stays)

	old := stays[:len(stays)-1] + "-old"
	entry, err := state.Encode(time.Now().Add(-25*time.Hour).UnixNano(), &state.TakeSnapshot{Name: old})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := l.term.Node.Propose(t.Context(), entry); err != nil || r.(*state.Result).Kind != 0 {
		t.Fatal(r, err)
	}
	harness.Await(t, "the snapshot to end after a day", func() bool { return !slices.Contains(snapshotNames(m), old) })
	wantSnapshots(t, m, "history", stays)
}

// TestTemporaryLimits fills the limits of a session and of the volume. People's limit is apart.
func TestTemporaryLimits(t *testing.T) { inVirtualTime(t, testTemporaryLimits) }

func testTemporaryLimits(t *testing.T) {
	m, _, owner := startWithVolume(t)
	l := m.leading.Load()
	for i := range 4 {
		f := newProjectMount(t, m, owner)
		for tag := range uint64(8) {
			f.temporary(tag)
		}
		f.wantAnswer(takeTemporary(8), lcfs.Limit)
		if i == 0 {
			f.temporary(0) // replaces one
			harness.Await(t, "the replaced one to be freed", func() (freed bool) {
				l.term.View(func(v *state.View) { freed = len(v.Snapshots()) == 8 })
				return freed
			})
		}
	}
	newProjectMount(t, m, owner).wantAnswer(takeTemporary(0), lcfs.Limit)
	var waits []func() error
	for i := range state.MaxSnapshots/2 - 1 {
		waits = append(waits, l.term.Submit(&state.TakeSnapshot{Name: strings.Repeat("x", i+1)}))
	}
	for _, wait := range waits {
		if err := wait(); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := l.snapshots.Take(t.Context(), byOperator, state.AllVolumes,
		"the last that people get"); err != nil {
		t.Error(err)
	}
}

func TestTemporaryRight(t *testing.T) { inVirtualTime(t, testTemporaryRight) }

func testTemporaryRight(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, k := inviteMember(t, m, k, owner)
	boss, guest := newProjectMount(t, m, owner), newProjectMount(t, m, member)
	reader := projectMount{newMount(t, m), owner}
	reader.helloWith(owner, &wire.Hello{ReadOnly: true})
	for _, f := range []projectMount{guest, reader} {
		f.wantAnswer(takeTemporary(1), lcfs.NotPermitted)
	}
	k = boss.setRight(k, member, keys.RightOwnProjects)
	guest.temporary(1)
	boss.setRight(k, member, 0)
	guest.wantAnswer(takeTemporary(1), lcfs.NotPermitted)
	guest.wantAnswer(dropTemporary(1), 0)
}

// TestTemporaryWaitsForFlush has the asking mount use its stream before it confirms the flush. Its
// requests take effect in order, and not at all once their stream has ended.
func TestTemporaryWaitsForFlush(t *testing.T) { inVirtualTime(t, testTemporaryWaitsForFlush) }

func testTemporaryWaitsForFlush(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f := projectMount{newMount(t, m), owner}
	f.helloWith(owner, &wire.Hello{Flushes: true})
	take, drop := f.say(takeTemporary(1)), f.say(dropTemporary(1))
	var asked *wire.Flush
	for asked == nil {
		asked = f.awaitUnasked().GetFlush()
	}
	f.newRange() // fails if another answer comes first
	f.say(&wire.Up{Body: &wire.Up_Flushed{Flushed: &wire.Flushed{Number: asked.Number}}})
	for _, id := range []uint64{take, drop} {
		if d := f.next(); d.Id != id || d.Kind != 0 {
			t.Errorf("request %d: %v", id, d)
		}
	}

	f.rejoin(m)
	name := f.temporary(1)
	ended, end := context.WithCancel(t.Context())
	end()
	manager := m.leading.Load().snapshots
	if _, err := manager.TakeTemporary(ended, state.AllVolumes, f.sid, 1); err == nil ||
		manager.DropTemporary(ended, f.sid, 1) == nil {
		t.Error("a request of an ended stream takes effect")
	}
	wantSnapshots(t, m, name)
}

func TestTemporaryOutlivesLeader(t *testing.T) { inVirtualTime(t, testTemporaryOutlivesLeader) }

func testTemporaryOutlivesLeader(t *testing.T) {
	m, stop, masters := startThree(t, nil)
	maker := newMount(t, m)
	maker.connect(&wire.Hello{})
	f := projectMount{maker, maker.format()}
	f.rejoin(m)
	name := f.temporary(1)
	stop()
	m = nextLeader(t, masters)
	if _, err := m.leading.Load().settle(&state.TakeSnapshot{Name: "-of no session"}); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "the leader to look", func() bool { return !slices.Contains(snapshotNames(m), "-of no session") })
	f.rejoin(m)
	if got := f.snapshots().GetTemporary(); len(got) != 1 || got[0].Name != name {
		t.Errorf("the next leader has %v", got)
	}
	f.wantAnswer(dropTemporary(1), 0)
}

// TestTemporaryYieldsFirst has the disk of the masters' state get full.
func TestTemporaryYieldsFirst(t *testing.T) { inVirtualTime(t, testTemporaryYieldsFirst) }

func testTemporaryYieldsFirst(t *testing.T) {
	c, faults := testConfig(t), new(fault.Set)
	c.Fault = faults
	m, _ := startNew(t, c)
	maker := newMount(t, m)
	maker.connect(&wire.Hello{})
	f := projectMount{maker, maker.format()}
	f.rejoin(m)
	l := m.leading.Load()
	if err := l.snapshots.SetSchedule(map[string]string{"hourly": "0", "daily": "0", "weekly": "0"}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.settle(&state.TakeSnapshot{Name: "history", Scheduled: true}); err != nil {
		t.Fatal(err)
	}
	name := f.temporary(1)
	for i := range 12 { // as in TestSnapshotsMakeRoomForNames
		faults.Fail("state.checkpoint", faults.Hits("state.checkpoint")+i+1,
			&os.PathError{Op: "write", Path: "state", Err: syscall.ENOSPC})
	}
	if _, err := l.settle(&state.CloseChunk{Chunk: 1}); err != nil { // something to write
		t.Fatal(err)
	}
	harness.Await(t, "a snapshot to go", func() bool { return len(snapshotNames(m)) < 2 })
	yielded, left := l.snapshots.Yielded().Count, snapshotNames(m)
	if slices.Contains(left, name) || yielded > 1-len(left) {
		t.Errorf("%q are left, and %d count as gone before their time", left, yielded)
	}
	if d := f.request(takeTemporary(1)); d.Kind != uint32(lcfs.Limit) && m.self.State.IsFull() {
		t.Errorf("another one while the disk is full: %v", d)
	}
	harness.Await(t, "room", func() bool { return !m.self.State.IsFull() })
}
