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
	m    *Machine
	past uint64         // a snapshot that rows of the volume are read from; 0: the present
	base boltstore.View // opened when first needed
	// m.flushes when base was opened. A later flush drops generations whose rows base lacks.
	own     int
	partial bool // past lacks a project
}

func (r *reader) store() boltstore.View {
	if r.base != nil && r.own == r.m.flushes {
		return r.base
	}
	r.release()
	base, err := r.m.store.Read()
	if err != nil {
		panic(lcfs.E("read state", lcfs.IO, err))
	}
	r.base, r.own = base, r.m.flushes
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
	if r.past != 0 && ofVolume(key) {
		if r.hides(key) {
			return nil
		}
		return r.at(r.past, key)
	}
	return r.now(key)
}

func (r *reader) now(key []byte) []byte {
	for i := len(r.m.gens) - 1; i >= 0; i-- {
		if n := r.m.gens[i].nodes[string(key)]; n != nil && n.val != nil {
			if len(n.val) == 0 {
				return nil
			}
			return n.val
		}
	}
	return bytes.Clone(r.store().Get(key))
}

// scan calls f in order for each row whose key begins with prefix, starting at from (nil: the
// first), until f returns false. The key is valid only during the call; f may keep the value. f may
// change rows, but none behind the current one.
func (r *reader) scan(prefix, from []byte, f func(key, val []byte) bool) {
	if r.past != 0 && ofVolume(prefix) {
		r.scanAt(r.past, prefix, from, f)
	} else {
		r.scanNow(prefix, from, f)
	}
}

func (r *reader) scanNow(prefix, from []byte, f func(key, val []byte) bool) {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	merge(r.m.gens, r.store(), from, func(key, val []byte, stored bool) bool {
		if !bytes.HasPrefix(key, prefix) {
			return false
		}
		if stored {
			val = bytes.Clone(val)
		}
		return f(key, val)
	})
}

// merge calls f for each row of gens (newest last) laid over base. stored tells f that val is
// memory of base.
func merge(gens []*generation, base boltstore.View, from []byte, f func(key, val []byte, stored bool) bool) {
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
			if stored == nil || !f(stored, val, true) {
				return
			}
			c.Next()
			continue
		}
		key = append(key[:0], nodes[least].key...)
		over := nodesAt(nodes, key)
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

// nodesAt returns the newest value for key and steps over all nodes that have it.
func nodesAt(nodes []*node, key []byte) (val []byte) {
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

// last returns the row with the largest key in [from, below), or nil. fresh says that only the
// current command can have written such rows.
func (r *reader) last(from, below []byte, fresh bool) (key, val []byte) {
	gens := r.m.gens
	if fresh {
		gens = gens[len(gens)-1:]
	}
	for key = below; ; {
		var best []byte
		if !fresh {
			c := r.store().Seek(key)
			c.Prev()
			best, _ = c.Row()
		}
		for _, g := range gens {
			if n := g.below(key, nil); n.key > string(best) {
				best = []byte(n.key)
			}
		}
		if len(best) == 0 || bytes.Compare(best, from) < 0 {
			return nil, nil
		}
		if val := r.get(best); val != nil {
			return bytes.Clone(best), val
		}
		key = best // deleted: look below it
	}
}

// corrupt panics because a row of the state is malformed.
func corrupt(key []byte, err error) {
	panic(fmt.Sprintf("state row %q: %v", key, err))
}

func parsed[T any](key, val []byte, parse func([]byte) (T, error)) T {
	v, err := parse(val)
	if err != nil {
		corrupt(key, err)
	}
	return v
}

// parse reads a row of this package.
func parse[T any, P interface {
	*T
	record
}](b []byte) (v T, err error) {
	return v, decode(b, P(&v))
}

// row reads one row.
func row[T any](r *reader, key []byte, parse func([]byte) (T, error)) (v T, ok bool) {
	val := r.get(key)
	if val == nil {
		return v, false
	}
	return parsed(key, val, parse), true
}

// rows reads at most min(limit, MaxList) rows. more reports whether further rows follow.
func rows[T any](r *reader, prefix, from []byte, limit int, parse func([]byte) (T, error)) (out []T, more bool) {
	limit = min(limit, MaxList)
	r.scan(prefix, from, func(key, val []byte) bool {
		if more = len(out) >= limit; !more {
			out = append(out, parsed(key, val, parse))
		}
		return !more
	})
	return out, more
}

// all parses the values under prefix, however many there are.
func all[T any](r *reader, prefix []byte, parse func([]byte) (T, error)) (out []T) {
	r.scan(prefix, nil, func(key, val []byte) bool {
		out = append(out, parsed(key, val, parse))
		return true
	})
	return out
}

// keys collects at most limit keys that begin with prefix.
func (r *reader) keys(prefix []byte, limit int) (keys [][]byte) {
	r.scan(prefix, nil, func(key, _ []byte) bool {
		if len(keys) < limit {
			keys = append(keys, slices.Clone(key))
		}
		return len(keys) < limit
	})
	return keys
}

// number reads a row of that type; a missing row gives 0.
func (r *reader) number(key []byte) uint64 {
	n, _ := row(r, key, parse[number])
	return uint64(n)
}

func (r *reader) chunk(id lcfs.ChunkID) (Chunk, bool) { return row(r, chunkKey(id), parse[Chunk]) }
func (r *reader) server(id lcfs.ServerID) (Server, bool) {
	return row(r, key(tServer, []byte(id)), parse[Server])
}

func (r *reader) cluster() (Cluster, bool) { return row(r, key(tCluster), parse[Cluster]) }
