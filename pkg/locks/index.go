package locks

import (
	"bytes"
	"cmp"
	"math"
	"math/rand/v2"

	"lcfs/pkg/lcfs"
)

// index finds conflicts among the locks of one file in logarithmic time. One user can have tens of
// thousands of locks and owners on a file, and all other users wait while a Table works.
type index struct{ reads, writes *node }

// node is a lock in an interval tree: a treap that is ordered by offset.
type node struct {
	lock        Lock
	rank        uint32 // at least that of all nodes below
	left, right *node
	reach       int64 // the greatest end of a lock in the subtree
	owners      bool  // the subtree has locks of several owners
	sessions    bool  // likewise, of several sessions
}

// search is a walk through the locks that conflict with a request.
type search struct {
	// skip reports whether the search passes over some locks of one session. If alone is set, all
	// of them belong to the owner of. Otherwise they belong to various owners in its session.
	skip  func(of *Owner, alone bool) bool
	found func(*Lock) (more bool)
	steps *int // how many nodes the search may still visit
}

func (x *index) treeOf(l *Lock) **node {
	if l.Write {
		return &x.writes
	}
	return &x.reads
}

func (x *index) add(l Lock) {
	tree := x.treeOf(&l)
	*tree = (*tree).insert(&node{lock: l, rank: rand.Uint32()})
}

func (x *index) remove(l Lock) {
	tree := x.treeOf(&l)
	*tree = (*tree).delete(&l)
}

// findConflict returns the first lock of another owner that conflicts with l, or nil.
func (x *index) findConflict(l *Lock) *Lock {
	var first *Lock
	note := func(other *Lock) bool {
		if first == nil || other.Off < first.Off {
			first = other
		}
		return false
	}
	own := func(of *Owner, alone bool) bool { return alone && *of == l.Owner }
	steps := math.MaxInt // an owner's locks do not overlap, so the first conflict is near
	s := search{own, note, &steps}
	if x.writes.visit(l.Range, &s); l.Write {
		x.reads.visit(l.Range, &s)
	}
	return first
}

// visitConflicts runs a search for l. It returns false if the search has ended early.
func (x *index) visitConflicts(l *Lock, s *search) (all bool) {
	return x.writes.visit(l.Range, s) && (!l.Write || x.reads.visit(l.Range, s))
}

// visit is like visitConflicts, for the locks that touch r, in ascending order.
func (n *node) visit(r lcfs.Range, s *search) (all bool) {
	if n == nil || n.reach <= r.Off || !n.sessions && s.skip(&n.lock.Owner, !n.owners) {
		return true
	}
	switch *s.steps--; {
	case *s.steps < 0 || !n.left.visit(r, s):
		return false
	case n.lock.Off >= r.End():
		return true
	case n.lock.End() > r.Off && !s.skip(&n.lock.Owner, true) && !s.found(&n.lock):
		return false
	}
	return n.right.visit(r, s)
}

func compareLocks(a, b *Lock) int {
	if c := cmp.Or(cmp.Compare(a.Off, b.Off), cmp.Compare(a.ID, b.ID)); c != 0 {
		return c
	}
	return bytes.Compare(a.SID[:], b.SID[:])
}

// insert returns the tree n with one more node.
func (n *node) insert(more *node) *node {
	switch {
	case n == nil || more.rank > n.rank:
		more.left, more.right = n.split(&more.lock)
		return more.updateSummary()
	case compareLocks(&more.lock, &n.lock) < 0:
		n.left = n.left.insert(more)
	default:
		n.right = n.right.insert(more)
	}
	return n.updateSummary()
}

// delete returns the tree n without l, which must be in it.
func (n *node) delete(l *Lock) *node {
	switch c := compareLocks(l, &n.lock); {
	case c == 0:
		return joinTrees(n.left, n.right)
	case c < 0:
		n.left = n.left.delete(l)
	default:
		n.right = n.right.delete(l)
	}
	return n.updateSummary()
}

// split divides the tree n into the nodes before l and the rest.
func (n *node) split(l *Lock) (before, rest *node) {
	switch {
	case n == nil:
		return nil, nil
	case compareLocks(&n.lock, l) < 0:
		n.right, rest = n.right.split(l)
		return n.updateSummary(), rest
	}
	before, n.left = n.left.split(l)
	return before, n.updateSummary()
}

// joinTrees undoes split.
func joinTrees(before, rest *node) *node {
	switch {
	case before == nil || rest == nil:
		return cmp.Or(before, rest)
	case before.rank > rest.rank:
		before.right = joinTrees(before.right, rest)
		return before.updateSummary()
	}
	rest.left = joinTrees(before, rest.left)
	return rest.updateSummary()
}

// updateSummary computes reach, owners and sessions from the node's children, and returns the node.
func (n *node) updateSummary() *node {
	n.reach, n.owners, n.sessions = n.lock.End(), false, false
	for _, child := range [...]*node{n.left, n.right} {
		if child != nil {
			n.reach = max(n.reach, child.reach)
			n.owners = n.owners || child.owners || child.lock.Owner != n.lock.Owner
			n.sessions = n.sessions || child.sessions || child.lock.SID != n.lock.SID
		}
	}
	return n
}
