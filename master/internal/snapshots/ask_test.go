package snapshots

import (
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// TestLimits leaves room for the schedule, whatever people have taken.
func TestLimits(t *testing.T) {
	var all []state.Snapshot
	for range maxAsked - 1 {
		all = append(all, state.Snapshot{Name: "x"})
	}
	if err := manualLimit.check("", all, state.AllVolumes); err != nil {
		t.Error(err)
	}
	all = append(all, state.Snapshot{Name: "x"})
	if err := manualLimit.check("", all, state.AllVolumes); err == nil {
		t.Error("people can take one too many")
	}
	for range maxWithProtected + 1 {
		all = append(all, state.Snapshot{Scheduled: true})
	}
	if len(all)+maxTemporary >= state.MaxSnapshots {
		t.Error("the schedule has no room")
	}
}

// TestBalance has what all cost together stay the same, and none cost less than nothing.
func TestBalance(t *testing.T) {
	all := []state.Snapshot{{Bytes: 10}, {Bytes: 3}, {Bytes: 0}, {Bytes: -8}, {Bytes: 2}}
	carryNegativeSizes(all, 0)
	for i, want := range []int64{5, 0, 0, 0, 2} {
		if got := all[i].Bytes; got != want {
			t.Errorf("the cost of snapshot %d is %d, want %d", i, got, want)
		}
	}
}

// TestLimitsOfFurtherVolumes lets one volume after another take all that it can.
func TestLimitsOfFurtherVolumes(t *testing.T) {
	var all []state.Snapshot
	for name, l := range map[string]limit{"manual": manualLimit, "-temporary": temporaryLimit} {
		before := len(all)
		for n := 1; n < 30; n++ {
			scope := state.OnlyVolume(lcfs.VolumeNumber(n))
			for l.check("", all, scope) == nil {
				all = append(all, state.Snapshot{Name: name, Scope: scope})
			}
			if got := len(all) - before; got != min(n*l.further, l.allFurther) {
				t.Fatalf("%d volumes have %d %s", n, got, l.kind)
			}
		}
		if err := l.check("", all, state.OnlyVolume(lcfs.FirstVolume)); err != nil {
			t.Error(err)
		}
	}
	if len(all) > state.MaxFurtherSnapshots {
		t.Errorf("the state has no room for %d snapshots", len(all))
	}
}
