package offsite

import (
	"context"
	"math/rand/v2"
	"sync/atomic"

	"lcfs/pkg/lcfs"
)

// verifier reads objects back.
type verifier struct {
	from     Destination
	buffers  buffers
	progress *Progress
	sample   map[Ref][]int64 // numbers of leaves
	read     atomic.Uint64   // bytes
}

// drawSample cuts the leaves of all objects into n equal parts, and draws one leaf from each.
func (v *verifier) drawSample(objects *table, n int64) {
	var total, first int64
	for e := range objects.all() {
		total += e.leafCount()
	}
	var drawn []int64
	for i := range n {
		if from, to := total*i/n, total*(i+1)/n; from < to {
			drawn = append(drawn, from+rand.N(to-from))
		}
	}
	v.sample = map[Ref][]int64{}
	for e := range objects.all() {
		for ; len(drawn) > 0 && drawn[0] < first+e.leafCount(); drawn = drawn[1:] {
			v.sample[e.Ref] = append(v.sample[e.Ref], drawn[0]-first)
		}
		first += e.leafCount()
	}
}

// verify reads a version of an object: whole, or its hashes and its leaves in the sample.
func (v *verifier) verify(ctx context.Context, name, version string, r Ref, whole bool) error {
	if leaves := v.sample[r]; !whole && r.leafCount() > 2*int64(len(leaves)) {
		v.countBytes(int64(len(leaves))*lcfs.LeafSize + r.leafCount()*hashSize)
		return verifyLeaves(ctx, v.from, name, version, r, leaves)
	}
	buffer, release := v.buffers.take(r)
	defer release()
	defer v.countBytes(int64(r.Length))
	return verifyObject(ctx, v.from, name, version, r, buffer)
}

func (v *verifier) countBytes(n int64) {
	v.read.Add(uint64(n))
	v.progress.addBytes(uint32(n))
}
