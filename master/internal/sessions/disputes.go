package sessions

import (
	"maps"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	disputeMin = 250 * time.Millisecond // time without leases on a directory that several sessions want
	// the longest such time, reached when mounts take the lease from one another in quick
	// succession
	disputeMax = 30 * time.Second
	// a dispute is forgotten once it has been over for this many times its length
	disputeMemory = 8
)

// dispute is a period without new leases on a directory that several sessions want. If there was no
// recent dispute, the session that caused this one (but) is exempt, until another session wants the
// directory back.
type dispute struct {
	until  time.Time
	length time.Duration
	but    lcfs.SessionID

	nextTenure time.Time // no tenure begins before this time

	changed time.Time     // when a session last tried a change
	cost    time.Duration // how long the last recall of a read lease took
}

// withholdsReadLeases reports whether the next change may come so soon that a read lease would cost
// it more than it saves. Recalls of read leases thus take a third of the time at most.
func (d dispute) withholdsReadLeases(now time.Time) bool { return now.Sub(d.changed) < 2*d.cost }

// noteChange records that a session tries to change inodes under the leases on dirs.
func (all *disputes) noteChange(now time.Time, dirs []lcfs.Ino) {
	for _, ino := range dirs {
		if d, ok := all.of[ino]; ok {
			d.changed = now
			all.of[ino] = d
		}
	}
}

// isForgotten reports whether d is forgotten, so that the directory's next dispute starts at
// disputeMin.
func (d dispute) isForgotten(now time.Time) bool { return now.Sub(d.until) > disputeMemory*d.length }

type disputes struct {
	of   map[lcfs.Ino]dispute // the last dispute of each directory
	many int                  // the size of the map at which forget cleans it
}

// begin records that a session wants a directory on which other sessions have leases.
func (all *disputes) begin(now time.Time, ino lcfs.Ino, sid lcfs.SessionID) {
	all.pruneOld(now)
	d, ok := all.lastAbout(now, ino)
	switch {
	case ok && now.Before(d.until) && (d.but == sid || d.but == lcfs.SessionID{}):
		return // the leases of several holders are recalled at once
	case ok:
		d.length, d.but = min(2*d.length, disputeMax), lcfs.SessionID{}
	default:
		d.length, d.but = disputeMin, sid
	}
	d.until = now.Add(d.length)
	all.of[ino] = d
}

// lastAbout returns the last dispute about a directory, unless it is forgotten.
func (all *disputes) lastAbout(now time.Time, ino lcfs.Ino) (d dispute, ok bool) {
	d, ok = all.of[ino]
	return d, ok && !d.isForgotten(now)
}

// pruneOld deletes old disputes whenever the map has doubled, so the cost per dispute is constant.
func (all *disputes) pruneOld(now time.Time) {
	if len(all.of) >= all.many {
		maps.DeleteFunc(all.of, func(_ lcfs.Ino, d dispute) bool {
			return d.isForgotten(now) && now.After(d.nextTenure)
		})
		all.many = 2*len(all.of) + 64
	}
}
