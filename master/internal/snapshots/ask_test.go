package snapshots

import (
	"testing"

	"lcfs/master/internal/state"
)

// TestLimits leaves room for the schedule, whatever people have taken.
func TestLimits(t *testing.T) {
	var all []state.Snapshot
	for range maxAsked - 1 {
		all = append(all, state.Snapshot{Name: "x"})
	}
	if err := checkMayTake(all, "y"); err != nil {
		t.Error(err)
	}
	all = append(all, state.Snapshot{Name: "x"})
	if err := checkMayTake(all, "y"); err == nil {
		t.Error("people can take one too many")
	}
	for range maxScheduled {
		all = append(all, state.Snapshot{Scheduled: true})
	}
	if len(all)+maxTemporary >= state.MaxSnapshots {
		t.Error("the schedule has no room")
	}
}

// TestBalance has what all cost together stay the same, and none cost less than nothing.
func TestBalance(t *testing.T) {
	all := []state.Snapshot{{Bytes: 10}, {Bytes: 3}, {Bytes: 0}, {Bytes: -8}, {Bytes: 2}}
	carryNegativeSizes(all)
	for i, want := range []int64{5, 0, 0, 0, 2} {
		if got := all[i].Bytes; got != want {
			t.Errorf("the cost of snapshot %d is %d, want %d", i, got, want)
		}
	}
}
