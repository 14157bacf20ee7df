package report

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
	"lcfs/internal/units"
	"lcfs/master/internal/backups"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
)

// backupsLate is how long automatic backups may be overdue before the operator gets a hint.
const backupsLate = time.Hour

// backupFacts has the facts about backups that the status lacks.
type backupFacts struct {
	every, hold time.Duration // the settings; every is 0 if the masters record no automatic backups
	led         time.Duration // for how long this leader has led
}

// describeBackups fills in the newest backups, and the chunks that are held for them.
func (r *Reporter) describeBackups(s *status.Backups) (f backupFacts) {
	held := r.Replicas.Held()
	s.HeldChunks, s.HeldBytes, f.led = held.Chunks, held.Bytes, r.Term.Now().Sub(r.Term.Began)
	r.Term.View(func(v *state.View) {
		f.hold = v.TimeOption(replicas.OptionBackupHold, replicas.DefaultBackupHold)
		if _, formatted := v.Keyring(); formatted && !r.Self.Private && v.ClusterVersion() >= state.WithBackupHolds {
			f.every = v.TimeOption(backups.OptionEvery, backups.DefaultEvery)
		}
		for _, b := range v.Backups() {
			newest := &status.Backup{Time: time.Unix(0, b.Began), Master: b.Master, Held: !b.Lapsed}
			if b.Saved && b.Automatic {
				s.Automatic = newest
			} else if b.Saved {
				s.Manual = newest
			}
		}
	})
	return f
}

// checkBackups reports overdue backups, and those that may lack chunks. These findings are only
// hints: the files are as safe as wanted.
func (d *diagnosis) checkBackups() (out []status.Reason) {
	f, since := d.backups, d.backups.led
	if b := d.Backups.Automatic; b != nil {
		since = time.Since(b.Time)
	}
	if f.every > 0 && since > f.every+backupsLate && f.led > backupsLate {
		out = append(out, newReason("", status.Healthy, "the masters' automatic backups are overdue",
			"see the masters' logs, and whether their disks have room"))
	}
	if b := d.Backups.Manual; b != nil && !b.Held && time.Since(b.Time) < f.hold {
		out = append(out, newReason("", status.Healthy,
			fmt.Sprintf("the backup of %s may no longer restore all files, as its hold has ended early",
				b.Time.Format(time.DateTime)), "make a new one with 'lcfs backup FILE'"))
	}
	if n := d.Backups.LostChunks; n > 0 {
		out = append(out, newReason("", status.Healthy,
			"the masters' backups may no longer restore all files, as they lack "+units.Count(n, "chunk"),
			"make a new one with 'lcfs backup FILE'"))
	}
	return out
}

// checkLostSnapshotChunks reports chunks that cannot be read, and that only snapshots have. lost is
// their number.
func (d *diagnosis) checkLostSnapshotChunks(lost uint64) []status.Reason {
	if lost == 0 {
		return nil
	}
	what, remedy := "snapshots are", remedyForLostChunks+"; else wait a minute for their names"
	if names := d.damagedSnapshots; len(names) > 0 {
		if what = fmt.Sprintf("%d snapshots are", len(names)); len(names) == 1 {
			what = fmt.Sprintf("the snapshot %s is", names[0])
		}
		remedy = remedyForLostChunks + "; else run '" + replicas.CommandToDelete(names) + "'"
	}
	return []status.Reason{newReason("", status.Degraded,
		fmt.Sprintf("%s damaged, but no present file: %s %s", what, units.Count(lost, "chunk"), d.chunkWording().lost), remedy)}
}

// backupMetrics show status.Backups.
type backupMetrics struct{ time, held emitter }

func (c *clusterMetrics) describeBackups() {
	c.backups = backupMetrics{
		time: c.newGauge("lcfs_cluster_backup_timestamp_seconds",
			"When the newest backup of the masters began: an automatic one, or a manual one of 'lcfs backup'.", "kind"),
		held: c.newGauge("lcfs_cluster_backup_held_bytes", "Length of the chunks that stay only for these backups."),
	}
}

func (m *backupMetrics) collect(ch chan<- prometheus.Metric, s *status.Backups) {
	for kind, b := range map[string]*status.Backup{"automatic": s.Automatic, "manual": s.Manual} {
		if b != nil {
			m.time(ch, unixSeconds(b.Time), kind)
		}
	}
	m.held(ch, float64(s.HeldBytes))
}
