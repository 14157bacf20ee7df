package client

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
)

// mustCopy copies the chunk, and checks which servers the reader calls bad.
func (r *rig) mustCopy(local Local, bad string) {
	r.t.Helper()
	got, err := r.copyAll(local)
	r.want("copy", err, nil)
	r.want("bad", got, bad)
}

func TestLeafReader(t *testing.T) {
	inBubble(t, "reads runs", func(t *testing.T) {
		r := newRig(t, code32) // 8 leaves, in runs of 4
		r.mustCopy(nil, "[0 0 0 0 0]")
		r.want("reads", r.takeReadCounts(), "[1 2 1 0 0]")
		r.row.Replicas = r.row.Replicas[1:]
		r.mustCopy(nil, "[0 0 0 0 0]")
		r.want("reads without the first shard", r.takeReadCounts(), "[0 3 2 1 0]")
	})
	inBubble(t, "every shard is damaged and stale", func(t *testing.T) {
		r := newRig(t, code21)
		for i, f := range r.servers {
			f.flipBitInLeaf([]int{1, 0, 2}[i])
			r.row.Replicas[i].State = uint32(meta.ReplicaStale)
		}
		r.mustCopy(nil, "[1 1 0]")
	})
	inBubble(t, "leaves are unreadable", func(t *testing.T) {
		r := newRig(t, code21)
		r.servers[0].unreadable, r.servers[1].unreadable, r.servers[2].unreadable = leaf+1, 1, 2*leaf+1
		r.mustCopy(nil, "[0 0 0]")
	})
	inBubble(t, "a second copy of a parity shard is right", func(t *testing.T) {
		r := newRig(t, code22, 3, 3, 4)
		r.servers[0].flipBitInLeaf(1)
		r.mustCopy(nil, "[1 0 0]")
	})
	inBubble(t, "the row lags", func(t *testing.T) {
		r := newRig(t, code21, 3, 1)
		r.servers[0].replaceReplica(erasure.Whole)
		r.row.Replicas[0].State = uint32(meta.ReplicaCopying)
		r.mustCopy(nil, "[0 0]")
		r.servers[0].replaceReplica(3)
		r.row.Replicas[0].Shard = 1 << 20
		r.mustCopy(nil, "[0 0]")
	})
	inBubble(t, "there is no code", func(t *testing.T) {
		r := newRig(t, code21, erasure.Whole, erasure.Whole)
		r.row.Code = nil
		r.servers[0].flipBitInLeaf(4)
		r.servers[1].flipBitInLeaf(1)
		r.mustCopy(nil, "[1 0]")
	})
	inBubble(t, "a silent server is waited for once", func(t *testing.T) {
		r := newRig(t, code21)
		r.servers[0].hangs.Store(true)
		r.servers[2].flipBitInLeaf(1)
		start := time.Now()
		_, err := r.copyAll(nil)
		r.want("kind", lcfs.KindOf(err), lcfs.Unavailable)
		r.want("waits", time.Since(start)/readSilence, time.Duration(1))
	})
}

func TestLeafReaderUsesLocal(t *testing.T) {
	inBubble(t, "whole", func(t *testing.T) {
		r := newRig(t, code21, 3)
		local := r.newReplica(erasure.Whole)
		r.mustCopy(local, "[0]")
		r.want("reads", r.takeReadCounts(), "[0]")
		local.flipBitInLeaf(0)
		r.mustCopy(local, "[0]")
		r.want("reads with a bad leaf", r.takeReadCounts(), "[1]")
	})
	inBubble(t, "parity", func(t *testing.T) {
		r := newRig(t, code21, 2)
		r.mustCopy(r.newReplica(3), "[0]")
		r.want("reads", r.takeReadCounts(), "[3]")
	})
}

// TestRandomDamage checks that a copy succeeds exactly if enough shards have each leaf intact.
func TestRandomDamage(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 60 {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, code32)
			var damaged [3]int // for each leaf of a shard, in how many shards
			var sound []bool
			for _, f := range r.servers {
				sound = append(sound, true)
				for i := range (len(f.bytes) + leaf - 1) / leaf {
					if random.IntN(3) == 0 {
						f.bytes[i*leaf+random.IntN(1000)] ^= byte(1 + random.IntN(255))
						damaged[i]++
						sound[len(sound)-1] = false
					}
				}
			}
			want := lcfs.Other
			if max(damaged[0], damaged[1], damaged[2]) > 2 {
				want = lcfs.Corrupt
			}
			bad, err := r.copyAll(nil)
			if lcfs.KindOf(err) != want || (err == nil) != (want == lcfs.Other) {
				t.Errorf("damage %v: %v", damaged, err)
			}
			for i := range sound {
				if sound[i] && bad[1+2*i] != '0' && (err == nil || i < 3) {
					t.Errorf("sound %v, but bad %s", sound, bad)
				}
			}
		})
	}
}

func TestLeafReaderRefusesWrongRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, code21) // 4 leaves and 1000 bytes
		reader := r.NewLeafReader(r.row, merkle.BLAKE3, r.leaves, nil)
		for _, c := range [][2]int{{-1, leaf}, {0, 1000}, {4, 999}, {4, leaf}, {5, 1}, {1 << 48, leaf}} {
			r.want("kind", lcfs.KindOf(reader.Read(t.Context(), c[0], make([]byte, c[1]))), lcfs.Invalid)
		}
		reader = r.NewLeafReader(r.row, merkle.BLAKE3, r.leaves[1:], nil)
		r.want("kind", lcfs.KindOf(reader.Read(t.Context(), 0, make([]byte, leaf))), lcfs.Invalid)
	})
}

func TestCheckDecoding(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*rig)
		want   lcfs.Kind
	}{
		"all is well":          {func(*rig) {}, lcfs.Other},
		"a data shard missing": {func(r *rig) { r.row.Replicas = r.row.Replicas[1:] }, lcfs.Other},
		"P is wrong":           {func(r *rig) { r.servers[3].flipBitInLeaf(0) }, lcfs.Corrupt},
		"Q is wrong":           {func(r *rig) { r.servers[4].flipBitInLeaf(1) }, lcfs.Corrupt}, // for the last leaf
		"Q is a copy of P":     {func(r *rig) { r.servers[4].bytes = r.servers[3].bytes }, lcfs.Corrupt},
		"Q is still whole":     {func(r *rig) { r.servers[4].replaceReplica(erasure.Whole) }, lcfs.Corrupt},
		"Q is down":            {func(r *rig) { r.servers[4].down.Store(true) }, lcfs.Unavailable},
		"a data shard hangs":   {func(r *rig) { r.servers[0].hangs.Store(true) }, lcfs.Unavailable},
		"data is wrong":        {func(r *rig) { r.servers[1].flipBitInLeaf(0) }, lcfs.Corrupt},
		"no parity":            {func(r *rig) { r.row.Replicas = r.row.Replicas[:3] }, lcfs.Corrupt},
		"another root":         {func(r *rig) { r.row.Root[0]++ }, lcfs.Corrupt},
		"no code":              {func(r *rig) { r.row.Code = nil }, lcfs.Invalid},
	} {
		inBubble(t, name, func(t *testing.T) {
			r := newRig(t, code32)
			c.change(r)
			whole := r.addServer(erasure.Whole)
			if err := r.CheckDecoding(t.Context(), r.row); lcfs.KindOf(err) != c.want || (err == nil) != (c.want == 0) {
				t.Errorf("%v, want %v", err, c.want)
			}
			r.want("reads of the whole replica", whole.reads.Load(), int32(0))
		})
	}
}
