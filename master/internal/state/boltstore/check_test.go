package boltstore

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/bbolt/version"

	"lcfs/pkg/lcfs"
)

// checkedVersions lists the releases of bbolt whose source was compared with this package.
var checkedVersions = map[string]bool{"1.5.1": true}

// TestBboltVersion fails when go.mod names a release of bbolt that has not been checked.
func TestBboltVersion(t *testing.T) {
	mod, err := os.ReadFile("../../../../go.mod")
	must(t, err)
	named := 0
	for line := range strings.Lines(string(mod)) {
		if _, v, ok := strings.Cut(strings.TrimSpace(line), "go.etcd.io/bbolt "); ok {
			if named++; !checkedVersions[strings.TrimPrefix(v, "v")] || !checkedVersions[version.Version] {
				t.Errorf("go.mod names bbolt %s, and %s is linked: compare its source with this package as "+
					"docs/internals/adr/0010 says, then add it to checkedVersions", v, version.Version)
			}
		}
	}
	if named == 0 {
		t.Error("go.mod does not name bbolt")
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func rowsOf(t *testing.T, s *Store) map[string]string {
	v, err := s.Read()
	must(t, err)
	defer v.Release()
	rows := map[string]string{}
	for c := v.Seek(nil); ; c.Next() {
		key, val := c.Row()
		if key == nil {
			return rows
		}
		rows[string(key)] = string(val)
	}
}

// writeRandomRows puts and deletes random rows, some longer than a page, in several transactions.
// It closes the store and returns its rows.
func writeRandomRows(t *testing.T, s *Store, transactions int) map[string]string {
	rnd, rows := rand.New(rand.NewPCG(8, 0)), map[string]string{}
	for range transactions {
		must(t, s.Write(func(b Batch) (err error) {
			for range 200 {
				key := fmt.Sprint(rnd.IntN(1000))
				if rnd.IntN(3) == 0 {
					delete(rows, key)
					err = errors.Join(err, b.Delete([]byte(key)))
				} else {
					rows[key] = strings.Repeat("v", 1+rnd.IntN(200+rnd.IntN(20)/19*20_000))
					err = errors.Join(err, b.Put([]byte(key), []byte(rows[key])))
				}
			}
			return err
		}))
	}
	must(t, s.Close())
	return rows
}

// TestFreePages has bbolt check the free list that Open has written.
func TestFreePages(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s, err := Open(path)
	must(t, err)
	want := writeRandomRows(t, s, 15)
	for _, hasSavedSums := range []bool{false, true} {
		s, err := Open(path)
		must(t, err)
		if n := s.db.Stats().FreePageN; n < 10 {
			t.Errorf("%d free pages: this tries nothing", n)
		}
		must(t, s.db.View(func(tx *bbolt.Tx) error {
			for err := range tx.Check() {
				t.Errorf("with saved sums: %v: %v", hasSavedSums, err)
			}
			return nil
		}))
		if !maps.Equal(rowsOf(t, s), want) {
			t.Error("other rows")
		}
		must(t, errors.Join(s.SaveSums(), s.Close()))
	}
}

// TestSmallerPages opens a file from a machine with smaller pages. The last transaction must
// survive, whichever of the two headers has it.
func TestSmallerPages(t *testing.T) {
	for _, transactions := range []int{2, 3} {
		path := filepath.Join(t.TempDir(), "db")
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: os.Getpagesize() / 2})
		must(t, err)
		must(t, db.Close())
		s, err := OpenUnchecked(path)
		must(t, err)
		want := writeRandomRows(t, s, transactions)
		s, err = Open(path)
		must(t, err)
		if !maps.Equal(rowsOf(t, s), want) {
			t.Errorf("other rows after %d transactions", transactions)
		}
		must(t, s.Close())
	}
}

// TestUnknownFormat opens a file whose headers name another version of bbolt's format. That is no
// damage, and the file must stay as it is.
func TestUnknownFormat(t *testing.T) {
	path := buildStoreFile(t, 100).Name()
	newer, err := os.ReadFile(path)
	must(t, err)
	for _, h := range [][]byte{newer, newer[os.Getpagesize():]} {
		native.PutUint32(h[20:], formatVersion+1)
		sum := fnv.New64a()
		_, _ = sum.Write(h[pageHead : headerSize-8])
		native.PutUint64(h[headerSize-8:], sum.Sum64())
	}
	must(t, os.WriteFile(path, newer, 0o600))
	if _, err := Open(path); lcfs.KindOf(err) != lcfs.VersionMismatch {
		t.Errorf("another format: %v", err)
	}
	if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, newer) {
		t.Errorf("the file has changed: %v", err)
	}
	newer[20] ^= 0x10
	must(t, os.WriteFile(path, newer, 0o600))
	if _, err := Open(path); lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("headers that disagree: %v", err)
	}
}

// TestStart counts the pages that are read before a state is served. With saved sums, these are
// none with rows. Without, each page is read once.
func TestStart(t *testing.T) {
	for _, n := range []int64{10_000, 100_000} {
		path := buildStoreFile(t, int(n)).Name()
		saveSums(t, path)
		quick, err := checkFile(path)
		must(t, err)
		if reads := quick.reads.Load(); reads*1000 > n+10_000 {
			t.Errorf("%d pages are read before %d rows are served", reads, n)
		}
		full, err := checkFile(path)
		must(t, err)
		if reads := full.reads.Load(); reads > int64(full.pages)+quick.reads.Load() {
			t.Errorf("a full check reads %d pages of %d", reads, full.pages)
		}
	}
}

// buildStoreFile returns the file of a store with n rows like those of inodes.
func buildStoreFile(t testing.TB, n int) *os.File {
	path := filepath.Join(t.TempDir(), "db")
	b, err := NewBuilder(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if err := b.Put(be.AppendUint64([]byte("inode"), uint64(i)), make([]byte, 244)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Finish(); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// BenchmarkGrowthStart does what a master does before it serves a state that was closed in order.
func BenchmarkGrowthStart(b *testing.B) {
	for _, n := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			f := buildStoreFile(b, n)
			saveSums(b, f.Name())
			saved, err := takeSavedSums(f.Name())
			must(b, err)
			for b.Loop() {
				if _, err := readTree(f, saved); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/unit")
		})
	}
}
