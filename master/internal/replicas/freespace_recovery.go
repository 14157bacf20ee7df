package replicas

import (
	"sync/atomic"
	"time"
)

// recoveryGap is the longest pause between two steps of a recovery.
const recoveryGap = 30 * time.Second

// recovery is the time after an outage in which chunks find their places again. The outage's
// repairs have filled the other servers. The remaining repairs, trimming and rebalancing undo that.
// A term begins with a recovery, because the last leader may have been in one.
type recovery struct{ last atomic.Pointer[time.Time] }

func (r *recovery) begin(now time.Time) { r.last.Store(&now) }

func (r *recovery) isRunning(now time.Time) bool {
	last := r.last.Load()
	return last != nil && now.Sub(*last) < recoveryGap
}

// noteStep records that a chunk was repaired or trimmed. That prolongs a recovery, but begins none.
func (r *recovery) noteStep(now time.Time) {
	if r.isRunning(now) {
		r.last.Store(&now)
	}
}

// IsRecovering reports whether full chunkservers may yet get room from a recovery.
func (m *Manager) IsRecovering() bool {
	return m.recovery.isRunning(time.Now()) && len(m.servers.Streams()) > 1
}
