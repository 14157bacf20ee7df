package state

import (
	"errors"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
)

// The store checks each page that it reads, and panics at a wrong one. That panic may end a command
// half way, so nothing is read, applied or written after it. The store refuses its part by itself,
// and the overlay is guarded here.
//
// View and Apply stop the master at once. A copy of the state fails with an error, and a prefetch
// just ends; runFlusher then stops the master within a second. The next start makes a full check,
// and rebuilds the state from the log unless the damage has gone.

// refuseDamagedStore panics if any goroutine has found a wrong page. The caller holds mu, and has
// deferred stopAtDamage.
func (m *Machine) refuseDamagedStore() {
	if m.store.IsDamaged() {
		panic(boltstore.ErrDamaged)
	}
}

// stopAtDamage stops the master if the goroutine panics because of a wrong page. Defer it before
// taking a lock.
func (m *Machine) stopAtDamage() {
	p := recover()
	if p == nil {
		return
	}
	if err, _ := p.(error); errors.Is(err, boltstore.ErrDamaged) {
		m.fatal(describeDamage())
	}
	panic(p)
}

// isStoreDamaged reports whether any goroutine has found a wrong page.
func (m *Machine) isStoreDamaged() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.store.IsDamaged()
}

// describeDamage returns the error that reports a wrong page.
func describeDamage() error {
	return lcfs.Errorf("check state", lcfs.Corrupt, "the master's %s is damaged: %w", fileName, boltstore.ErrDamaged).
		WithRemedy("the master stops, and its next start makes the file anew from the log")
}
