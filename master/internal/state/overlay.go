package state

import (
	"math/bits"
	"time"
)

// generation is a sorted set of rows that are newer than the store's. Changes exclude all readers.
// A frozen generation never changes.
type generation struct {
	nodes   map[string]*node // all, for gets
	head    node             // of the skip list, for scans
	height  int
	seed    uint32
	size    int       // bytes of all values that were ever put
	since   time.Time // when it began, or was frozen; guarded by Machine.mu
	applied uint64    // the last entry of a frozen generation

	// See scatter.go; guarded by Machine.mu.
	added  []*node // all, oldest first
	leaves leafSet
}

const maxHeight = 16

// node is a row of a generation. A nil val means that the change was undone, so older generations
// decide. An empty val means that the row is deleted; real rows are never empty.
type node struct {
	key  string
	val  []byte
	next []*node
	one  [1]*node // backs next for the many nodes of height 1
}

// gone is the value of a deleted row.
var gone = []byte{}

func newGeneration() *generation {
	return &generation{nodes: make(map[string]*node), head: node{next: make([]*node, maxHeight)}, height: 1, seed: 1,
		since: time.Now()}
}

// findOrAddNode finds or makes the row for key.
func (g *generation) findOrAddNode(key []byte) *node {
	if n := g.nodes[string(key)]; n != nil {
		return n
	}
	var path [maxHeight]*node
	g.lastNodeBelow(key, &path)
	g.seed ^= g.seed << 13 // xorshift; a quarter of the nodes is on each next level
	g.seed ^= g.seed >> 17
	g.seed ^= g.seed << 5
	h := min(1+bits.TrailingZeros32(g.seed)/2, maxHeight)
	for ; g.height < h; g.height++ {
		path[g.height] = &g.head
	}
	n := &node{key: string(key)}
	if n.next = n.one[:]; h > 1 {
		n.next = make([]*node, h)
	}
	for i := range n.next {
		n.next[i], path[i].next[i] = path[i].next[i], n
	}
	g.nodes[n.key], g.added = n, append(g.added, n)
	return n
}

// lastNodeBelow returns the last node with a smaller key, or the head. If path is not nil, it
// stores that node of each level there.
func (g *generation) lastNodeBelow(key []byte, path *[maxHeight]*node) *node {
	n := &g.head
	for i := g.height - 1; i >= 0; i-- {
		for next := n.next[i]; next != nil && next.key < string(key); next = n.next[i] {
			n = next
		}
		if path != nil {
			path[i] = n
		}
	}
	return n
}

// seek returns the first node whose key is not smaller, or nil.
func (g *generation) seek(key []byte) *node { return g.lastNodeBelow(key, nil).next[0] }

// keys returns the keys of a frozen generation.
func (g *generation) keys() [][]byte {
	keys := make([][]byte, 0, len(g.nodes))
	for n := g.head.next[0]; n != nil; n = n.next[0] {
		if n.val != nil {
			keys = append(keys, []byte(n.key))
		}
	}
	return keys
}

func (g *generation) hasDeletion() bool {
	for _, n := range g.nodes {
		if n.val != nil && len(n.val) == 0 {
			return true
		}
	}
	return false
}

// mergeGenerations returns a frozen generation with the effect of these, of which the newest is
// last. It leaves them unchanged for their readers.
func mergeGenerations(frozen []*generation) *generation {
	merged := newGeneration()
	for _, g := range frozen {
		for n := g.head.next[0]; n != nil; n = n.next[0] {
			if n.val != nil {
				row := merged.findOrAddNode([]byte(n.key))
				row.val, merged.size = n.val, merged.size+len(n.val)-len(row.val)
			}
		}
		merged.applied = g.applied
	}
	return merged
}
