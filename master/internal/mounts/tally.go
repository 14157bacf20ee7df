package mounts

import (
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// tallies is what programs have done in all mounts since the term began, as these tell every ten
// seconds or so. Guarded by the mu of Mounts.
type tallies struct {
	all tally.Sum // also in mounts that have gone
	of  map[lcfs.SessionID]*Tally
}

// Tally is what programs have done in one mount since the term began.
type Tally struct {
	Read, Written uint64                     // bytes
	Failed        uint64                     // operations that ended with an input/output error
	Count         [tally.Kinds]uint64        // operations
	Time          [tally.Kinds]time.Duration // that they took together
}

// tell notes what programs have done in a mount.
func (t *mountStream) tell(s *tally.Sum) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if t.all.byID[t.sid] == t { // else the session may have ended
		t.all.tallies.add(t.sid, s)
	}
}

// Add adds what was done in another mount.
func (t *Tally) Add(o *Tally) {
	t.Read, t.Written, t.Failed = t.Read+o.Read, t.Written+o.Written, t.Failed+o.Failed
	for k := range t.Count {
		t.Count[k] += o.Count[k]
		t.Time[k] += o.Time[k]
	}
}

// add notes what a mount has told.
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

// Tally returns what programs have done in all mounts together since the term began. Mounts tell it
// every ten seconds. What was done in a minute is the difference between two (tally.Sum.Since),
// which has the bytes, Count and Quantile.
func (all *Mounts) Tally() *tally.Sum {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.tallies.all
	return &s
}
