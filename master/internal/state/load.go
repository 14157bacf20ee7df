package state

import (
	"iter"
	"math"
	"path/filepath"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
)

// Loader writes rows without log entries, for tests and tools that need a large state quickly
// (package statetest). It updates indexes and totals as commands do.
type Loader struct{ t *tx }

// Load calls f with a Loader, under the same rules as View. f should write a few thousand rows at
// most; now is their time. The log and older raft snapshots lack these rows, so a master that is
// built from them gets a different state.
func (m *Machine) Load(now int64, f func(l *Loader)) {
	defer m.stopAtDamage()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waitForFlush()
	defer m.tx.release()
	m.tx.beginEntry(m.totals.Applied, now)
	f(&Loader{m.tx})
	m.kept = math.MaxUint64 // so that the overlay is written although Applied is the same
	m.flushSoon()
}

// Do applies a command as if it were in the last log entry.
func (l *Loader) Do(cmd Command) *Result {
	return l.t.applyEntry(l.t.m.totals.Applied, entry{Time: l.t.now, Cmd: cmd})
}

// Chunk opens a chunk for a session, lets f change its row, and returns its id. It panics if the
// chunk cannot be opened.
func (l *Loader) Chunk(sid lcfs.SessionID, open *OpenChunk, f func(c *Chunk)) lcfs.ChunkID {
	r := l.t.applyOrUndo(func() *Result {
		r := l.t.openChunk(sid, open)
		if r.Kind == 0 {
			f(l.t.loaded[r.Chunk])
		}
		return r
	})
	if r.Kind != 0 {
		panic(r.Err())
	}
	return r.Chunk
}

// NewRange gives a session inode numbers.
func (l *Loader) NewRange(sid lcfs.SessionID, count uint32) *Result {
	return l.t.applyOrUndo(func() *Result { return l.t.allocateInodeRange(rangeOwner{Session: sid}, count) })
}

// LoadFiles adds the rows of new inodes. It writes them straight into a new file, and so takes far
// more rows than Load. fill calls put for each row in key order, and stops after an error. A new
// row replaces an old row with the same key.
func (m *Machine) LoadFiles(inodes uint64, fill func(put func(key, val []byte) error) error) error {
	defer m.stopAtDamage()
	m.Load(0, func(l *Loader) { l.t.counters().Inodes += inodes })
	if err := m.flush(); err != nil {
		return err
	}
	m.writing.Lock()
	defer m.writing.Unlock()
	b, err := boltstore.NewBuilder(filepath.Join(m.cfg.Dir, fileName+newSuffix))
	if err != nil {
		return err
	}
	old, stop := iter.Pull2(m.iterateStoredRows)
	defer stop()
	oldKey, oldVal, more := old()
	hasOldRowBefore := func(next []byte) bool { return more && (next == nil || string(oldKey) < string(next)) }
	below := func(next []byte) (err error) { // puts the old rows before next; nil: all
		for ; err == nil && hasOldRowBefore(next); oldKey, oldVal, more = old() {
			err = b.Put(oldKey, oldVal)
		}
		return err
	}
	err = fill(func(key, val []byte) error {
		if err := below(key); err != nil {
			return err
		}
		if more && string(oldKey) == string(key) {
			oldKey, oldVal, more = old()
		}
		return b.Put(key, val)
	})
	if err == nil {
		err = below(nil)
	}
	if err != nil {
		b.Abandon()
		return err
	}
	if err := b.Finish(); err != nil {
		return err
	}
	return m.swapInRestoredStore(b)
}

// iterateStoredRows lists the rows of the store.
func (m *Machine) iterateStoredRows(yield func(key, val []byte) bool) {
	v, err := m.store.Read()
	if err != nil {
		panic(err)
	}
	defer v.Release()
	for c := v.Seek(nil); ; c.Next() {
		if key, val := c.Row(); key == nil || !yield(key, val) {
			return
		}
	}
}
