package admin

import (
	"slices"
	"testing"

	"lcfs/master/internal/report"
	"lcfs/pkg/wire"
)

// TestRotOfAnotherDisk: a run on a twin of the rotten disk ends the alarm only if the twin has rot,
// too. Even then, the rotten disk's next run must read everything.
func TestRotOfAnotherDisk(t *testing.T) {
	for _, rotten := range []uint32{0, 1} { // 0.4 has written it last, or the twin is its clone
		var o report.DestinationRecord
		isDue := func() bool { return slices.ContainsFunc(o.Disks, needsFullRead) }
		addLosses(&o, &wire.OffsiteLosses{Ledger: rotten, Files: 1, HasRot: true}, 0)
		twin := &wire.OffsiteLosses{Ledger: 2, EarlierLedger: rotten, IsTotal: true, HasReadAll: true}
		if addLosses(&o, twin, 1); o.LostFiles == 0 {
			t.Errorf("a whole twin ends the alarm: %+v", o)
		}
		twin.HasMetRot = true
		if addLosses(&o, twin, 2); o.HasRot || o.LostFiles > 0 || !isDue() {
			t.Errorf("after the run on the twin, the record is %+v", o)
		}
		addLosses(&o, &wire.OffsiteLosses{Ledger: 1, IsTotal: true, HasReadAll: true}, 1)
		if rotten == 1 && isDue() {
			t.Errorf("after the run on the disk itself, the record is %+v", o)
		}
	}
}
