package store

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

// TestReadAndCheck: the reads of a copy prove a replica only if they have seen all of it, intact.
func TestReadAndCheck(t *testing.T) { synctest.Test(t, testReadAndCheck) }

func testReadAndCheck(t *testing.T) {
	const step = 8 * lcfs.LeafSize // the third step has the rest
	h := newStore(t)
	for id, k := range []struct {
		what    string
		steps   []int
		between func(*Replica)
		proven  bool
	}{
		{"all in order", []int{0, 1, 2}, nil, true},
		{"a second attempt", []int{0, 1, 0, 1, 2}, nil, true},
		{"without the start", []int{1, 2}, nil, false},
		{"without the middle", []int{0, 2}, nil, false},
		{"without the end", []int{0, 1}, nil, false},
		{"damaged", []int{0, 1, 2}, func(r *Replica) { damageFile(t, r.dataFile(), step+5) }, false},
		{"too slow", []int{0, 1, 2}, func(*Replica) { time.Sleep(copyCheckLife + time.Second) }, false},
		{"moved meanwhile", []int{0, 1, 2}, func(r *Replica) { r.moves.Add(1) }, false},
	} {
		c := h.writeChunks(lcfs.ChunkID(id+1), 1)[0]
		r, err := h.Get(c.Chunk)
		check(t, err)
		for n, i := range k.steps {
			want := c.bytes[i*step : min(i*step+step, len(c.bytes))]
			got := r.ReadAndCheck(uint32(i*step), uint32(len(want)), time.Hour)
			if k.proven && !bytes.Equal(got, want) {
				t.Errorf("%s: step %d has other bytes", k.what, i)
			}
			if n == 0 && k.between != nil {
				k.between(r)
			}
		}
		if r.Proven(time.Hour) != k.proven {
			t.Errorf("%s: proven is not %v", k.what, k.proven)
		}
		if k.proven && r.ReadAndCheck(0, step, time.Hour) != nil {
			t.Errorf("%s: a proven replica is checked again", k.what)
		}
	}
}
