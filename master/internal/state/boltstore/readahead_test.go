package boltstore

import (
	"os"
	"path/filepath"
	"testing"
)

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
