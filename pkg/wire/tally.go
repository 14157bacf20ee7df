package wire

import (
	"math"
	"time"

	"lcfs/pkg/tally"
)

// NewTally returns a sum in its form on the wire, nil if there is nothing in it.
func NewTally(s *tally.Sum) *Tally {
	if *s == (tally.Sum{}) {
		return nil
	}
	t := &Tally{Read: s.Read, Written: s.Written, Failed: s.Failed, LeaseWait: uint64(s.LeaseWait)}
	for k := range tally.Kinds {
		last := -1
		for i, n := range s.Took[k] {
			if n > 0 {
				last = i
			}
		}
		if last >= 0 {
			t.Operations = append(t.Operations, &Operations{Kind: uint32(k), Time: uint64(s.Time[k]),
				Took: s.Took[k][:last+1]})
		}
	}
	return t
}

// Sum returns the mount's counts. It leaves out kinds and buckets that only later releases know.
func (t *Tally) Sum() *tally.Sum {
	s := &tally.Sum{Read: t.GetRead(), Written: t.GetWritten(), Failed: t.GetFailed(),
		LeaseWait: time.Duration(min(t.GetLeaseWait(), math.MaxInt64))}
	for _, o := range t.GetOperations() {
		if o.Kind < uint32(tally.Kinds) {
			s.Time[o.Kind] += time.Duration(o.Time)
			for i, n := range o.Took[:min(len(o.Took), tally.Buckets)] {
				s.Took[o.Kind][i] += n
			}
		}
	}
	return s
}
