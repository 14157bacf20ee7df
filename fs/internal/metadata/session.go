package metadata

import (
	"slices"

	"lcfs/pkg/lcfs"
)

// Reset empties the cache after the end of a session. It calls renew to begin the next session
// before any other change is made. Pending changes are lost and recorded in Config.Losses.
func (v *DB) Reset(cause error, renew func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer renew()
	for _, p := range slices.Clone(v.promises.list) {
		p.abandon(cause, lcfs.Fenced)
	}
	v.journal.reset(cause)
	v.leases.endAll()
	v.inos = inoRange{}
	v.began.Store(v.advanceClock())
	v.contradicted = false
	v.opens.markForRecheck(v.nodes, v.journal.shared)
	clear(v.nodes)
	v.scheduleOpenRecheck()
}

// scheduleOpenRecheck has Run recheck the doubted inodes.
func (v *DB) scheduleOpenRecheck() {
	select {
	case v.sessionEnded <- struct{}{}:
	default:
	}
}

// Session returns a number that changes when a session ends. It takes no lock.
func (v *DB) Session() uint64 { return v.began.Load() }

// Now returns the masters' time, in nanoseconds since 1970.
func (v *DB) Now() int64 { return v.master.Now().UnixNano() }
