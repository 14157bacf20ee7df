package replicas

import (
	"cmp"
	"sync"
	"time"
)

const (
	// recoveryGap is the longest pause between two steps of a recovery.
	recoveryGap = 30 * time.Second
	// replaceWithin is how long an outage goes on if its server is removed and not replaced.
	// The manual has the dead server removed first. A drain ends the outage at once.
	replaceWithin = time.Hour
)

// recovery is the time of an outage, and that in which chunks find their places again. The outage's
// repairs have filled the other servers. The remaining repairs, trimming and rebalancing undo that.
// A term begins with a recovery, because the last leader may have been in one.
type recovery struct {
	mu       sync.Mutex
	lastStep time.Time
	lastAway time.Time // when a member or its disk was last away
	members  int       // the chunkservers of the cluster
	before   int       // the members when the outage began, or 0
}

// noteServers records the number of chunkservers, and whether one is impaired. It reports whether
// there is an outage.
func (r *recovery) noteServers(now time.Time, members int, isImpaired bool) (isOutage bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = members
	if now.Sub(r.lastAway) >= replaceWithin {
		r.before = 0
	}
	if isImpaired {
		r.lastAway, r.before = now, cmp.Or(r.before, members)
	}
	isOutage = isImpaired || members < r.before
	if isOutage {
		r.lastStep = now
	} else {
		r.before = 0
	}
	return isOutage
}

// noteStep records a repaired or trimmed chunk. That prolongs a recovery, but begins none.
func (r *recovery) noteStep(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.lastStep) < recoveryGap {
		r.lastStep = now
	}
}

// IsRecovering reports whether full chunkservers may yet get room from a recovery. A lone
// chunkserver has no other to move chunks to.
func (m *Manager) IsRecovering() bool {
	r := &m.recovery
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.lastStep) < recoveryGap && r.members > 1
}
