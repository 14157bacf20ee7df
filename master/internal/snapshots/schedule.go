package snapshots

import (
	"time"

	"lcfs/internal/retention"
	"lcfs/master/internal/state"
)

// The very first snapshot is taken firstAfter the start of the term, since a snapshot of a
// brand-new volume is useless. If the volume existed before the term, firstAfterSoon applies: the
// volume may be mounted for minutes only.
const (
	firstAfter     = 10 * time.Minute
	firstAfterSoon = 2 * time.Minute
)

func ruleOf(s state.Schedule) retention.Rule {
	return retention.Rule{Hourly: s.Hourly, Daily: s.Daily, Weekly: s.Weekly}
}

// isSnapshotDue reports whether the schedule wants a snapshot now: one at the start of each of its
// shortest periods. last is the time of the last scheduled snapshot. If last is zero, no snapshot
// is due before first.
func isSnapshotDue(s state.Schedule, last, first, now time.Time) bool {
	period, on := ruleOf(s).PeriodStart(now)
	if !on || last.IsZero() {
		return on && !now.Before(first)
	}
	// Leaders' clocks differ: a leader that is slightly behind takes no second snapshot. If last
	// is over an hour ahead, a wrong clock has been corrected since.
	lastPeriod, _ := ruleOf(s).PeriodStart(last)
	return lastPeriod.Before(period) || last.Sub(now) > time.Hour
}

// expiredSnapshots returns the snapshots that the schedule no longer keeps. The schedule keeps the
// last snapshot of each of the most recent periods that have any. A schedule that is off drops
// nothing. list holds the scheduled snapshots, oldest first.
func expiredSnapshots(s state.Schedule, list []state.Snapshot, in *time.Location) []state.Snapshot {
	return retention.ListExpired(ruleOf(s), list,
		func(s state.Snapshot) time.Time { return time.Unix(0, s.Taken).In(in) })
}
