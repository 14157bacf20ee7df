package wait

import "sync"

// Mutex is a lock whose holder may sleep, or wait for the network or the masters' log. A sync.Mutex
// would hang the tests there: virtual time stands still while a goroutine waits for one. The zero
// value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

func (m *Mutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock takes the lock. Callers get it in the order in which they came.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// TryLock takes the lock if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the lock, which must be held.
func (m *Mutex) Unlock() {
	select {
	case <-m.slot():
	default:
		panic("wait: unlock of an unlocked Mutex")
	}
}
