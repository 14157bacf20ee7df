package master

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestTakeover follows the report of a takeover into the status and the events. The mount's clock
// is a year behind, and its text is too long.
func TestTakeover(t *testing.T) { inVirtualTime(t, testTakeover) }

func testTakeover(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	at := time.Now().AddDate(-1, 0, 0)
	const hint = "the process of here:/mnt/test has crashed 2 times within an hour"
	for i, c := range []struct {
		crashes uint32
		age     time.Duration
		hint    bool
	}{{1, time.Second, false}, {2, time.Second, true}, {2, 2 * time.Hour, false}} {
		report := &wire.Takeover{At: at.UnixNano(), Count: uint32(i + 1), Crash: true, Crashes: c.crashes,
			Text: "killed" + strings.Repeat("!", 100_000)}
		f.say(&wire.Up{Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{Now: at.Add(c.age).UnixNano(),
			Takeover: report}}})
		var s *status.Cluster
		harness.Await(t, "the takeover in the status", func() bool {
			s = m.leading.Load().reporter.Status()
			return s.Mounts[0].Takeover != nil && s.Mounts[0].Takeover.Count == report.Count
		})
		if got := s.Mounts[0].Takeover; !got.At.Equal(at) || !got.Crash || got.Why != state.CleanText(report.Text) {
			t.Errorf("the status has %+v", got)
		}
		if slices.ContainsFunc(s.Reasons, func(r status.Reason) bool {
			return r.What == hint && r.Health == status.Healthy
		}) != c.hint {
			t.Errorf("%d crashes, %v ago, give the reasons %v", c.crashes, c.age, s.Reasons)
		}
	}
	harness.Await(t, "the event", func() bool {
		var events []state.Event
		m.self.State.View(func(v *state.View) { events = v.Events(0, 100) })
		return slices.ContainsFunc(events, func(e state.Event) bool {
			return e.Kind == "takeover-crash" && e.Object == "here:/mnt/test" && strings.HasSuffix(e.Text, "takeover 3")
		})
	})
}
