package state

import (
	"time"

	"lcfs/pkg/lcfs"
)

// OffsiteLease is the time after which the leader ends an offsite run that was not renewed.
const OffsiteLease = 3 * time.Minute

// HoldOffsite begins or renews the row of an offsite run. The row locks out other runs, and keeps
// every chunk below Backup.Below that would be doomed. EndBackup deletes the row.
//
// Busy: another master has a run, or the state has no indexes yet. NotFound: the run has no row.
type HoldOffsite struct {
	Number uint64        // 0 begins a run, whose number is Result.Index
	Master lcfs.ServerID // of a new run, which replaces an earlier run of this master
	Below  lcfs.ChunkID  // 0 leaves the hold as it is; see NoChunks
}

// NoChunks is the HoldOffsite.Below that holds no chunk.
const NoChunks lcfs.ChunkID = 1

func (*HoldOffsite) kind() kind { return kindHoldOffsite }

func (k *HoldOffsite) fields(c *codec) {
	u64Field(c, &k.Number)
	stringField(c, &k.Master)
	u64Field(c, &k.Below)
}

func (t *tx) holdOffsite(k *HoldOffsite) *Result {
	if !t.raiseFormatForHolds() {
		return refuseCommand(lcfs.Busy, "the masters have yet to build their indexes")
	}
	var run Backup
	for _, b := range t.backups() {
		if b.Offsite {
			run = b
		}
	}
	switch {
	case k.Number != 0 && k.Number != run.Number:
		return refuseCommand(lcfs.NotFound, "the masters have ended this run, because they did not hear from it")
	case k.Number != 0:
	case run.Offsite && run.Master != k.Master:
		return refuseCommand(lcfs.Busy, "another run is under way on "+string(run.Master))
	default:
		if run.Offsite {
			t.endBackupHold(&run)
		}
		run = Backup{Number: t.index, Master: k.Master, Offsite: true}
	}
	if run.Began = t.now; k.Below != 0 {
		run.Below = k.Below
	}
	t.putBackup(&run)
	return &Result{}
}
