package state

import (
	"maps"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// allowSlots lets the workload of an odd seed compress extents from now on, and take all kinds of
// snapshots.
func (w *workload) allowSlots(seed uint64) {
	if seed%2 == 1 {
		w.mustApply(RaiseTo(NewestVersion))
		w.open = Chunk{} // the command has closed it
		w.compressMostExtents()
	}
}

// compressMostExtents fails the test at its end, unless some extents have shrunk.
func (w *workload) compressMostExtents() {
	w.compresses = true
	w.t.Cleanup(func() {
		if w.shrunk == 0 {
			w.t.Error("no extent has shrunk")
		}
	})
}

// maybeCompress may give an extent slots, and make it a slice of a longer run.
func (w *workload) maybeCompress(e meta.Extent) meta.Extent {
	if !w.compresses || w.rnd.IntN(4) == 0 {
		return e
	}
	e.Codec, e.Flags, e.Epoch = meta.CodecSlots, uint8(1+w.rnd.IntN(1+int(e.Len)/1024)), w.rnd.Uint32N(3)
	if e.Sealed = e.Len; w.rnd.IntN(3) == 0 {
		e.Sealed += w.rnd.Uint32N(3 * lcfs.BlockSize)
	}
	if e.Weight() < int64(e.Len) {
		w.shrunk++
	}
	return e
}

// randomLength returns a length of up to most bytes, or one that is longer by the smallest slot.
func (w *workload) randomLength(most uint32) uint32 {
	if w.compresses && w.rnd.IntN(2) == 0 {
		return meta.SlotUnit + 1 + w.rnd.Uint32N(most)
	}
	return 1 + w.rnd.Uint32N(most)
}

// checkSaved recomputes the table tSaved.
func (c *census) checkSaved(t testing.TB) {
	t.Helper()
	want := map[lcfs.ProjectID]int64{}
	for ino, extents := range c.extents {
		for _, e := range extents {
			if saved := int64(e.Len) - e.Weight(); saved != 0 {
				want[c.projectOf(ino)] += saved
			}
		}
	}
	if !maps.Equal(c.saved, want) {
		t.Errorf("the projects have saved %v, want %v", c.saved, want)
	}
}
