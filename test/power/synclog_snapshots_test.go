package power

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/fault"
	"lcfs/test/harness"
)

// snapshotsPerRound limits the snapshots that wait for their check, so that none expires before it.
const snapshotsPerRound = 20

// TestSyncLogSnapshots starts SQLite and PostgreSQL from copies of the recent snapshots that a
// local volume has taken under their load. The databases have the transactions that were confirmed
// before the snapshot, and pass their own checks.
func TestSyncLogSnapshots(t *testing.T) {
	r := newLogRig(t, 0)
	d, server, faults := newDatabases(r), newPostgres(t), t.TempDir()
	r.load = d
	l := r.mountAndCheck(harness.ShortMinute(time.Second), "LCFS_FAULT="+faults)
	for left := int(harness.EnvNumber(t, "LCFS_TEST_SNAPSHOTS", 4)); left > 0; left -= snapshotsPerRound {
		for _, s := range r.collectSnapshots(d, min(left, snapshotsPerRound)) {
			r.checkSnapshot(d, server, s)
		}
	}
	if _, err := os.Stat(filepath.Join(faults, "synclog.written"+fault.Passed)); err != nil {
		t.Errorf("no fsync has used the sync log: %v", err)
	}
	d.server.stop()
	r.verifyAndUnmount(l)
	t.Log(d)
}

// recentSnapshot is a recent snapshot, which was taken after the time in its name.
type recentSnapshot struct {
	name  string
	after time.Time
}

// collectSnapshots runs the databases until the volume has taken count snapshots under their load.
func (r *logRig) collectSnapshots(d *databases, count int) (taken []recentSnapshot) {
	ended := d.start()
	began := time.Now()
	for len(taken) < count && len(ended) == 0 {
		known := len(taken)
		harness.Await(r, "a recent snapshot", func() bool {
			taken = r.listRecent(began)
			return len(taken) > known || len(ended) > 0
		})
	}
	d.isStopped.Store(true)
	for range cap(ended) {
		if err := <-ended; err != nil {
			r.Fatalf("%v\nPostgreSQL has logged:\n%s", err, d.server.said())
		}
	}
	return taken[:count]
}

func (r *logRig) listRecent(since time.Time) (found []recentSnapshot) {
	const layout = ".recent-2006-01-02_15.04.05"
	entries, err := os.ReadDir(filepath.Join(r.mount, ".snapshots"))
	if err != nil {
		r.Fatal(err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".recent-") {
			continue
		}
		after, err := time.ParseInLocation(layout, e.Name()[:len(layout)], time.Local) // a number may follow
		if err != nil {
			r.Fatal(err)
		}
		if after.After(since) {
			found = append(found, recentSnapshot{e.Name(), after})
		}
	}
	return found
}

func (r *logRig) checkSnapshot(d *databases, server *postgres, s recentSnapshot) {
	copied := filepath.Join(r.TempDir(), "copy")
	defer os.RemoveAll(copied)
	defer server.stop()
	source := filepath.Join(r.mount, ".snapshots", s.name, filepath.Base(d.dir))
	harness.Output(r, exec.Command("cp", "-r", "--preserve=mode", source, copied))
	newest, err := d.audit(copied, server, s.after, "fsync=off")
	if err != nil {
		r.Fatalf("snapshot %s: %v", s.name, err)
	}
	r.Logf("snapshot %s has the transactions up to %v", s.name, newest)
}
