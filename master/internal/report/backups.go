package report

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

// backupsLate is how long automatic backups may be overdue before the operator gets a hint.
const backupsLate = time.Hour

const backupChunksTopic = "the chunks that backups need"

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
		f.hold = v.TimeSetting(clustersetting.BackupHold)
		if _, formatted := v.Keyring(); formatted && !r.Self.Private {
			f.every = v.TimeSetting(clustersetting.BackupEvery)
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
			"see the masters' logs, and whether their disks have room").WithTopic("the masters' backups"))
	}
	if b := d.Backups.Manual; b != nil && !b.Held && time.Since(b.Time) < f.hold {
		out = append(out, newReason("", status.Healthy,
			fmt.Sprintf("the backup of %s may no longer restore all files, as its hold has ended early",
				b.Time.Format(time.DateTime)), "make a new one with 'lcfs backup FILE'").WithTopic(backupChunksTopic))
	}
	if n := d.Backups.LostChunks; n > 0 {
		out = append(out, newReason("", status.Healthy,
			"the masters' backups may no longer restore all files, as they lack "+units.Count(n, "chunk"),
			"make a new one with 'lcfs backup FILE'").WithTopic(backupChunksTopic))
	}
	return out
}

// checkLostSnapshotChunks reports chunks that cannot be read, and that only snapshots have. lost is
// their number. The snapshots of a further volume get a reason of their own.
func (d *diagnosis) checkLostSnapshotChunks(lost uint64) (out []status.Reason) {
	if lost == 0 {
		return nil
	}
	add := func(volume, what, remedy string) {
		if what += " damaged, but no present file"; volume == "" {
			what += fmt.Sprintf(": %s %s", units.Count(lost, "chunk"), d.chunkWording().lost)
		}
		r := newReason("", status.Degraded, what, remedyForLostChunks+"; else "+remedy)
		r.Volume = volume
		out = append(out, r)
	}
	if len(d.damagedSnapshots) == 0 {
		add("", "snapshots are", "wait a minute for their names")
	}
	byPrefix := map[string][]string{}
	for _, name := range d.damagedSnapshots {
		prefix, _ := path.Split(name)
		byPrefix[prefix] = append(byPrefix[prefix], name)
	}
	for _, prefix := range slices.Sorted(maps.Keys(byPrefix)) {
		names := byPrefix[prefix]
		what := fmt.Sprintf("%d snapshots are", len(names))
		if len(names) == 1 {
			what = fmt.Sprintf("the snapshot %s is", names[0])
		}
		add(strings.TrimSuffix(prefix, "/"), what, "run '"+replicas.CommandToDelete(names)+"'")
	}
	return out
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
