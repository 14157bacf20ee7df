package state

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestDamagedFile changes a bit anywhere in the file, or cuts it off: it is either put aside, or
// nothing was in that place.
func TestDamagedFile(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorkload(t, 7)
	for range 2000 {
		w.step()
	}
	dir, want, applied := w.m.cfg.Dir, digestRows(w.m), w.m.AppliedIndex()
	if err := w.m.Close(); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(filepath.Join(dir, fileName))
	if err != nil {
		t.Fatal(err)
	}
	whole = whole[:len(bytes.TrimRight(whole, "\x00"))+64<<10] // bbolt has made room for more
	if err := os.WriteFile(filepath.Join(dir, fileName), withRenamedSumBucket(whole), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := boltstore.Open(filepath.Join(dir, fileName)); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("without the sum: %v", err)
	}
	rnd, found := rand.New(rand.NewPCG(7, 0)), 0
	for i := 0; i < 300 || found < 100; i++ {
		// how many bytes of the file mean something depends on when it was written
		if i == 3000 {
			t.Fatalf("only %d of %d changes were found", found, i)
		}
		at := rnd.IntN(len(whole))
		b := withBitFlipped(whole, at)
		if i%10 == 0 {
			b = whole[:at]
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, fileName), b, 0o600); err != nil {
			t.Fatal(err)
		}
		m := openTest(t, dir)
		_, err := os.Stat(filepath.Join(dir, fileName+damagedSuffix))
		switch {
		case err == nil && m.AppliedIndex() == 0:
			found++
		case err != nil && at < 2*os.Getpagesize() && m.AppliedIndex() < applied:
			// one of bbolt's two headers is damaged: the other has the state before the last write,
			// and the log what came since
		case err == nil || m.AppliedIndex() != applied || digestRows(m) != want:
			t.Errorf("byte %d of %d: entry %d is applied, want %d", at, len(whole), m.AppliedIndex(), applied)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// withRenamedSumBucket gives the file another name for the bucket with the sum, which stands behind
// the other's name and header.
func withRenamedSumBucket(whole []byte) []byte {
	b := slices.Clone(whole)
	for i := range len(b) - 23 {
		if string(b[i:i+4]) == "rows" && string(b[i+20:i+23]) == "sum" {
			b[i+21]++
		}
	}
	return b
}

// buildStoreDir returns the directory of a store with n rows like those of inodes.
func buildStoreDir(t testing.TB, n int) (dir string) {
	dir = t.TempDir()
	b, err := boltstore.NewBuilder(filepath.Join(dir, fileName))
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if err := b.Put(meta.Inodes.Key(lcfs.Ino(i)), make([]byte, 244)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Finish(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// BenchmarkGrowthJoin fills the state of a master from a snapshot, as when it joins.
func BenchmarkGrowthJoin(b *testing.B) {
	for _, n := range []int{50_000, 500_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			from := openTest(b, buildStoreDir(b, n))
			s, err := from.Snapshot()
			if err != nil {
				b.Fatal(err)
			}
			var rows bytes.Buffer
			if err := s.Stream(&rows); err != nil {
				b.Fatal(err)
			}
			s.Release()
			m := openTest(b, b.TempDir())
			for b.Loop() {
				if err := m.Restore(bytes.NewReader(rows.Bytes())); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/unit")
			if err := errors.Join(m.Close(), from.Close()); err != nil {
				b.Fatal(err)
			}
		})
	}
}
