package state

import (
	"bytes"
	"slices"

	"lcfs/master/internal/state/boltstore"
)

// writer changes rows and totals. It writes rows straight into the newest generation, and revert
// undoes that. One goroutine uses it, with Machine.mu held.
type writer struct {
	reader
	undo []undoRecord // of rows, since the log entry began
	buf  []byte       // for encoding, so that a row's memory is no larger than the row
}

type undoRecord struct {
	n   *node
	val []byte // before
}

// put writes a row; val belongs to the state from now on.
func (w *writer) put(key, val []byte) {
	g := w.m.gens[len(w.m.gens)-1]
	n := g.findOrAddNode(key)
	g.size += len(val)
	w.m.totals.Sum += boltstore.RowSum(key, val)
	w.undo = append(w.undo, undoRecord{n, n.val})
	n.val = val
	w.forgetCached(table(key[0]))
}

// forgetCached empties the cache of a table in which a row has changed.
func (w *writer) forgetCached(t table) {
	switch t {
	case tServer:
		w.m.servers.Store(nil)
	case tSnapshot:
		w.m.timeline = nil
	}
}

// putRecord writes a row of this package.
func (w *writer) putRecord(key []byte, r record) {
	w.buf = encodeRecord(w.buf[:0], r)
	w.put(key, bytes.Clone(w.buf))
}

func (w *writer) putNumber(key []byte, n uint64) { w.putRecord(key, (*number)(&n)) }

// encodeVolumeRow returns the bytes of a row of package meta.
func (w *writer) encodeVolumeRow(r interface{ Append(dst []byte) []byte }) []byte {
	w.buf = r.Append(w.buf[:0])
	return bytes.Clone(w.buf)
}

func (w *writer) del(key []byte) { w.put(key, gone) }

func (w *writer) delAll(keys [][]byte) {
	for _, k := range keys {
		w.del(k)
	}
}

// setFlagRow puts or deletes a row without a value.
func (w *writer) setFlagRow(key []byte, was, is bool) {
	if is && !was {
		w.put(key, present)
	} else if was && !is {
		w.del(key)
	}
}

// revert undoes all changes of rows after the first n, and resets the totals to before.
func (w *writer) revert(n int, before totals) {
	for _, c := range slices.Backward(w.undo[n:]) {
		c.n.val = c.val
		w.forgetCached(table(c.n.key[0]))
	}
	w.undo, w.m.totals = w.undo[:n], before
}

func (w *writer) counters() *Counters { return &w.m.totals.Counters }
