package upkeep

import (
	"math/rand/v2"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const mib = 1 << 20

func TestMovePays(t *testing.T) {
	for name, c := range map[string]struct {
		Chunk
		want bool
	}{
		"full":                          {Chunk{60 * mib, 60 * mib, 0}, false},
		"a third garbage":               {Chunk{60 * mib, 40 * mib, 0}, false},
		"half garbage":                  {Chunk{60 * mib, 30 * mib, 0}, true},
		"half in snapshots":             {Chunk{60 * mib, 30 * mib, 30 * mib}, false},
		"two thirds in snapshots":       {Chunk{60 * mib, 20 * mib, 40 * mib}, true},
		"in snapshots that overlap":     {Chunk{60 * mib, 20 * mib, 400 * mib}, true},
		"only in snapshots":             {Chunk{60 * mib, 0, 60 * mib}, false},
		"small":                         {Chunk{5100, 5000, 0}, true},
		"small, and shared by clones":   {Chunk{5100, 10000, 0}, false},
		"the result of the least merge": {Chunk{mib, mib, 0}, false},
	} {
		if got := c.MovePays(); got != c.want {
			t.Errorf("a chunk that is %s: %v", name, got)
		}
	}
}

// alternate returns a run of 64 writes, each followed by the rest of a large extent.
func alternate(write meta.Extent, gap uint32) (run []meta.Extent) {
	var off int64
	for range 64 {
		for _, e := range []meta.Extent{write, {Len: gap, Sealed: mib}} {
			if e.Len > 0 {
				e.Off, off = off, off+int64(e.Len)
				run = append(run, e)
			}
		}
	}
	return run
}

func TestJoinPays(t *testing.T) {
	const never = Dormant + 1
	write := func(n uint32) meta.Extent { return meta.Extent{Len: n, Sealed: n} }
	with := func(e meta.Extent, change func(*meta.Extent)) meta.Extent { change(&e); return e }
	compress := func(e *meta.Extent) { e.Codec = meta.CodecSlots }
	for name, c := range map[string]struct {
		run  []meta.Extent
		from Rest
	}{
		"the lines of a log":         {alternate(write(100), 0), Busy},
		"a few lines":                {alternate(write(100), 0)[:fewSmall-1], never},
		"all pages":                  {alternate(write(page), 0), Resting},
		"two thirds of the pages":    {alternate(write(2*page), page), Resting},
		"the same with larger pages": {alternate(write(8*page), 4*page), Resting},
		"half of the pages":          {alternate(write(page), page), Dormant},
		"a byte in each page":        {alternate(write(1), page-1), Busy},
		"compressed pages":           {alternate(with(write(page), compress), 0), Resting},
		"compressed blocks":          {alternate(with(write(lcfs.BlockSize), compress), 0), never},
		"the pages of an origin":     {alternate(with(write(page), func(e *meta.Extent) { e.Origin[0] = 1 }), 0), never},
	} {
		for rest := Busy; rest <= Dormant; rest++ {
			if got := JoinPays(c.run, rest); got != (rest >= c.from) {
				t.Errorf("%s, at rest %d: %v", name, rest, got)
			}
		}
	}
}

func TestJoinPaysAfterMove(t *testing.T) {
	run := alternate(meta.Extent{Len: page, Sealed: page, Chunk: 1}, 2*page)
	for chunk, want := range []bool{true, false, false} {
		moves := func(e meta.Extent) bool { return e.Chunk == lcfs.ChunkID(chunk) }
		if got := JoinPaysAfterMove(run, moves); got != want {
			t.Errorf("if chunk %d moves: %v", chunk, got)
		}
	}
}

// TestJoinsAreBounded overwrites random pages, and joins whenever that pays.
func TestJoinsAreBounded(t *testing.T) {
	for _, size := range []uint32{page, 2 * page, 8 * page} {
		const pages = 100
		rnd, run := rand.New(rand.NewPCG(1, uint64(size))), make([]meta.Extent, pages)
		join := func() {
			for i := range run {
				run[i] = meta.Extent{Off: int64(i) * int64(size), Len: size, Sealed: pages * size}
			}
		}
		const writes = 10_000
		resealed := 0
		join()
		for range writes {
			run[rnd.IntN(pages)].Sealed = size
			if JoinPays(run, Resting) {
				resealed += pages
				join()
			}
		}
		if resealed == 0 || resealed > 2*writes {
			t.Errorf("%d writes of %d bytes have %d such pages resealed", writes, size, resealed)
		}
	}
}
