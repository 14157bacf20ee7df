package boltstore

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestVerifyDamagedKey flips each low bit of each key in turn. Verify must report the damage, also
// if one of its steps ends at that key.
func TestVerifyDamagedKey(t *testing.T) {
	const rows = 40 // three leaves
	path := buildStoreFile(t, rows).Name()
	s, err := Open(path, false)
	must(t, err)
	defer s.Close()
	whole, err := os.ReadFile(path)
	must(t, err)
	for row := range uint64(rows) {
		key := be.AppendUint64([]byte("inode"), row)
		at := bytes.Index(whole, key) + len(key) - 1 // Builder writes the leaves before their branch
		for bit := range 8 {
			_, err := s.file.WriteAt([]byte{whole[at] ^ 1<<bit}, int64(at))
			must(t, err)
			for _, limit := range []int{1, 2, 7, rows} {
				s.seen, s.seenSum, err = nil, 0, nil
				for step, more := 0, true; more && step <= rows; step++ {
					more, err = s.Verify(limit)
				}
				if lcfs.KindOf(err) != lcfs.Corrupt {
					t.Fatalf("bit %d of key %d, in steps of %d rows: %v", bit, row, limit, err)
				}
			}
		}
		_, err := s.file.WriteAt(whole[at:at+1], int64(at))
		must(t, err)
	}
	s.seen, s.seenSum = nil, 0
	if more, err := s.Verify(rows); more || err != nil {
		t.Errorf("without damage: %v, %v", more, err)
	}
}

// TestVerifyAfterDeletion deletes the last row, at which the next step of Verify begins. That is no
// damage.
func TestVerifyAfterDeletion(t *testing.T) {
	const rows = 40
	s, err := Open(buildStoreFile(t, rows).Name(), false)
	must(t, err)
	defer s.Close()
	_, err = s.Verify(rows - 1)
	must(t, err)
	must(t, s.Write(func(b Batch) error { return b.Delete(s.seen) }))
	if more, err := s.Verify(1); more || err != nil {
		t.Errorf("behind the last row: %v, %v", more, err)
	}
}

// TestVerifyBetweenLeaves begins a step of Verify at a key that has no row, as after a deletion. A
// smaller key in the next leaf is damage. The test commits nothing: bbolt would put the branch,
// which repeats keys of the leaves, into any free page.
func TestVerifyBetweenLeaves(t *testing.T) {
	path := buildStoreFile(t, os.Getpagesize()/100).Name() // more than two leaves
	s, err := Open(path, false)
	must(t, err)
	defer s.Close()
	whole, err := os.ReadFile(path)
	must(t, err)
	find := func(row uint64) int { return bytes.Index(whole, be.AppendUint64([]byte("inode"), row)) }
	first := uint64(1) // of the second leaf
	for find(first)/s.page == find(0)/s.page {
		first++
	}
	_, err = s.file.WriteAt([]byte("a"), int64(find(first)))
	must(t, err)
	s.seen = append(be.AppendUint64([]byte("inode"), first-1), 0)
	if _, err := s.Verify(1); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("a smaller key begins the next leaf: %v", err)
	}
	v, err := s.Read()
	must(t, err)
	defer v.Release()
	if err := catchPanic(func() { v.Seek(s.seen) }); err == nil || err.Error() != ErrDamaged.Error() {
		t.Errorf("Seek finds the smaller key: %v", err)
	}
}

// TestAhead counts how often the kernel is asked for pages, and for how many.
func TestAhead(t *testing.T) {
	const pages = 10_000
	page := uintptr(os.Getpagesize())
	for _, test := range []struct {
		name        string
		step        uintptr // from one leaf to the next, in pages
		asked, most uintptr
	}{
		{"in order", 1, pages/(maxAhead/page) + 10, pages + maxAhead/page},
		{"with gaps", 2, 2*pages/(maxAhead/page) + 10, 2*pages + maxAhead/page},
		{"in no order", pages - 7777, pages, pages},
	} {
		var a readAhead
		asked, all, place := uintptr(0), uintptr(0), uintptr(0)
		for range pages {
			for row := range uintptr(3) {
				if at, size := a.rangeToPrefetch((1<<20+place)*page + 16 + row*100); size > 0 {
					asked, all = asked+1, all+size/page
					if at != (1<<20+place)*page {
						t.Fatalf("%s: asked for %#x, where page %d is read", test.name, at, place)
					}
				}
			}
			if place += test.step; test.step > 2 {
				place %= pages
			}
		}
		if asked > test.asked || all > test.most {
			t.Errorf("%s: asked %d times, for %d pages of %d", test.name, asked, all, pages)
		}
	}
}

// TestReadAhead scans many rows that lie in order, as a raft snapshot does.
func TestReadAhead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	b, err := NewBuilder(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(10_000) {
		if err := b.Put(be.AppendUint64(nil, i), make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Finish(); err != nil {
		t.Fatal(err)
	}
	s, err := OpenUnchecked(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	v, err := s.Read()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Release()
	c := v.Seek(nil).(*boltCursor)
	for c.key != nil {
		c.Next()
	}
	if pages := c.ahead.size / uintptr(os.Getpagesize()); pages < 64 {
		t.Errorf("the kernel was asked for %d pages at a time", pages)
	}
}
