package mounts

import (
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// tallies sums the activity of programs in all mounts since the term began. Mounts report it about
// every ten seconds. Mounts.mu guards it.
type tallies struct {
	all tally.Sum // includes mounts that have gone
	of  map[lcfs.SessionID]*status.Tally
}

// addTally adds the activity that the mount reports.
func (t *mountStream) addTally(s *tally.Sum) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if t.all.byID[t.sid] == t { // otherwise the session may have ended
		t.all.tallies.add(t.sid, s)
	}
}

// add adds a mount's report to its own tally and to the total.
func (t *tallies) add(sid lcfs.SessionID, s *tally.Sum) {
	t.all.Add(s)
	m := t.of[sid]
	if m == nil {
		m = &status.Tally{}
		t.of[sid] = m
	}
	more := status.Tally{Read: s.Read, Written: s.Written, Failed: s.Failed, Time: s.Time}
	for k := range tally.Kinds {
		more.Count[k] = s.Count(k)
	}
	m.Add(&more)
}

// Tally returns the activity of programs in all mounts since the term began. Mounts report it every
// ten seconds. The activity of one minute is the difference between two results (tally.Sum.Since),
// which gives the bytes, Count and Quantile.
func (all *Mounts) Tally() *tally.Sum {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.tallies.all
	return &s
}
