package ranges

import (
	"slices"
	"sort"

	"lcfs/pkg/lcfs"
)

// Slicer is a value that can be cut together with its run.
type Slicer[V any] interface {
	// Slice returns the value for the part [off, off+length) of the run, off counted
	// from the run's beginning.
	Slice(off, length int64) V
}

// Item is a run with its value. Len is above 0.
type Item[V any] struct {
	lcfs.Range
	Value V
}

// Map holds disjoint runs in ascending order. The zero Map is empty. Not safe for concurrent use.
type Map[V Slicer[V]] struct {
	items []Item[V]
}

// Len returns the number of runs.
func (m *Map[V]) Len() int { return len(m.items) }

// All returns all runs in ascending order. The slice is the map's own: it is valid until the next
// change.
func (m *Map[V]) All() []Item[V] { return m.items }

// End returns the offset behind the last run, 0 if there is none.
func (m *Map[V]) End() int64 {
	if len(m.items) == 0 {
		return 0
	}
	return m.items[len(m.items)-1].End()
}

// findOverlapping returns the items [i, j) that touch r.
func (m *Map[V]) findOverlapping(r lcfs.Range) (i, j int) {
	i = sort.Search(len(m.items), func(i int) bool { return m.items[i].End() > r.Off })
	for j = i; j < len(m.items) && m.items[j].Off < r.End(); j++ {
	}
	return i, j
}

// Touching returns the runs that share a byte with r, whole, ascending. The slice is the map's own:
// its values may be changed in place, and it is valid until the next change of the map.
func (m *Map[V]) Touching(r lcfs.Range) []Item[V] {
	i, j := m.findOverlapping(r)
	return m.items[i:j:j]
}

// Before returns the run that ends exactly at off, or nil. It may be changed in place, as
// long as runs stay disjoint.
func (m *Map[V]) Before(off int64) *Item[V] {
	i := sort.Search(len(m.items), func(i int) bool { return m.items[i].End() >= off })
	if i == len(m.items) || m.items[i].End() != off {
		return nil
	}
	return &m.items[i]
}

// Gaps returns the parts of r that no run covers, ascending.
func (m *Map[V]) Gaps(r lcfs.Range) []lcfs.Range {
	var gaps []lcfs.Range
	off := r.Off
	for _, it := range m.Touching(r) {
		if it.Off > off {
			gaps = append(gaps, lcfs.Range{Off: off, Len: it.Off - off})
		}
		off = it.End()
	}
	if off < r.End() {
		gaps = append(gaps, lcfs.Range{Off: off, Len: r.End() - off})
	}
	return gaps
}

// Put sets the value of r, and returns the parts of other runs that it overwrites, as Cut does. An
// empty r changes nothing.
func (m *Map[V]) Put(r lcfs.Range, v V) []Item[V] {
	if r.Len <= 0 {
		return nil
	}
	gone := m.Cut(r)
	i, _ := m.findOverlapping(r)
	m.items = slices.Insert(m.items, i, Item[V]{r, v})
	return gone
}

// Cut removes r from the map, and returns the removed runs, trimmed to r, in ascending order. Runs
// that reach beyond r stay in the map, sliced.
func (m *Map[V]) Cut(r lcfs.Range) []Item[V] {
	i, j := m.findOverlapping(r)
	if i == j || r.Len <= 0 {
		return nil
	}
	gone := slices.Clone(m.items[i:j])
	var rest []Item[V]
	if f := gone[0]; f.Off < r.Off {
		rest = append(rest, clipItem(f, lcfs.Range{Off: f.Off, Len: r.Off - f.Off}))
	}
	if l := gone[len(gone)-1]; l.End() > r.End() {
		rest = append(rest, clipItem(l, lcfs.Range{Off: r.End(), Len: l.End() - r.End()}))
	}
	for k, g := range gone {
		if c := g.Intersect(r); c != g.Range {
			gone[k] = clipItem(g, c)
		}
	}
	m.items = slices.Replace(m.items, i, j, rest...)
	return gone
}

// CutAll is Cut for many ranges, ascending and disjoint. It shifts the later runs only once.
func (m *Map[V]) CutAll(list []lcfs.Range) (gone []Item[V]) {
	if len(list) == 0 {
		return nil
	}
	all := lcfs.Range{Off: list[0].Off, Len: list[len(list)-1].End() - list[0].Off}
	part := Map[V]{m.Cut(all)}
	for _, r := range list {
		gone = append(gone, part.Cut(r)...)
	}
	i, _ := m.findOverlapping(all)
	m.items = slices.Insert(m.items, i, part.items...)
	return gone
}

// Add inserts ascending runs, which must not overlap the map's runs.
func (m *Map[V]) Add(runs []Item[V]) {
	if len(runs) == 0 {
		return
	}
	i, _ := m.findOverlapping(runs[0].Range)
	behind := slices.Clone(m.items[i:])
	m.items = m.items[:i]
	for _, it := range runs {
		n := sort.Search(len(behind), func(i int) bool { return behind[i].Off > it.Off })
		m.items = append(append(m.items, behind[:n]...), it)
		behind = behind[n:]
	}
	m.items = append(m.items, behind...)
}

func clipItem[V Slicer[V]](it Item[V], r lcfs.Range) Item[V] {
	return Item[V]{r, it.Value.Slice(r.Off-it.Off, r.Len)}
}
