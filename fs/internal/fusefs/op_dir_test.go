package fusefs

import (
	"math"
	"testing"

	"lcfs/fs/internal/metadata"
)

// TestFitting has a program ask for as many names as it can at once: masters tell of 4,096.
func TestFitting(t *testing.T) {
	if n := countFittingEntries(make([]metadata.Entry, 10_000), maxWrite); n > 4096 || n == 0 {
		t.Errorf("an answer has %d names", n)
	}
}

// TestOffsets has a program read on behind each name of a directory, of which some have cookies
// that begin alike.
func TestOffsets(t *testing.T) {
	for _, end := range []bool{true, false} {
		w := metadata.DirCursor{From: 3, End: end}
		for _, cookie := range []uint64{1<<31 + 3, 1<<31 + 4, 1 << 32, 2 << 32, 3 << 32, 4 << 32, 5 << 32, 5<<32 + 7,
			5<<32 + 8, 6<<32 - 1, 6 << 32, 1<<62 + 1, math.MaxInt64 - 1, math.MaxInt64} {
			w.Page = append(w.Page, metadata.Entry{Cookie: cookie})
		}
		setOffsets(&w)
		for i, e := range w.Page {
			if at := cookieAt(e.Off); !w.Has(at) || len(w.Behind(at)) != len(w.Page)-i-1 {
				t.Errorf("end %v: behind name %d, at %#x, are %d names", end, i, e.Off, len(w.Behind(at)))
			}
		}
		if e := w.Page[4]; e.Off >= shortOffsets {
			t.Errorf("a program of 32 bits has no room for the offset %#x", e.Off)
		}
	}
}
