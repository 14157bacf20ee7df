package mounts

import (
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// tallies sums the activity of programs in all mounts since the term began. Mounts report it about
// every ten seconds. Mounts.mu guards it.
type tallies struct {
	all tally.Sum // includes mounts that have gone
	of  map[lcfs.SessionID]*Tally
}

// Tally sums the activity of programs in one mount since the term began.
type Tally struct {
	Read, Written uint64                     // bytes
	Failed        uint64                     // operations that ended with an input/output error
	Count         [tally.Kinds]uint64        // operations
	Time          [tally.Kinds]time.Duration // total duration of those operations
}

// tell adds the activity that the mount reports.
func (t *mountStream) tell(s *tally.Sum) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if t.all.byID[t.sid] == t { // otherwise the session may have ended
		t.all.tallies.add(t.sid, s)
	}
}

// Add adds the activity in o to t.
func (t *Tally) Add(o *Tally) {
	t.Read, t.Written, t.Failed = t.Read+o.Read, t.Written+o.Written, t.Failed+o.Failed
	for k := range t.Count {
		t.Count[k] += o.Count[k]
		t.Time[k] += o.Time[k]
	}
}

// add adds a mount's report to its own tally and to the total.
func (t *tallies) add(sid lcfs.SessionID, s *tally.Sum) {
	t.all.Add(s)
	m := t.of[sid]
	if m == nil {
		m = &Tally{}
		t.of[sid] = m
	}
	more := Tally{Read: s.Read, Written: s.Written, Failed: s.Failed, Time: s.Time}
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
