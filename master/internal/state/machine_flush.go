package state

import (
	"slices"
	"time"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// flushSoon freezes the newest generation if it is full, and wakes runFlusher.
func (m *Machine) flushSoon() {
	g := m.gens[len(m.gens)-1]
	if g.size >= flushSize || len(g.nodes) >= max(flushRows, g.leaves.rows+weighEvery) && !m.isScattered() {
		m.freezeGeneration()
		wait.Wake(m.wake)
	}
}

// IsFull reports whether the disk has no room for the latest changes, or only for deletions. The
// leader should still propose commands that free space.
func (m *Machine) IsFull() bool { return m.noRoom.Load() || m.noHeadroom.Load() }

// overlayLimit returns the number of rows and the bytes of values at which Apply waits, for a
// process with this much memory. A row takes about 250 bytes beside its value.
func overlayLimit(memory int64) (rows, size int) {
	return int(min(300_000, max(2*flushRows, memory>>13))), int(min(256<<20, max(flushSize, memory>>4)))
}

// measureOverlay returns the rows and the bytes of values that the store lacks. The caller holds
// mu.
func (m *Machine) measureOverlay() (rows, size int) {
	for _, g := range m.gens {
		rows += len(g.nodes)
		size += g.size
	}
	return rows, size
}

// IsReserveHalfUsed reports whether the disk is full, and the overlay is half way to the limit at
// which Apply waits.
func (m *Machine) IsReserveHalfUsed() bool {
	if !m.IsFull() {
		return false
	}
	mostRows, mostSize := overlayLimit(availableMemory())
	m.mu.Lock()
	defer m.mu.Unlock()
	rows, size := m.measureOverlay()
	return rows >= mostRows/2 || size >= mostSize/2
}

// waitForFlush blocks Apply while the store does not keep up.
func (m *Machine) waitForFlush() {
	mostRows, mostSize := overlayLimit(availableMemory())
	for {
		rows, size := m.measureOverlay()
		late := time.Since(m.gens[0].since) >= maxAge && !m.noRoom.Load()
		if rows == 0 || rows < mostRows && size < mostSize && !late {
			return
		}
		m.flushed.Wait()
	}
}

// runFlusher flushes the overlay every second, and whenever a generation is full, until Close.
// It also stops the master if the store is damaged.
func (m *Machine) runFlusher() {
	tick := m.cfg.Loops.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-tick.C:
		case <-m.wake:
		}
		err := m.flushUnless(m.isScattered)
		if m.isStoreDamaged() {
			m.fatal(describeDamage())
		}
		if err != nil && !boltstore.IsFull(err) {
			m.fatal(err)
		}
		m.measureDisk()
		if full := err != nil; m.noRoom.Swap(full) != full {
			m.cfg.Log.Warn("disk of the masters' state", "full", full, "err", err)
		}
	}
}

// freezeGeneration begins a new generation and returns the older ones, which can now be read
// without mu. The caller holds mu.
func (m *Machine) freezeGeneration() []*generation {
	g := m.gens[len(m.gens)-1]
	if m.totals.Applied != m.kept {
		m.kept, g.applied = m.totals.Applied, m.totals.Applied
		g.findOrAddNode(tableKey(tTotals)).val = m.totals.encode()
		m.gens = append(m.gens[:len(m.gens):len(m.gens)], newGeneration())
	}
	g.since = time.Now()
	return m.gens[:len(m.gens)-1]
}

// flush writes the whole overlay to the store.
func (m *Machine) flush() error { return m.flushUnless(func() bool { return false }) }

// flushUnless writes the overlay to the store, but leaves the newest generation if mayGrow, which
// runs under mu. It writes the frozen generations before it freezes another one: reads search all
// generations, so a store that refuses writes must not cause a new generation every second.
func (m *Machine) flushUnless(mayGrow func() bool) error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if err := m.writeFrozen(); boltstore.IsFull(err) && m.mergeDeletions() {
		return m.writeFrozen()
	} else if err != nil {
		return err
	}
	m.mu.Lock()
	if !mayGrow() {
		m.freezeGeneration()
	}
	m.mu.Unlock()
	return m.writeFrozen()
}

// mergeDeletions makes one generation of all, if the later ones delete rows. The oldest has found
// no room, and would keep these deletions from the store for ever. The caller holds writing.
func (m *Machine) mergeDeletions() bool {
	m.mu.Lock()
	oldest := m.gens[0]
	if !slices.ContainsFunc(m.gens[1:], (*generation).hasDeletion) {
		m.mu.Unlock()
		return false
	}
	frozen := m.freezeGeneration()
	m.mu.Unlock()
	merged := mergeGenerations(frozen)
	m.mu.Lock()
	defer m.mu.Unlock()
	merged.since, m.gens = oldest.since, append([]*generation{merged}, m.gens[len(frozen):]...)
	return true
}

// writeFrozen moves the frozen generations to the store, one by one. The caller holds writing.
func (m *Machine) writeFrozen() error {
	m.mu.Lock()
	full, s := m.gens[:len(m.gens)-1], m.store
	m.mu.Unlock()
	for _, g := range full {
		m.prefetchRows(g.keys)
		err := m.cfg.Fault.At("state.checkpoint")
		if err == nil {
			err = m.writeGeneration(s, g)
		}
		if err == nil {
			err = m.cfg.Fault.At("state.checkpointed")
		}
		if err != nil {
			return lcfs.E("write state", lcfs.Other, err) // keeps the cause's kind, such as NoSpace
		}
		m.mu.Lock()
		m.gens, m.saved, m.stored = m.gens[1:], g.applied, s.Used()
		m.flushes++
		m.flushed.Broadcast()
		m.mu.Unlock()
	}
	return nil
}

// writeTo puts all rows of a frozen generation, in order.
func (g *generation) writeTo(b boltstore.Batch) error {
	for n := g.head.next[0]; n != nil; n = n.next[0] {
		var err error
		switch {
		case n.val == nil:
		case len(n.val) == 0:
			err = b.Delete([]byte(n.key))
		default:
			err = b.Put([]byte(n.key), n.val)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
