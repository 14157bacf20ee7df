package boltstore

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
)

// TestBuilder makes stores of one to three levels, with rows of more than a page, and has bbolt and
// the check read them, and bbolt change them.
func TestBuilder(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 100, 6000} {
		path := filepath.Join(t.TempDir(), "db")
		b, err := NewBuilder(path)
		if err != nil {
			t.Fatal(err)
		}
		row := func(i int) (key, val []byte) {
			return fmt.Appendf(nil, "%d%0*d", i, 1+i%50, 0), bytes.Repeat([]byte{1, byte(i)}, 1+i*i%(100+i%7/6*9000))
		}
		for i := range n {
			if err := b.Put(row(1e6 + i)); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Finish(); err != nil {
			t.Fatal(err)
		}
		s, err := Open(path, true)
		if err != nil {
			t.Fatalf("%d rows: %v", n, err)
		}
		if err := s.Write(func(b Batch) error {
			for i := 0; i < n; i += 3 {
				key, _ := row(1e6 + i)
				if err := b.Delete(key); err != nil {
					return err
				}
			}
			return b.Put([]byte("x"), []byte("y"))
		}); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err = Open(path, true); err != nil {
			t.Fatalf("%d rows, changed: %v", n, err)
		}
		v, err := s.Read()
		if err != nil {
			t.Fatal(err)
		}
		c := v.Seek(nil)
		for i := range n {
			if i%3 == 0 {
				continue
			}
			key, val := c.Row()
			if k, want := row(1e6 + i); !bytes.Equal(key, k) || !bytes.Equal(val, want) {
				t.Fatalf("%d rows: got %q in the place of %q", n, key, k)
			}
			c.Next()
		}
		v.Release()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
