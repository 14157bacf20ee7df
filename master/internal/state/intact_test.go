package state

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
)

// TestVerify verifies rows while they change, and then damaged ones.
func TestVerify(t *testing.T) {
	w := newWorkload(t, 11)
	defer func() { _ = w.m.Close() }()
	s := w.m.store.(*boltstore.Store)
	for more, steps := true, 0; more || steps < 3; steps++ {
		for range 60 {
			w.step()
		}
		if err := w.m.flush(); err != nil {
			t.Fatal(err)
		}
		var err error
		if more, err = s.Verify(100); err != nil {
			t.Fatalf("after %d steps: %v", steps, err)
		}
	}
	modifyFileInPlace(t, filepath.Join(w.m.cfg.Dir, fileName), func(b []byte) { b[bytes.LastIndex(b, []byte("auth"))]++ })
	var err error
	for more := true; more; {
		more, err = s.Verify(100)
	}
	if lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("damage was not found: %v", err)
	}
}

// modifyFileInPlace changes a file that others may have open.
func modifyFileInPlace(t *testing.T, path string, f func(b []byte)) {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f(b)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDamageBehind changes bits in a file that counts as closed in order: what is not found before
// it is served is found when all rows are looked at.
func TestDamageBehind(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorkload(t, 7)
	for range 1000 {
		w.step()
	}
	want, path := digestRows(w.m), filepath.Join(w.m.cfg.Dir, fileName)
	if err := w.m.Close(); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	whole = whole[:len(bytes.TrimRight(whole, "\x00"))] // bbolt has made room for more
	whole = append(whole, make([]byte, 64<<10)...)
	rnd, behind := rand.New(rand.NewPCG(7, 0)), 0
	for i := 0; i < 50 || behind < 10; i++ {
		if i == 1000 {
			t.Fatalf("only %d of %d changes were found behind", behind, i)
		}
		b, dir := withBitFlipped(whole, 2*os.Getpagesize()+rnd.IntN(len(whole)-2*os.Getpagesize())), t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, fileName), b, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := boltstore.Open(filepath.Join(dir, fileName), false)
		if err != nil { // it lies above the rows
			continue
		}
		for more := true; more; {
			more, err = s.Verify(100)
		}
		if cerr := s.Close(); cerr != nil {
			t.Fatal(cerr)
		}
		if err != nil {
			behind++
			continue
		}
		m := openTest(t, dir)
		if digestRows(m) != want && m.AppliedIndex() > 0 { // 0: how many pages a leaf has is read only now
			t.Error("damage was not found")
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestAnew has a master stop when it finds damage behind, and make its state anew when it starts.
func TestAnew(t *testing.T) {
	w := newWorkload(t, 3)
	for range 100 {
		w.step()
	}
	dir, applied := w.m.cfg.Dir, w.m.AppliedIndex()
	path := filepath.Join(dir, fileName)
	if err := w.m.Close(); err != nil {
		t.Fatal(err)
	}
	fatal := make(chan error, 1)
	open := func() *Machine {
		m, err := Open(Config{Dir: dir, Log: slog.New(slog.DiscardHandler), Fatal: func(err error) {
			fatal <- err
			runtime.Goexit()
		}})
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	m := open()
	if m.AppliedIndex() != applied {
		t.Errorf("entry %d is applied, want %d", m.AppliedIndex(), applied)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	modifyFileInPlace(t, path, func(b []byte) { b[bytes.LastIndex(b, []byte("auth"))]++ })
	if err := writeIntactMark(path, false); err != nil {
		t.Fatal(err)
	}
	m = open()
	if err := <-fatal; !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("ended by %v", err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if m = open(); m.AppliedIndex() != 0 {
		t.Error("the damaged state was taken again")
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDeadProcess has processes die: only a state that is known to be whole may be served before
// its rows are read, and only once until they have been.
func TestDeadProcess(t *testing.T) {
	m := openTest(t, t.TempDir())
	path := filepath.Join(m.cfg.Dir, fileName)
	die := func() {
		close(m.stop)
		m.running.Wait()
		if err := m.store.Close(); err != nil {
			t.Fatal(err)
		}
	}
	whole := func(when string, want bool) {
		t.Helper()
		if got, err := takeIntactMark(path); got != want || err != nil {
			t.Errorf("%s: whole %v, %v", when, got, err)
		}
	}
	die()
	whole("died", true)
	whole("died again before it had looked at all", false)
	m = openTest(t, m.cfg.Dir)
	die()
	m = openTest(t, m.cfg.Dir)
	die()
	whole("died after it had looked at all", true)
	m = openTest(t, m.cfg.Dir)
	die()
	modifyFileInPlace(t, path+intactSuffix, func(b []byte) { b[len(b)-2] ^= 1 })
	whole("the machine was started again", false)
	m = openTest(t, m.cfg.Dir)
	m.cfg.Fatal = func(error) { runtime.Goexit() }
	m.running.Go(func() { m.fatal(errors.New("a sync failed")) })
	die()
	whole("the disk failed", false)
}

func numberedKey(i int) []byte { return fmt.Appendf(tableKey(tEdits), "row%04d", i) }

// openAndDamage opens a verified state of 100 rows. It then flips bits in one byte of the file, at
// an offset from the key of row 60. The channel gets the error that stops the state.
func openAndDamage(t *testing.T, offset int, bits byte) (*Machine, <-chan error) {
	dir, fatal := t.TempDir(), make(chan error, 1)
	path := filepath.Join(dir, fileName)
	b, err := boltstore.NewBuilder(path)
	for i := 0; i < 100 && err == nil; i++ {
		err = b.Put(numberedKey(i), make([]byte, 100))
	}
	if err != nil || b.Finish() != nil {
		t.Fatal("the store was not built: ", err)
	}
	m, err := Open(Config{Dir: dir, Log: slog.New(slog.DiscardHandler), Fatal: func(err error) {
		fatal <- err
		runtime.Goexit()
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	// Builder writes the leaves before their branch.
	modifyFileInPlace(t, path, func(b []byte) { b[bytes.Index(b, numberedKey(60))+offset] ^= bits })
	return m, fatal
}

// TestCopyOfDamagedRows damages a row after the verification. A raft snapshot, a backup or an
// offsite copy would give the row a valid checksum, so each must fail, and the state must stop.
func TestCopyOfDamagedRows(t *testing.T) {
	snapshot := func(m *Machine, write func(consensus.Snapshot) error) error {
		s, err := m.Snapshot()
		if err != nil {
			return err
		}
		defer s.Release()
		return write(s)
	}
	copies := map[string]func(m *Machine) error{
		"stream": func(m *Machine) error {
			return snapshot(m, func(s consensus.Snapshot) error { return s.Stream(io.Discard) })
		},
		"segments": func(m *Machine) error {
			return snapshot(m, func(s consensus.Snapshot) error {
				return EachSegment(s, func([]byte, []Chunk) error { return nil })
			})
		},
		"rehearsal": func(m *Machine) error { return m.Rehearse(io.Discard) },
	}
	keySize := len(numberedKey(0))
	for name, copyRows := range copies {
		for part, offset := range map[string]int{"key": keySize - 2, "value": keySize + 2} {
			t.Run(name+"/"+part, func(t *testing.T) {
				t.Parallel()
				m, fatal := openAndDamage(t, offset, 2)
				if err := copyRows(m); lcfs.KindOf(err) != lcfs.Corrupt {
					t.Fatalf("the copy ends with %v", err)
				}
				if err := <-fatal; lcfs.KindOf(err) != lcfs.Corrupt {
					t.Errorf("the state stops with %v", err)
				}
				if intact, err := takeIntactMark(filepath.Join(m.cfg.Dir, fileName)); intact || err != nil {
					t.Errorf("the next start would trust the rows; %v", err)
				}
			})
		}
	}
}

// TestScanOfDamagedKey makes a key smaller. A scan in steps must not get that key: it would go on
// from there, and never end.
func TestScanOfDamagedKey(t *testing.T) {
	m, _ := openAndDamage(t, len(numberedKey(0))-2, 2)
	defer func() {
		if p := recover(); p != boltstore.ErrDamaged {
			t.Errorf("the scan ends with %v", p)
		}
	}()
	m.View(func(v *View) { v.r.keysWithPrefix(tableKey(tEdits), 100) })
}
