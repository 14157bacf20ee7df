package sessions

import (
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// disputeTime is how long a directory is in dispute after a session has recalled a lease on it.
const disputeTime = 2 * time.Second

// dispute describes the recent recalls in a directory.
type dispute struct {
	until      time.Time
	isRepeated bool          // a further recall has followed the first one
	changed    time.Time     // when a session last tried a change
	cost       time.Duration // how long the last recall of a read lease took, beyond its hold
}

// withholdsReadLeases reports whether the next change may come so soon that a read lease would cost
// it more than it saves. Recalls of read leases thus take a third of the time at most.
func (d *dispute) withholdsReadLeases(now time.Time) bool {
	return d != nil && now.Sub(d.changed) < 2*d.cost
}

type disputes struct {
	of   map[lcfs.Ino]*dispute // the last dispute of each directory
	many int                   // the size of the map at which pruneOld cleans it
}

// about returns the dispute about a directory, or nil if there is none now.
func (all *disputes) about(now time.Time, ino lcfs.Ino) *dispute {
	if d := all.of[ino]; d != nil && now.Before(d.until) {
		return d
	}
	return nil
}

// isRepeated reports whether sessions have lately taken a directory from one another, rather than
// just one of them from another.
func (all *disputes) isRepeated(now time.Time, ino lcfs.Ino) bool {
	d := all.about(now, ino)
	return d != nil && d.isRepeated
}

// noteRecall records that a request begins to recall the leases on a directory.
func (all *disputes) noteRecall(now time.Time, ino lcfs.Ino) {
	d := all.about(now, ino)
	if d != nil {
		d.isRepeated = true
	} else {
		all.pruneOld(now)
		d = &dispute{}
		all.of[ino] = d
	}
	d.until = now.Add(disputeTime)
}

// noteReturn records the return of a lease that a request has recalled. The dispute goes on,
// however late the return is.
func (all *disputes) noteReturn(now time.Time, ino lcfs.Ino, h *leaseHolder) {
	d := all.of[ino]
	if d == nil || h.due.IsZero() {
		return
	}
	d.until = now.Add(disputeTime)
	if !h.write {
		d.changed, d.cost = now, max(0, now.Sub(h.due))
	}
}

// noteChange records that a session tries to change inodes under the leases on dirs.
func (all *disputes) noteChange(now time.Time, dirs []lcfs.Ino) {
	for _, ino := range dirs {
		if d := all.of[ino]; d != nil {
			d.changed = now
		}
	}
}

// pruneOld deletes old disputes whenever the map has doubled, so the cost per dispute is constant.
func (all *disputes) pruneOld(now time.Time) {
	if len(all.of) >= all.many {
		maps.DeleteFunc(all.of, func(_ lcfs.Ino, d *dispute) bool { return !now.Before(d.until) })
		all.many = 2*len(all.of) + 64
	}
}

// Conflict is a request of one session that meets the lease of another one.
type Conflict struct {
	Dir           lcfs.Ino
	Asker, Holder lcfs.SessionID
}

// ListConflictsSince returns a Conflict for each lease that a turn awaits, and that was recalled at
// a time or earlier.
func (t *Table) ListConflictsSince(since time.Time) (all []Conflict) {
	for ino, queue := range t.queues.of {
		i := slices.IndexFunc(queue, func(u *Turn) bool { return !u.isFree })
		if i < 0 {
			continue
		}
		ino = t.leasesCovering([]lcfs.Ino{ino})[0]
		d, asker := t.dirs[ino], queue[i].session.sid
		if d == nil {
			continue
		}
		for _, h := range d.holders {
			if h.recalled && h.sid != asker && !t.sessions[h.sid].recalled[ino].After(since) {
				all = append(all, Conflict{Dir: ino, Asker: asker, Holder: h.sid})
			}
		}
	}
	return all
}

// IsContested reports whether sessions kept taking a directory of the access from one another when
// it began.
func (v *Access) IsContested() bool { return v.contested }
