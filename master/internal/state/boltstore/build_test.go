package boltstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lcfs/pkg/lcfs"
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
		s, err := Open(path)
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
		if s, err = Open(path); err != nil {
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

// longKey returns keys of which a page takes three, so that few rows make many levels.
func longKey(i int) []byte { return fmt.Appendf(nil, "%04d%0*d", i, os.Getpagesize()*27/100, 0) }

// buildLongKeys builds a store of n rows. It calls beforeEnd after the last row.
func buildLongKeys(t *testing.T, n int, beforeEnd func(*Builder) error) (path string) {
	path = filepath.Join(t.TempDir(), "db")
	b, err := NewBuilder(path)
	for i := 0; i < n && err == nil; i++ {
		err = b.Put(longKey(i), []byte("value"))
	}
	if err == nil {
		err = errors.Join(beforeEnd(b), b.Finish())
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// deleteLastRows deletes the last six rows one by one, checks the others and closes the store.
func deleteLastRows(t *testing.T, s *Store, n int) {
	t.Helper()
	defer s.Close()
	left := max(0, n-6)
	for i := n - 1; i >= left; i-- {
		var err error
		panicked := catchPanic(func() { err = s.Write(func(b Batch) error { return b.Delete(longKey(i)) }) })
		if err = errors.Join(err, panicked); err != nil {
			t.Fatalf("delete row %d of %d: %v", i, n, err)
		}
	}
	v, err := s.Read()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Release()
	for i := range n {
		if got := v.Get(longKey(i)); (string(got) == "value") != (i < left) {
			t.Fatalf("row %d of %d has %q", i, n, got)
		}
	}
}

// TestBuilderEndsAnywhere ends the rows at each place of a tree with up to five levels. bbolt must
// be able to shrink the last leaves.
func TestBuilderEndsAnywhere(t *testing.T) {
	for n := range 100 {
		path := buildLongKeys(t, n, func(*Builder) error { return nil })
		if tree, err := checkFile(path); err != nil || tree.lone.Load() {
			t.Errorf("%d rows: a branch has only one child, or: %v", n, err)
		}
		s, err := OpenUnchecked(path)
		if err != nil {
			t.Fatal(err)
		}
		deleteLastRows(t, s, n)
	}
}

// TestOldBranchWithOneChild opens stores as 0.4 has built them. The rebuilt file must not hide
// damage, and a full disk must not stop the start.
func TestOldBranchWithOneChild(t *testing.T) {
	const n = 29
	build := func(level int) string {
		return buildLongKeys(t, n, func(b *Builder) error { return b.finishPage(level) })
	}
	for _, level := range []int{1, 2} {
		for _, hasSavedSums := range []bool{true, false} {
			path, owner := build(level), cmp.Or(os.Geteuid(), 1) // root opens another user's file
			if err := os.Chown(path, owner, -1); err != nil {
				t.Fatal(err)
			}
			if hasSavedSums {
				saveSums(t, path)
			}
			s, err := Open(path)
			if err != nil {
				t.Fatal(err)
			}
			var now syscall.Stat_t
			if err := syscall.Stat(path, &now); err != nil || int(now.Uid) != owner || s.NeedsRebuild() {
				t.Errorf("the owner is %d, want %d; a rebuild is missing: %v; %v", now.Uid, owner, s.NeedsRebuild(), err)
			}
			deleteLastRows(t, s, n)
			if tree, err := checkFile(path); err != nil || tree.lone.Load() {
				t.Errorf("level %d: a branch still has only one child, or: %v", level, err)
			}
		}
	}

	path := build(1)
	saveSums(t, path)
	content, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, bytes.Replace(content, longKey(10), longKey(11), 1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); !errors.Is(err, ErrDamaged) {
		t.Errorf("a damaged row, with saved sums: %v", err)
	}
	if _, err := Open(path); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("a damaged row: %v", err)
	}

	path = build(1)
	if err := os.Symlink("/dev/full", path+NewSuffix); err != nil {
		t.Fatal(err)
	}
	s, err := Open(path)
	if err != nil || !s.NeedsRebuild() {
		t.Fatal("without room for a copy:", err)
	}
	deleteLastRows(t, s, 0)
	if _, err := os.Lstat(path + NewSuffix); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the unfinished copy stays: %v", err)
	}
}
