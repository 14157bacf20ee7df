package master

import (
	"testing"
	"time"

	"lcfs/pkg/tally"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestTally has a mount tell what programs have done: that counts for the cluster also when it has
// gone.
func TestTally(t *testing.T) { inVirtualTime(t, testTally) }

func testTally(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	l := m.leading.Load()
	busy, idle := newMount(t, m), newMount(t, m)
	for _, f := range []*fakeMount{busy, idle} {
		if d := f.connect(&wire.Hello{}); d.Kind != 0 {
			t.Fatal(d)
		}
	}
	var c tally.Counter
	c.Add(tally.Write, 3*time.Millisecond)
	c.Wrote(1000)
	for range 2 {
		busy.say(&wire.Up{Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{Tally: wire.NewTally(c.Sum())}}})
	}
	all := func() bool {
		s := l.mounts.Tally()
		return s.Written == 2000 && s.Count() == 2 && s.Time[tally.Write] == 6*time.Millisecond
	}
	harness.Await(t, "the sum of what mounts did", all)
	for _, s := range l.mounts.ListSessions() {
		want := uint64(0)
		if s.ID == busy.sid.String() {
			want = 2
		}
		if got := s.Tally.Count[tally.Write]; got != want {
			t.Errorf("mount %v has written %d times, want %d", s.ID, got, want)
		}
	}
	l.mounts.End(busy.sid, "for a test")
	if !all() {
		t.Errorf("once it has gone the sum is %+v", l.mounts.Tally())
	}
	for _, s := range l.mounts.ListSessions() {
		if s.ID == busy.sid.String() {
			t.Error("the mount is still there")
		}
	}
}
