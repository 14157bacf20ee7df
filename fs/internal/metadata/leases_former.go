package metadata

import (
	"cmp"

	"lcfs/pkg/lcfs"
)

// maxFormerLeases bounds leases.former.
const maxFormerLeases = 4096

// grantPoint is the point at which a grant arrived.
type grantPoint struct {
	moment uint64
	number uint64 // of the grant, see Node.grants; 0: the lease came with none
}

// precedes reports whether the leader has read rows after the grant: the mount asked for them at a
// later moment, or the leader says so by its count of grants.
func (p grantPoint) precedes(moment, grants uint64) bool {
	return moment >= p.moment || p.number != 0 && grants >= p.number
}

// formerLease is a returned lease. The records that it vouched for were current at a log index.
type formerLease struct {
	lease *lease
	index uint64
}

// rememberLease keeps a lease that ends now, so that the next one can build on it.
func (ls *leases) rememberLease(dir lcfs.Ino, l *lease) {
	if dir == lcfs.WholeVolume || l.spare {
		return
	}
	if len(ls.former) >= maxFormerLeases {
		clear(ls.former)
	}
	if index := ls.logIndex(); index != 0 {
		ls.former[dir] = &formerLease{l, index}
	}
}

// extendTrust makes l vouch for the cached records that a former lease vouched for. The caller has
// distrusted those that have changed since.
func (l *lease) extendTrust(former *lease) {
	l.trusted = grantPoint{former.trusted.moment, cmp.Or(former.trusted.number, l.trusted.number)}
}

// comesTooLate reports whether a record of this home may have missed the list of changes with which
// a lease has extended its trust. The lease would then vouch for it wrongly.
func (ls *leases) comesTooLate(home lcfs.Ino, moment, grants uint64) bool {
	isLateFor := func(l *lease) bool {
		return l != nil && l.trusted != l.granted && !l.granted.precedes(moment, grants)
	}
	former := ls.former[home]
	return isLateFor(ls.held[home]) || former != nil && isLateFor(former.lease)
}
