package snapshots

import (
	"cmp"
	"slices"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/state"
)

// ListProtected returns the snapshots that the setting protect covers, oldest first. The leader
// drops none of them.
func ListProtected(v *state.View) []state.Snapshot {
	period := v.TimeSetting(clustersetting.Protect)
	if period == 0 {
		return nil
	}
	return selectProtected(selectScheduled(v.Snapshots()), period)
}

func (m *Manager) listProtected() (protected []state.Snapshot) {
	m.Term.View(func(v *state.View) { protected = ListProtected(v) })
	return protected
}

func (m *Manager) readProtect() (period time.Duration) {
	m.Term.View(func(v *state.View) { period = v.TimeSetting(clustersetting.Protect) })
	return period
}

// listDoomed returns the scheduled snapshots that neither the schedule nor the protection keeps.
func listDoomed(s state.Schedule, protect time.Duration, scheduled []state.Snapshot,
	in *time.Location) []state.Snapshot {
	var protected []state.Snapshot
	if protect > 0 {
		protected = selectProtected(scheduled, protect)
	}
	return spareProtected(expiredSnapshots(s, scheduled, in), protected, len(scheduled))
}

// selectScheduled returns the scheduled snapshots that are not dropped.
func selectScheduled(all []state.Snapshot) []state.Snapshot {
	return slices.DeleteFunc(slices.Clone(all), func(s state.Snapshot) bool { return !s.Scheduled || s.Going })
}

// selectProtected returns the scheduled snapshots that are younger than period. The age of a
// snapshot is the sum of the gaps up to the newest one, without the longest gap. So the last
// snapshot before any moment of the period is included, and neither an outage nor a jump of the
// clock ends the protection.
func selectProtected(scheduled []state.Snapshot, period time.Duration) []state.Snapshot {
	var sum, longest time.Duration
	for i := len(scheduled) - 1; i > 0; i-- {
		gap := measureGap(scheduled[i-1], scheduled[i])
		if sum, longest = sum+gap, max(longest, gap); sum-longest >= period {
			return scheduled[i:]
		}
	}
	return scheduled
}

// measureGap returns the time between two snapshots, or 0 if the clock was set back.
func measureGap(older, newer state.Snapshot) time.Duration {
	return time.Duration(max(0, newer.Taken-older.Taken))
}

// spareProtected returns the expired snapshots that may go; total counts all scheduled ones. If
// more than maxWithProtected would stay, one protected snapshot goes, too: the expired one that
// leaves the smallest gap, but never the oldest.
func spareProtected(expired, protected []state.Snapshot, total int) []state.Snapshot {
	drop := slices.DeleteFunc(slices.Clone(expired), func(s state.Snapshot) bool { return isAmong(s, protected) })
	if total-len(drop) <= maxWithProtected {
		return drop
	}
	gapWithout := func(i int) time.Duration { return measureGap(protected[i-1], protected[i+1]) }
	best := 0
	for i := 1; i < len(protected)-1; i++ {
		if isAmong(protected[i], expired) && (best == 0 || gapWithout(i) < gapWithout(best)) {
			best = i
		}
	}
	if best > 0 {
		drop = append(drop, protected[best])
	}
	return drop
}

// isAmong reports whether a list, which has the oldest snapshot first, has s.
func isAmong(s state.Snapshot, list []state.Snapshot) bool {
	_, found := slices.BinarySearchFunc(list, s.Number,
		func(s state.Snapshot, n uint64) int { return cmp.Compare(s.Number, n) })
	return found
}
