package ranges

import (
	"math/rand/v2"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

// run is a value whose byte i, counted from the run's beginning, is base+i.
type run int64

func (r run) Slice(off, _ int64) run { return r + run(off) }

// TestModel compares random changes with an array.
func TestModel(t *testing.T) {
	const size = 200
	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var m Map[run]
		var model [size]int64
		next := int64(1)
		for range 300 {
			r := lcfs.Range{Off: rnd.Int64N(size)}
			r.Len = rnd.Int64N(min(40, size-r.Off) + 1)
			before := model
			var gone []Item[run]
			switch rnd.IntN(4) {
			case 0:
				gone = m.Cut(r)
				clear(model[r.Off:r.End()])
			case 1: // two parts out and in again
				if r.Len < 3 {
					continue
				}
				same, n := Map[run]{slices.Clone(m.items)}, r.Len/3
				list := []lcfs.Range{{Off: r.Off, Len: n}, {Off: r.End() - n, Len: n}}
				taken, want := m.CutAll(list), append(same.Cut(list[0]), same.Cut(list[1])...)
				if !slices.Equal(taken, want) || !slices.Equal(m.items, same.items) {
					t.Fatalf("seed %d: %v taken at once, %v one by one", seed, taken, want)
				}
				m.Add(taken)
				same = Map[run]{slices.Clone(m.items)}
				gone = same.Cut(r)
			default:
				gone = m.Put(r, run(next))
				for i := range r.Len {
					model[r.Off+i] = next + i
				}
				next += r.Len
			}
			compareWithModel(t, seed, m.All(), model[:], lcfs.Range{Len: size})
			compareWithModel(t, seed, gone, before[:], r)
			q := lcfs.Range{Off: r.Off / 2, Len: r.Len + 20}
			for _, g := range m.Gaps(q) {
				for i := g.Off; i < min(size, g.End()); i++ {
					if model[i] != 0 {
						t.Fatalf("seed %d: %d lies in a gap of %v", seed, i, q)
					}
				}
			}
			if b := m.Before(r.Off); b != nil && b.End() != r.Off {
				t.Fatalf("seed %d: Before(%d) = %v", seed, r.Off, b.Range)
			} else if b == nil && r.Off > 0 && model[r.Off-1] != 0 &&
				(r.Off == size || model[r.Off] != model[r.Off-1]+1) {
				t.Fatalf("seed %d: nothing before %d", seed, r.Off)
			}
		}
	}
}

// compareWithModel compares items with the part r of the model; both must say the same of each
// offset.
func compareWithModel(t *testing.T, seed uint64, items []Item[run], model []int64, r lcfs.Range) {
	t.Helper()
	got := make([]int64, len(model))
	last := int64(-1)
	for _, it := range items {
		if it.Off < last || it.Len <= 0 {
			t.Fatalf("seed %d: runs overlap or are empty: %v", seed, items)
		}
		last = it.End()
		for i := range it.Len {
			got[it.Off+i] = int64(it.Value) + i
		}
	}
	for i := range model {
		want := model[i]
		if int64(i) < r.Off || int64(i) >= r.End() {
			want = 0
		}
		if got[i] != want {
			t.Fatalf("seed %d: offset %d has %d, want %d", seed, i, got[i], want)
		}
	}
}
