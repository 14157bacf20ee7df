package replicas

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
)

// TestOffsiteLease: neither another master's clock nor backup-hold ends a run that is renewed.
func TestOffsiteLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, run := newHoldReleaser(&Manager{term: &term.Term{}}), state.Backup{Number: 1, Offsite: true}
		for run.Began = range 3 {
			for range 2 {
				if h.isOverdue(&run, 0) {
					t.Fatal("a renewed run is overdue")
				}
				time.Sleep(state.OffsiteLease)
			}
		}
		if !h.isOverdue(&run, clustersetting.BackupHold.Default) {
			t.Error("the run of a dead master keeps its lock")
		}
	})
}
