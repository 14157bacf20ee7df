package metadata

import (
	"math/rand/v2"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestExtentList compares the list with a plain slice.
func TestExtentList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var list extentList
	var want []meta.Extent
	for step := range 8000 {
		r := lcfs.Range{Off: random.Int64N(4000), Len: 1 + random.Int64N(3)}
		if step%1000 == 999 {
			list, r.Len = newExtentList(slices.Clone(want)), 2500
		}
		apart := func(e meta.Extent) bool { return e.Range().Intersect(r).Len == 0 }
		old := slices.DeleteFunc(slices.Clone(want), apart)
		if list.overlaps(r) != (len(old) > 0) || !slices.Equal(list.remove(r), old) {
			t.Fatalf("step %d: wrong extents in %v", step, r)
		}
		want = slices.DeleteFunc(want, func(e meta.Extent) bool { return !apart(e) })
		if e, at := (meta.Extent{Off: r.Off, Len: uint32(r.Len)}), 0; step%7 != 0 {
			for at < len(want) && want[at].Off < e.Off {
				at++
			}
			want = slices.Insert(want, at, e)
			list.insert(e)
		}
		if list.count != len(want) || !slices.Equal(slices.Collect(list.all()), want) ||
			slices.ContainsFunc(list.blocks, func(b []meta.Extent) bool { return len(b) > blockExtents }) {
			t.Fatalf("step %d: the list differs, or has too large a block", step)
		}
	}
}

// BenchmarkOverwritePage replaces one extent in a window that has one for each page.
func BenchmarkOverwritePage(b *testing.B) {
	const page = 4096
	var list extentList
	for off := int64(0); off < lcfs.WindowSize; off += page {
		list.insert(meta.Extent{Off: off, Len: page})
	}
	for b.Loop() {
		list.insert(list.remove(lcfs.Range{Off: rand.Int64N(lcfs.WindowSize), Len: 1})[0])
	}
}
