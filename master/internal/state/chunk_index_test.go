package state

import (
	"fmt"
	"maps"
	"math/bits"
	"testing"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// indexRows are the rows of chunk_index.go and chunk_sweep.go, to compare with what follows from
// the others.
type indexRows struct {
	totals totals
	have   map[string]string
	uses   map[string]uint32
	turns  map[lcfs.ServerID]ServerTransition
}

func newIndexRows(m *Machine) *indexRows {
	return &indexRows{totals: m.totals, have: map[string]string{}, uses: map[string]uint32{},
		turns: map[lcfs.ServerID]ServerTransition{}}
}

func (x *indexRows) add(key, val []byte) {
	switch table(key[0]) {
	case tClass, tUses, tRangeSum, tOpenOn:
		x.have[string(key)] = fmt.Sprintf("%x", val)
	case tTransition:
		u := mustParse(key, val, parseRecord[ServerTransition])
		x.turns[u.Server] = u
	case meta.Extents:
		at := meta.ExtentKey{Ino: lcfs.Ino(idAtEndOfKey(key[:len(key)-8])), Off: int64(idAtEndOfKey(key))}
		if at.Ino < x.totals.UsesTo.Ino || at.Ino == x.totals.UsesTo.Ino && at.Off <= x.totals.UsesTo.Off {
			e := mustParse(key, val, meta.ParseExtent)
			x.uses[string(usesKey(e.Chunk, at.Ino, uint32(at.Off/lcfs.WindowSize)))]++
		}
	}
}

// lossesUntilUnreadable returns the fewest live servers whose loss makes a chunk unreadable.
func (x *indexRows) lossesUntilUnreadable(c *Chunk, alive map[lcfs.ServerID]bool) int {
	var held []erasure.Shard
	for _, r := range c.Replicas {
		is := alive[r.Server]
		if u, ok := x.turns[r.Server]; ok {
			if is = u.Was; c.ID <= u.At {
				is = u.Is
			}
		}
		if is && r.Has() {
			held = append(held, r.Shard)
		}
	}
	return min(fatalLosses(c.Code.Data, held), lcfs.MaxReplicas)
}

// fatalLosses tries every set of losses, and returns the size of the smallest that leaves neither a
// whole replica nor k different shards.
func fatalLosses(k uint8, held []erasure.Shard) int {
	fewest := len(held)
	for lost := range uint(1) << len(held) {
		var left uint // a bit for each shard
		for i, s := range held {
			left |= (^lost >> i & 1) << s
		}
		if left == 0 || left&1 == 0 && bits.OnesCount(left) < int(k) {
			fewest = min(fewest, bits.OnesCount(lost))
		}
	}
	return fewest
}

func (x *indexRows) check(t testing.TB, chunks []Chunk, alive map[lcfs.ServerID]bool) {
	t.Helper()
	want := map[string]string{}
	for k, n := range x.uses {
		want[k] = fmt.Sprintf("%x", be.AppendUint32([]byte{version}, n))
	}
	held := map[string]*HeldRange{}
	flag := func(key []byte) { want[string(key)] = fmt.Sprintf("%x", present) }
	for i := range chunks {
		c := &chunks[i]
		checkCode(t, c, x.totals.format)
		if x.totals.format < indexedFormat || c.ID > x.totals.Indexed {
			continue
		}
		if c.State != ChunkDoomed {
			flag(classKey(LevelClass(c.Rule(), x.lossesUntilUnreadable(c, alive)), c.ID))
		}
		if c.hasCopyingOrStaleReplica() {
			flag(classKey(ClassUneven, c.ID))
		}
		if c.Coded() && c.State != ChunkDoomed {
			flag(classKey(ClassCoded, c.ID))
		}
		if d := c.garbageClass(); d != 0 {
			flag(classKey(d, c.ID))
		}
		for _, r := range c.Replicas {
			k := string(rangeKey(r.Server, meta.RangeOf(c.ID)))
			if held[k] == nil {
				held[k] = &HeldRange{}
			}
			if r.State == ReplicaGood && c.State == ChunkClosed {
				held[k].Good++
				held[k].Sum += meta.ShardSum(meta.ReplicaSum(c.ID, r.Epoch, c.Length, c.Root), uint8(r.Shard))
			} else {
				held[k].Other++
			}
			if c.State == ChunkOpen {
				flag(serverChunkKey(tOpenOn, r.Server, c.ID))
			}
		}
	}
	for k, h := range held {
		want[k] = fmt.Sprintf("%x", encodeRecord(nil, h))
	}
	if !maps.Equal(want, x.have) {
		for k, v := range want {
			if x.have[k] != v {
				t.Errorf("index row %q is %q, want %q", k, x.have[k], v)
			}
		}
		for k := range x.have {
			if want[k] == "" {
				t.Errorf("index row %q should not be there", k)
			}
		}
	}
	if int(x.totals.Transitions) != len(x.turns) {
		t.Errorf("%d servers whose change is being told, %d counted", len(x.turns), x.totals.Transitions)
	}
}
