package state

import (
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

func TestAliases(t *testing.T) {
	w := newNeighbours(t, 1)
	g, long := w.all[1], strings.Repeat("ä", 127)
	own := OnlyVolume(g.Number)
	w.mustApply(&TakeSnapshot{Name: "a", Scope: own})
	oldest := w.m.totals.Latest
	for _, k := range []TakeSnapshot{{Name: "a-2", Scope: own}, {Name: "a-3"}, {Name: "a"},
		{Name: "a-4"}, {Name: long, Scope: own}, {Name: long}} {
		w.mustApply(&k)
	}
	w.applyExpecting(lcfs.Exist, &TakeSnapshot{Name: "a-4-2", Scope: own})
	w.mustApply(&DropSnapshot{oldest})
	w.mustApply(&FreeSnapshot{oldest})
	w.mustApply(&TakeSnapshot{Name: "a", Scope: own})
	for n, want := range map[lcfs.VolumeNumber][]string{
		g.Number:        {"a-2", "a-3", "a-4", "a-4-2", long, long[:252] + "-2", "a"},
		w.all[2].Number: {"a-3", "a", "a-4", long},
	} {
		w.m.View(func(v *View) {
			got := v.In(n).Snapshots()
			if !slices.EqualFunc(got, want, func(s Snapshot, name string) bool { return s.Name == name }) {
				t.Errorf("volume %d has %+v, want %q", n, got, want)
			}
		})
	}
	for w.mustApply(&DestroyVolume{g.Number}); w.mustApply(&FreeVolume{g.Number}).More; {
	}
	w.checkGone(g)
}
