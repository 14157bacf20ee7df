package mounts

import (
	"maps"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// tallies sums the activity of programs in all mounts since the term began. Mounts report it about
// every ten seconds. Mounts.mu guards it.
type tallies struct {
	all tally.Sum // includes mounts that have gone
	of  map[lcfs.SessionID]*mountTally
	// when the latest sessions began, in order; a short mount never reports its activity
	begun []time.Time
}

const (
	tallyEvery = 10 * time.Second // at least between two reports; an idle mount sends none
	idleAfter  = 2 * tallyEvery
	maxBegun   = 10_000
)

// mountTally is the activity in one mount.
type mountTally struct {
	status.Tally
	traffic  status.Traffic // as of the last report
	reported time.Time
}

// describeTraffic returns the mount's totals and its present rates.
func (m *mountTally) describeTraffic(now time.Time) status.Traffic {
	if now.Sub(m.reported) >= idleAfter {
		return status.Traffic{Read: m.Read, Written: m.Written}
	}
	return m.traffic
}

// addTally adds the activity that the mount reports.
func (t *mountStream) addTally(s *tally.Sum) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if t.all.byID[t.sid] == t { // otherwise the session may have ended
		t.all.tallies.add(t.sid, s, time.Now())
	}
}

// add adds a mount's report to its own tally and to the total.
func (t *tallies) add(sid lcfs.SessionID, s *tally.Sum, now time.Time) {
	t.all.Add(s)
	m := t.findOrAdd(sid)
	more := status.Tally{Read: s.Read, Written: s.Written, Failed: s.Failed, Time: s.Time, LeaseWait: s.LeaseWait}
	for k := range tally.Kinds {
		more.Count[k] = s.Count(k)
	}
	m.Add(&more)
	seconds := tallyEvery.Seconds()
	if gap := now.Sub(m.reported); gap < idleAfter {
		seconds = max(seconds, gap.Seconds())
	}
	m.reported = now
	m.traffic = status.Traffic{Read: m.Read, Written: m.Written, Rates: status.Rates{
		ReadRate: float64(s.Read) / seconds, WriteRate: float64(s.Written) / seconds,
		OperationRate: float64(s.Count()) / seconds}, LeaseWait: s.LeaseWait.Seconds() / seconds}
}

func (t *tallies) findOrAdd(sid lcfs.SessionID) *mountTally {
	if t.of[sid] == nil {
		t.of[sid] = &mountTally{}
	}
	return t.of[sid]
}

func (all *Mounts) noteNewMount() {
	all.mu.Lock()
	defer all.mu.Unlock()
	if t := &all.tallies; t.countNewMounts() < maxBegun {
		t.begun = append(t.begun, time.Now())
	}
}

// CountNewMounts returns the number of sessions that have begun in the last minute.
func (all *Mounts) CountNewMounts() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.tallies.countNewMounts()
}

func (t *tallies) countNewMounts() int {
	old, _ := slices.BinarySearchFunc(t.begun, time.Now().Add(-time.Minute), time.Time.Compare)
	t.begun = t.begun[old:]
	return len(t.begun)
}

// Tally returns the activity of programs in all mounts since the term began. Mounts report it every
// ten seconds. The activity of one minute is the difference between two results (tally.Sum.Since),
// which gives the bytes, Count and Quantile.
func (vs *Volumes) Tally() *tally.Sum {
	vs.mu.Lock()
	sum, volumes := vs.former, slices.Collect(maps.Values(vs.byNumber))
	vs.mu.Unlock()
	for _, all := range volumes {
		all.addTallyTo(&sum)
	}
	return &sum
}

func (all *Mounts) addTallyTo(sum *tally.Sum) {
	all.mu.Lock()
	defer all.mu.Unlock()
	sum.Add(&all.tallies.all)
}
