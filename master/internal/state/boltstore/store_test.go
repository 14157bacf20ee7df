package boltstore

import (
	"math/rand/v2"
	"path/filepath"
	"testing"
)

// TestPagesAreFilled adds rows in many transactions, which rewrite fewer pages if these are full.
func TestPagesAreFilled(t *testing.T) {
	random, next := rand.New(rand.NewPCG(1, 2)), uint64(0)
	for name, c := range map[string]struct {
		key   func() uint64
		least float64
	}{"in order": {func() uint64 { next++; return next }, 0.8}, "at random": {random.Uint64, 0.55}} {
		s, err := OpenUnchecked(filepath.Join(t.TempDir(), "db"))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		const transactions, rows, size = 20, 2000, 100
		for range transactions {
			err := s.Write(func(b Batch) (err error) {
				for i := 0; i < rows && err == nil; i++ {
					err = b.Put(be.AppendUint64(nil, c.key()), make([]byte, size))
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := transactions * rows * (pageElement + 8 + size) / float64(s.Used()); got < c.least {
			t.Errorf("rows %s fill %.2f of their pages, want %.2f", name, got, c.least)
		}
	}
}
