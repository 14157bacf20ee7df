package ops

import "testing"

// TestIDMapIsOneToOne tries all maps of three pairs among four ids: with chains, circles and
// repeated pairs.
func TestIDMapIsOneToOne(t *testing.T) {
	valid := 0
	for n := range uint32(1 << 12) {
		id := func(i int) uint32 { return 1 + n>>(2*i)&3 }
		m := IDMap{{id(0), id(1)}, {id(2), id(3)}, {id(4), id(5)}}
		if m.Check() != nil {
			continue
		}
		valid++
		for _, p := range m {
			if got := m.Local(p.Stored); got != p.Local {
				t.Fatalf("%v shows %d as %d", m, p.Stored, got)
			}
		}
		for id := range uint32(6) {
			if shown := m.Local(id); m.Stored(shown) != id || (id == 0 || id == 5) && shown != id {
				t.Fatalf("%v shows %d as %d, and stores that as %d", m, id, shown, m.Stored(shown))
			}
		}
	}
	if valid == 0 {
		t.Error("no map is valid")
	}
}
