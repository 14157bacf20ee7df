package state

import (
	"bytes"
	"fmt"
	"slices"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
)

// reader looks rows up, first in the overlay and then in the store. One goroutine uses it, under
// Machine.mu.
type reader struct {
	m              *Machine
	snapshotNumber uint64         // a snapshot that rows of the volume are read from; 0: the present
	base           boltstore.View // opened when first needed
	// m.flushes when base was opened. A later flush drops generations whose rows base lacks.
	baseFlushes   int
	omitsProjects bool // past lacks a project

	volume    lcfs.VolumeNumber // of View.In, or of the session whose command is applied
	confined  bool              // see View.In
	lastRange knownRange
	origin    *reader // opens and releases base for this reader; may be nil
}

// derive returns a copy that is valid as long as r.
func (r *reader) derive() *reader {
	derived := *r
	derived.origin = r
	return &derived
}

func (r *reader) storeView() boltstore.View {
	if r.origin != nil {
		return r.origin.storeView()
	}
	if r.base != nil && r.baseFlushes == r.m.flushes {
		return r.base
	}
	r.release()
	base, err := r.m.store.Read()
	if err != nil {
		panic(lcfs.E("read state", lcfs.IO, err))
	}
	r.base, r.baseFlushes = base, r.m.flushes
	return base
}

func (r *reader) release() {
	if r.base != nil {
		r.base.Release()
		r.base = nil
	}
}

// get returns a row's value, or nil. The caller may keep the value, but must not change it.
func (r *reader) get(key []byte) []byte {
	if r.hidesRows(key) {
		return nil
	}
	if r.snapshotNumber != 0 && isVolumeKey(key) {
		if r.isHiddenInSnapshot(key) {
			return nil
		}
		return r.getAtSnapshot(r.snapshotNumber, key)
	}
	return r.getCurrent(key)
}

func (r *reader) getCurrent(key []byte) []byte {
	for i := len(r.m.gens) - 1; i >= 0; i-- {
		if n := r.m.gens[i].nodes[string(key)]; n != nil && n.val != nil {
			if len(n.val) == 0 {
				return nil
			}
			return n.val
		}
	}
	return bytes.Clone(r.storeView().Get(key))
}

// scan calls f in order for each row whose key begins with prefix, starting at from (nil: the
// first), until f returns false. The key is valid only during the call; f may keep the value. f may
// change rows, but none behind the current one.
func (r *reader) scan(prefix, from []byte, f func(key, val []byte) bool) {
	if r.hidesRows(prefix) {
		return
	}
	if r.snapshotNumber != 0 && isVolumeKey(prefix) {
		r.scanAtSnapshot(r.snapshotNumber, prefix, from, f)
	} else {
		r.scanCurrent(prefix, from, f)
	}
}

func (r *reader) scanCurrent(prefix, from []byte, f func(key, val []byte) bool) {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	r.scanRange(from, keyBehindPrefix(prefix), f)
}

// scanRange is scanCurrent for the keys in [from, below).
func (r *reader) scanRange(from, below []byte, f func(key, val []byte) bool) {
	scanOverlayAndStore(r.m.gens, r.storeView(), from, below, func(key, val []byte, stored bool) bool {
		if stored {
			val = bytes.Clone(val)
		}
		return f(key, val)
	})
}

// scanOverlayAndStore calls f for each row in [from, below) of gens (newest last) laid over base; a
// nil below is no limit. stored tells f that val is memory of base. The scan itself must know its
// end, because any number of deleted rows may lie before the next row that f could refuse.
func scanOverlayAndStore(gens []*generation, base boltstore.View, from, below []byte,
	f func(key, val []byte, stored bool) bool) {
	isBeyond := func(key []byte) bool { return below != nil && bytes.Compare(key, below) >= 0 }
	nodes := make([]*node, len(gens))
	for i, g := range gens {
		nodes[i] = g.seek(from)
	}
	c := base.Seek(from)
	var key []byte
	for {
		stored, val := c.Row()
		least := -1 // of nodes: the newest with the smallest key
		for i, n := range nodes {
			if n != nil && (least < 0 || n.key <= nodes[least].key) {
				least = i
			}
		}
		if least < 0 || stored != nil && string(stored) < nodes[least].key {
			if stored == nil || isBeyond(stored) || !f(stored, val, true) {
				return
			}
			c.Next()
			continue
		}
		if key = append(key[:0], nodes[least].key...); isBeyond(key) {
			return
		}
		over := popNewestValue(nodes, key)
		if bytes.Equal(stored, key) {
			if over == nil && !f(stored, val, true) {
				return
			}
			c.Next()
		}
		if len(over) > 0 && !f(key, over, false) {
			return
		}
	}
}

