package sessions

import (
	"time"

	"lcfs/pkg/lcfs"
)

const (
	maxTenure = time.Second
	// A directory is under tenures for at most one part in this many of the time. An operation of
	// another mount takes several requests, and should not wait for a new tenure with each.
	tenureShare = 3
)

// AskForTenure asks that the write leases which the access earns are given despite a dispute, and
// not recalled for some time. Their Grant has that time as its Length. Requests that wait should
// try again when it has passed; Retry does not tell.
func (v *Access) AskForTenure(length time.Duration) { v.tenure = min(length, maxTenure) }

// earnsTenure reports whether a lease that an access earns comes with a tenure.
func (t *Table) earnsTenure(now time.Time, ino lcfs.Ino, v *Access) bool {
	return v.tenure > 0 && !now.Before(t.disputes.of[ino].nextTenure)
}

// beginTenure protects a write lease that was just granted.
func (t *Table) beginTenure(now time.Time, ino lcfs.Ino, length time.Duration) {
	t.dirs[ino].holders[0].tenure = now.Add(length)
	t.disputes.pruneOld(now)
	d := t.disputes.of[ino]
	d.nextTenure = now.Add(tenureShare * length)
	t.disputes.of[ino] = d
}
