package snapshots

import (
	"time"

	"lcfs/master/internal/state"
)

// The very first snapshot is taken firstAfter the start of the term, since a snapshot of a
// brand-new volume is useless. If the volume existed before the term, firstAfterSoon applies: the
// volume may be mounted for minutes only.
const (
	firstAfter     = 10 * time.Minute
	firstAfterSoon = 2 * time.Minute
)

// units are the periods of the schedule, shortest first. start returns the beginning of the period
// that contains t.
var units = []struct {
	count func(state.Schedule) uint32
	start func(t time.Time) time.Time
}{
	{func(s state.Schedule) uint32 { return s.Hourly }, func(t time.Time) time.Time {
		return t.Add(-time.Duration(t.Minute())*time.Minute - time.Duration(t.Second())*time.Second -
			time.Duration(t.Nanosecond()))
	}},
	{func(s state.Schedule) uint32 { return s.Daily }, func(t time.Time) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, t.Location())
	}},
	{func(s state.Schedule) uint32 { return s.Weekly }, func(t time.Time) time.Time {
		monday := t.Day() - (int(t.Weekday())+6)%7
		return time.Date(t.Year(), t.Month(), monday, 0, 0, 0, 0, t.Location())
	}},
}

// isSnapshotDue reports whether the schedule wants a snapshot now: one at the start of each of its
// shortest periods. last is the time of the last scheduled snapshot. If last is zero, no snapshot
// is due before first.
func isSnapshotDue(s state.Schedule, last, first, now time.Time) bool {
	for _, u := range units {
		if u.count(s) == 0 {
			continue
		}
		if last.IsZero() {
			return !now.Before(first)
		}
		period := u.start(now)
		// Leaders' clocks differ: a leader that is slightly behind takes no second snapshot. If
		// last is over an hour ahead, a wrong clock has been corrected since.
		return u.start(last).Before(period) || last.Sub(now) > time.Hour
	}
	return false
}

// expiredSnapshots returns the snapshots that the schedule no longer keeps. The schedule keeps the
// last snapshot of each of the most recent periods that have any. A schedule that is off drops
// nothing. list holds the scheduled snapshots, oldest first.
func expiredSnapshots(s state.Schedule, list []state.Snapshot, in *time.Location) (old []state.Snapshot) {
	if s.Hourly+s.Daily+s.Weekly == 0 {
		return nil
	}
	keep := make([]bool, len(list))
	for _, u := range units {
		var period time.Time
		for i, n := len(list)-1, u.count(s); i >= 0 && n > 0; i-- {
			if p := u.start(time.Unix(0, list[i].Taken).In(in)); !p.Equal(period) {
				period, keep[i] = p, true
				n--
			}
		}
	}
	for i, s := range list {
		if !keep[i] {
			old = append(old, s)
		}
	}
	return old
}
