package filedata

import (
	"math/rand/v2"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// stridedReads is what the kernel asks for if a program reads length bytes at every step from off
// on.
func stridedReads(off, length, step int64, count int) (list []lcfs.Range) {
	for range count {
		first := off / page * page
		list = append(list, lcfs.Range{Off: first, Len: (off+length+page-1)/page*page - first})
		off += step
	}
	return list
}

// TestAhead has most of what programs read in some order asked for before they read it, and little
// else.
func TestAhead(t *testing.T) {
	const size, mib = 1 << 30, 1 << 20
	for name, programs := range map[string][][]lcfs.Range{
		"from the start":             {stridedReads(0, mib/8, mib/8, 512)},
		"from the middle":            {stridedReads(size/2, mib/8, mib/8, 512)},
		"backwards":                  {stridedReads(size/2, mib/8, -mib/8, 512)},
		"some of each MiB":           {stridedReads(0, mib/16, mib, 512)},
		"the same backwards":         {stridedReads(size-mib, mib/16, -mib, 512)},
		"a column of odd records":    {stridedReads(12_345, 50_000, 1_000_000, 512)},
		"eight, far from each other": eightReaders(size/8, 512),
		"eight, close together":      eightReaders(64*mib, 512),
	} {
		t.Run(name, func(t *testing.T) {
			var a readAhead
			asked, read, late := map[int64]bool{}, 0, 0
			for i := range programs[0] {
				for _, p := range programs {
					r := p[i]
					if p[1].Off == p[0].End() { // the kernel's requests may come in another order
						r = p[i^1]
					}
					for at := r.Off; at < r.End(); at += page {
						read++
						if !asked[at] {
							late++
							asked[at] = true
						}
					}
					for _, l := range a.noteRead(1, r, size, 64*mib, line{}) {
						for at := l.Off / page * page; at < l.End(); at += page {
							asked[at] = true
						}
					}
				}
			}
			if late > read/10 || len(asked) > read*3/2 {
				t.Errorf("of %d pages %d were not asked for before, and %d were in all", read, late, len(asked))
			}
		})
	}
}

func eightReaders(apart int64, count int) (programs [][]lcfs.Range) {
	for i := range int64(8) {
		programs = append(programs, stridedReads(i*apart, 128<<10, 128<<10, count))
	}
	return programs
}

// TestNotAhead has next to nothing fetched for reads all over a file, which may seem to be in order
// now and then.
func TestNotAhead(t *testing.T) {
	const size, count = 1 << 30, 100_000
	for seed := range uint64(4) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var a readAhead
		var sum int64
		for range count {
			r := lcfs.Range{Off: page * rnd.Int64N(size/page), Len: page}
			for _, l := range a.noteRead(1, r, size, 64<<20, line{}) {
				sum += l.Len
			}
		}
		if sum > count*page/10 {
			t.Errorf("seed %d: %d reads of a page have %d bytes fetched", seed, count, sum)
		}
	}
}

func TestAheadFollowsLine(t *testing.T) {
	for _, l := range []line{
		{RoundTrip: 50 * time.Millisecond, Rate: 10e6 / 8},
		{RoundTrip: 20 * time.Millisecond, Rate: 100e6 / 8},
		{RoundTrip: 150 * time.Millisecond, Rate: 1e9 / 8},
	} {
		var a readAhead
		var asked int64
		full := l.bytesIn(l.RoundTrip)
		for i, r := range stridedReads(0, unit, unit, 500) {
			for _, look := range a.noteRead(1, r, 1<<40, 256<<20, l) {
				asked = look.End()
			}
			if ahead := asked - r.End(); i > 200 && (ahead < full || ahead > 64*full+2*unit) {
				t.Fatalf("%d bytes ahead on a line that holds %d", ahead, full)
			}
		}
	}
}

// TestHeaderStartsNoPrefetch: a program that only learns a file's type must not fetch a whole unit.
func TestHeaderStartsNoPrefetch(t *testing.T) {
	var a readAhead
	if got := a.noteRead(1, lcfs.Range{Len: 4 * page}, 8<<20, 64<<20, line{}); got != nil {
		t.Errorf("the first read prefetches %v", got)
	}
	if got := a.noteRead(1, lcfs.Range{Off: 4 * page, Len: 4 * page}, 8<<20, 64<<20, line{}); got == nil {
		t.Error("the second read prefetches nothing")
	}
}

// TestPrefetchGrowsWithReads has the kernel's requests for programs that read only a file's start.
func TestPrefetchGrowsWithReads(t *testing.T) {
	const kib = 1 << 10
	for name, c := range map[string]struct {
		requests []int64
		most     int64
	}{
		"64 KiB at once":     {[]int64{128 * kib}, 128 * kib},
		"64 KiB, as a user":  {[]int64{64 * kib, 128 * kib}, 256 * kib},
		"256 KiB in two":     {[]int64{256 * kib, 512 * kib}, 1024 * kib},
		"4 KiB, and 4 again": {[]int64{16 * kib, 32 * kib}, 128 * kib},
	} {
		for _, size := range []int64{900 * kib, 8 << 20} {
			var a readAhead
			var off, fetched int64
			for _, length := range c.requests {
				for _, look := range a.noteRead(1, lcfs.Range{Off: off, Len: length}, size, 64<<20, line{}) {
					fetched = max(fetched, look.End())
				}
				off += length
			}
			if fetched > c.most {
				t.Errorf("%s, of %d bytes: the prefetch ends at %d, want at most %d", name, size, fetched, c.most)
			}
		}
	}
}
