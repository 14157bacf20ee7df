package boltstore

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestPrefetchPages looks for rows, and for keys between them, in a tree of three levels.
// PrefetchPages must read only their leaves.
func TestPrefetchPages(t *testing.T) {
	s, err := OpenUnchecked(filepath.Join(t.TempDir(), "db"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var keys [][]byte
	err = s.Write(func(b Batch) error {
		for i := range uint64(20_000) {
			keys = append(keys, be.AppendUint64(nil, 2*i), be.AppendUint64(nil, 2*i+1))
			if err := b.Put(keys[2*i], make([]byte, 100)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	v, err := s.openView()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Release()
	f, err := os.Open(s.db.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	pages, err := readTree(f, nil)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	leaves := v.findLeaves(keys)
	for _, id := range leaves {
		for _, key := range pages.loadPage(id, pageLeaf).checkedKeys(nil, nil) {
			if _, ok := slices.BinarySearchFunc(keys, key, bytes.Compare); ok {
				found++
			}
		}
	}
	if found != len(keys)/2 || len(v.findLeaves(keys[7:8])) != 1 {
		t.Errorf("%d of %d rows were found, on %d pages", found, len(keys)/2, len(leaves))
	}
	s.PrefetchPages(keys[:2])
	if !s.recent.has(leaves[0]) || s.recent.has(leaves[1]) {
		t.Error("the prefetched page is not remembered, or other pages are")
	}
}
