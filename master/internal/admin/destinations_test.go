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

// TestAcceptedRotOnDiskWithNewID: once the user has accepted the losses, a run that reads
// everything ends the alarm without meeting rot. The disk with the old id must still be read whole.
func TestAcceptedRotOnDiskWithNewID(t *testing.T) {
	var o report.DestinationRecord
	addLosses(&o, &wire.OffsiteLosses{Ledger: 1, Files: 1, HasRot: true}, 0)
	if addLosses(&o, &wire.OffsiteLosses{Ledger: 1, IsAccepted: true}, 1); !o.HasRot || o.LostFiles > 0 {
		t.Errorf("after the losses are accepted, the record is %+v", o)
	}
	addLosses(&o, &wire.OffsiteLosses{Ledger: 2, EarlierLedger: 1, IsTotal: true, HasReadAll: true}, 2)
	if o.HasRot || !slices.ContainsFunc(o.Disks, needsFullRead) {
		t.Errorf("after the run with the new id, the record is %+v", o)
	}
}