// popNewestValue returns the newest value for key and steps over all nodes that have it.
func popNewestValue(nodes []*node, key []byte) (val []byte) {
	for i, n := range slices.Backward(nodes) {
		if n != nil && n.key == string(key) {
			if val == nil {
				val = n.val
			}
			nodes[i] = n.next[0]
		}
	}
	return val
}

// lastRowInRange returns the row with the largest key in [from, below), or nil. fresh says that
// only the current command can have written such rows. It passes deleted rows one by one.
func (r *reader) lastRowInRange(from, below []byte, fresh bool) (key, val []byte) {
	var c boltstore.Cursor
	var stored []byte
	gens := r.m.gens[len(r.m.gens)-1:]
	if !fresh {
		gens, c = r.m.gens, r.storeView().Seek(below)
		c.Prev()
		stored, _ = c.Row()
	}
	nodes := make([]*node, len(gens)) // like stored, the last ones that have not been passed
	for i, g := range gens {
		nodes[i] = g.lastNodeBelow(below, nil)
	}
	for {
		key = append(key[:0], stored...)
		for _, n := range nodes {
			if n.key > string(key) {
				key = append(key[:0], n.key...)
			}
		}
		if len(key) == 0 || bytes.Compare(key, from) < 0 {
			return nil, nil
		}
		if val := r.get(key); val != nil {
			return key, val
		}
		if bytes.Equal(stored, key) {
			c.Prev()
			stored, _ = c.Row()
		}
		for i, n := range nodes {
			if n.key == string(key) {
				nodes[i] = gens[i].lastNodeBelow(key, nil)
			}
		}
	}
}

// panicCorruptRow panics because a row of the state is malformed.
func panicCorruptRow(key []byte, err error) {
	panic(fmt.Sprintf("state row %q: %v", key, err))
}

func mustParse[T any](key, val []byte, parse func([]byte) (T, error)) T {
	v, err := parse(val)
	if err != nil {
		panicCorruptRow(key, err)
	}
	return v
}

// parseRecord reads a row of this package.
func parseRecord[T any, P interface {
	*T
	record
}](b []byte) (v T, err error) {
	return v, decodeRecord(b, P(&v))
}

func readRow[T any](r *reader, key []byte, parse func([]byte) (T, error)) (v T, ok bool) {
	val := r.get(key)
	if val == nil {
		return v, false
	}
	return mustParse(key, val, parse), true
}

// readRows reads at most min(limit, MaxList) rows. more reports whether further rows follow.
func readRows[T any](r *reader, prefix, from []byte, limit int, parse func([]byte) (T, error)) (out []T, more bool) {
	limit = min(limit, MaxList)
	r.scan(prefix, from, func(key, val []byte) bool {
		if more = len(out) >= limit; !more {
			out = append(out, mustParse(key, val, parse))
		}
		return !more
	})
	return out, more
}

// readAllRows parses the values under prefix, however many there are.
func readAllRows[T any](r *reader, prefix []byte, parse func([]byte) (T, error)) (out []T) {
	r.scan(prefix, nil, func(key, val []byte) bool {
		out = append(out, mustParse(key, val, parse))
		return true
	})
	return out
}

// keysWithPrefix collects at most limit keys that begin with prefix.
func (r *reader) keysWithPrefix(prefix []byte, limit int) (keys [][]byte) {
	r.scan(prefix, nil, func(key, _ []byte) bool {
		if len(keys) < limit {
			keys = append(keys, slices.Clone(key))
		}
		return len(keys) < limit
	})
	return keys
}

// readNumber reads a row of type number; a missing row gives 0.
func (r *reader) readNumber(key []byte) uint64 {
	n, _ := readRow(r, key, parseRecord[number])
	return uint64(n)
}

func (r *reader) chunk(id lcfs.ChunkID) (Chunk, bool) {
	if c, ok := readRow(r, chunkKey(id), parseRecord[Chunk]); ok && !r.hidesVolume(c.Volume) {
		return c, true
	}
	return Chunk{}, false
}
func (r *reader) server(id lcfs.ServerID) (Server, bool) {
	return readRow(r, tableKey(tServer, []byte(id)), parseRecord[Server])
}

func (r *reader) cluster() (Cluster, bool) {
	return readRow(r, tableKey(tCluster), parseRecord[Cluster])
}
