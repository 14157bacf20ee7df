package events

import (
	"testing"
	"time"
)

// TestNumbers: the order of a sample's numbers is for ever, as masters of several versions read it.
func TestNumbers(t *testing.T) {
	m := Minute{At: time.Unix(60, 0), Work: Work{Read: 1, Written: 2, Operations: 3, Median: 4, Slow: 5},
		Room: Room{Used: 6, Capacity: 7, Missing: 8}}
	s := m.toSample()
	for i, n := range s.Values {
		if n != uint64(i+1) {
			t.Errorf("%d is in place %d", n, i+1)
		}
	}
	if s.At != m.At.UnixNano() || len(s.Values) != 8 {
		t.Errorf("%v", s)
	}
}

type programs struct{ operations uint64 }

func (programs) View() *ClusterView { return nil }
func (p programs) Work() Work       { return Work{Operations: p.operations} }

// TestIdle: each minute is kept in which something happens, and of others one now and then.
func TestIdle(t *testing.T) {
	for operations, want := range []int{12, 60} {
		k, kept := New(Config{Cluster: programs{uint64(operations)}}), 0
		k.at = noon
		for after := lookEvery; after <= time.Hour; after += lookEvery {
			if m := k.sampleEndedMinute(noon.Add(after), Room{Used: 1}); m != nil {
				kept++
			}
		}
		if kept < want || kept > want+1 { // and the first
			t.Errorf("with %d operations a minute %d samples are kept of an hour, want %d", operations, kept, want)
		}
	}
}
