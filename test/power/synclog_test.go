package power

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/harness"
)

// TestSyncLog cuts the power under synced writers on a local volume, and again in some replays. No
// confirmed write is missing, and no older bytes replace it.
func TestSyncLog(t *testing.T) { cutVolumes(t, 12, newWriters) }

// TestSyncLogPoints kills the worker at the fault points of the sync log. The power fails at once,
// or after the next worker has taken the mount over.
func TestSyncLogPoints(t *testing.T) {
	r := newLogRig(t, 0)
	r.load = newWriters(r)
	for range 1 + harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 0)/10 {
		for _, point := range syncLogPoints {
			r.cutAtPoint(point)
			r.cutAfterTakeover(point)
		}
	}
	r.verifyAndUnmount(r.mountAndCheck())
}

func (r *logRig) cutAtPoint(point string) {
	hit := 2 + r.rnd.IntN(2) // the replay may be the first hit
	if point == "synclog.written" {
		hit = 1 + r.rnd.IntN(300)
	}
	fault := fmt.Sprintf("%s=kill@%d", point, hit)
	l := r.mountAndCheck("LCFS_FAULT=" + fault + ",takeover.start=fail") // no successor may touch the disk
	r.cutLoad(l, r.load.start(), l.workerDeath(), fault)
}

// cutAfterTakeover needs a mount that outlives its worker: the writers may get no error.
func (r *logRig) cutAfterTakeover(point string) {
	faults := r.TempDir()
	l := r.mountAndCheck("LCFS_FAULT=" + faults)
	ended := r.load.start()
	if err := os.WriteFile(filepath.Join(faults, point), nil, 0o600); err != nil {
		r.Fatal(err)
	}
	harness.Await(r, "the worker's death at "+point, func() bool {
		return strings.Contains(l.said(), "worker has ended") || len(ended) > 0
	})
	moment := r.randomChangeCount(1, 1000)
	r.cutLoad(l, ended, r.disk.FailAfter(moment), fmt.Sprintf("change %d after a death at %s", moment, point))
}
