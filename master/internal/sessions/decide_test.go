package sessions

import (
	"container/heap"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// TestNothingIsOverlooked has two tables hear of the same events. One looks at all sessions each
// time; the other has to decide the same.
func TestNothingIsOverlooked(t *testing.T) {
	t.Log("seed", *seed)
	decided := map[ActionKind]int{}
	for run := range uint64(150) {
		rnd, now := rand.New(rand.NewPCG(*seed, run)), time.Unix(1000, 0)
		ids := []lcfs.SessionID{{1}, {2}, {3}, {4}}
		var tables [2]*Table
		for i := range tables {
			tables[i] = New(now, 1, ids[:run%5])
		}
		beating := map[lcfs.SessionID]bool{}
		for range 300 {
			now = now.Add([]time.Duration{0, time.Millisecond, time.Second, 7 * time.Second, time.Minute,
				time.Hour}[min(rnd.IntN(6), rnd.IntN(6), rnd.IntN(7))])
			sid, event, heard := ids[rnd.IntN(4)], rnd.IntN(13), slices.Collect(maps.Keys(beating))
			dir, write := []lcfs.Ino{lcfs.Ino(1 + rnd.IntN(3))}, rnd.IntN(2) == 0
			var got [2]string
			for i, tab := range tables {
				for _, sid := range heard {
					tab.RecordKeepAlive(now, sid, false)
				}
				answer := applyEvent(tab, now, sid, event, dir, write)
				if i == 1 {
					lookAtAll(tab)
				}
				actions := append(answer, tab.Decide(now)...)
				for _, a := range actions {
					slices.Sort(a.Dirs) // they come from a map
					decided[a.Kind]++
				}
				got[i] = fmt.Sprint(actions)
			}
			if beating[sid] = event < 4; !beating[sid] {
				delete(beating, sid)
			}
			if got[0] != got[1] {
				t.Fatalf("run %d, event %d of %v: decided %s; who looks at all %s", run, event, sid[0], got[0], got[1])
			}
			checkTotals(t, tables[0])
		}
	}
	if len(decided) < 4 {
		t.Errorf("not all kinds were decided: %v", decided)
	}
}

// applyEvent has a session do something, and returns what follows at once.
func applyEvent(t *Table, now time.Time, sid lcfs.SessionID, event int, dirs []lcfs.Ino, write bool) []Action {
	known := t.sessions[sid] != nil
	switch {
	case event < 3 && !t.Overdue(now, sid):
		t.Hello(now, sid, t.number)
		t.BeginWake(sid)
		t.Claim(now, sid, nil)
	case event < 7 && t.Admit(now, sid, nil):
		defer t.Done(sid)
		v, recalls := t.BeginAccess(now, sid, write, dirs)
		if v == nil {
			return recalls
		}
		return t.EndAccess(now, v, true)
	case event == 7 && known:
		t.ReturnLeases(now, sid, t.number, dirs)
	case event == 8:
		t.RecordLockWait(now, sid)
	case event == 9 && !t.Settled():
		t.RecordEarlyLockWait(now)
	case event == 10:
		t.ForgetSession(sid)
	case event == 11:
		t.BeginSleep(now, sid)
		t.FinishSleep(now, sid, dirs[0] > 1)
	case event == 12:
		t.RecordStall(now.Add(-time.Duration(dirs[0])*shortestOutage), now)
	}
	return nil
}

func lookAtAll(t *Table) {
	for _, s := range t.sessions {
		s.due = time.Time{}
	}
	heap.Init(&t.due)
}

// checkTotals compares what is counted with what is there.
func checkTotals(test *testing.T, t *Table) {
	test.Helper()
	var are [traits]int
	for _, s := range t.sessions {
		for trait, is := range []bool{unheard: !s.hello, working: s.busy+len(s.leases) > 0, owing: len(s.recalled) > 0,
			ending: !s.ending.IsZero()} {
			if is {
				are[trait]++
			}
		}
	}
	if !reflect.DeepEqual(are, t.are) || len(t.due) != len(t.sessions) {
		test.Fatalf("counted %v of %d sessions, there are %v of %d", t.are, len(t.due), are, len(t.sessions))
	}
}

// newIdleTable returns a table with so many mounts that do nothing, and has each send a keep-alive
// when it is called.
func newIdleTable(mounts int) (tab *Table, beat func(i int)) {
	now := time.Unix(1000, 0)
	tab = New(now, 1, nil)
	sid := func(i int) lcfs.SessionID { return lcfs.SessionID{byte(i >> 16), byte(i >> 8), byte(i)} }
	for i := range mounts {
		tab.Hello(now, sid(i), 0)
	}
	tab.Decide(now)
	return tab, func(i int) {
		now = now.Add(2 * time.Second / time.Duration(mounts))
		tab.RecordKeepAlive(now, sid(i%mounts), false)
		tab.Decide(now)
	}
}

// TestIdleMountsAreLeftAlone counts the sessions that are looked at for each keep-alive.
func TestIdleMountsAreLeftAlone(t *testing.T) {
	looked := func(mounts int) float64 {
		tab, beat := newIdleTable(mounts)
		n, before := 0, map[*session]time.Time{}
		for i := range 20 * mounts {
			if beat(i); i%mounts == 0 { // none is looked at twice within 2 s
				for _, s := range tab.sessions {
					if before[s] != s.due {
						before[s] = s.due
						n++
					}
				}
			}
		}
		return float64(n) / float64(20*mounts)
	}
	few, many := looked(100), looked(1000)
	if t.Logf("looked at %.2f and %.2f sessions", few, many); many > 1 || many > 1.2*few {
		t.Errorf("each keep-alive has %.2f sessions looked at with 100 mounts, %.2f with 1000", few, many)
	}
}

// BenchmarkGrowthKeepAlives has all mounts send some keep-alives.
func BenchmarkGrowthKeepAlives(b *testing.B) {
	const each = 10
	for _, mounts := range []int{1000, 10000} {
		b.Run(fmt.Sprint(mounts), func(b *testing.B) {
			_, beat := newIdleTable(mounts)
			for b.Loop() {
				for i := range each * mounts {
					beat(i)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*each*mounts), "ns/unit")
		})
	}
}
