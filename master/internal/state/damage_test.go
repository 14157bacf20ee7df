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
	"sync"
	"syscall"
	"testing"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
)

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

// TestDamageWhileClosed changes bits in a file that was closed in order. Open reads few pages, so
// it misses most of them; the first read of such a page must find it.
func TestDamageWhileClosed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWorkload(t, 7)
	for range 1000 {
		w.step()
	}
	want, path := digestRows(w.m), filepath.Join(w.m.cfg.Dir, fileName)
	mustSucceed(t, w.m.Close())
	whole, err := os.ReadFile(path)
	mustSucceed(t, err)
	sums, err := os.ReadFile(path + boltstore.SumsSuffix)
	mustSucceed(t, err)
	whole = whole[:len(bytes.TrimRight(whole, "\x00"))+64<<10] // bbolt has made room for more
	rnd, late := rand.New(rand.NewPCG(7, 0)), 0
	for i := 0; i < 50 || late < 10; i++ {
		if i == 1000 {
			t.Fatalf("only %d of %d changes were found after the start", late, i)
		}
		b, dir := withBitFlipped(whole, 2*os.Getpagesize()+rnd.IntN(len(whole)-2*os.Getpagesize())), t.TempDir()
		mustSucceed(t, os.WriteFile(filepath.Join(dir, fileName), b, 0o600))
		mustSucceed(t, os.WriteFile(filepath.Join(dir, fileName+boltstore.SumsSuffix), sums, 0o600))
		m, _ := openStoppable(t, dir)
		if err := m.Rehearse(io.Discard); err != nil {
			late++
		} else if m.AppliedIndex() > 0 && digestRows(m) != want { // 0: Open has found the damage
			t.Error("damage was not found")
		}
		mustSucceed(t, m.Close())
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openStoppable opens a state whose Fatal ends the goroutine. The channel gets the first reason.
func openStoppable(t *testing.T, dir string) (*Machine, <-chan error) {
	fatal := make(chan error, 1)
	m, err := Open(Config{Dir: dir, Log: slog.New(slog.DiscardHandler), Fatal: func(err error) {
		select {
		case fatal <- err:
		default:
		}
		runtime.Goexit()
	}})
	mustSucceed(t, err)
	return m, fatal
}

// endsGoroutine reports whether f calls the Fatal of openStoppable.
func endsGoroutine(f func()) bool {
	hasReturned := false
	var running sync.WaitGroup
	running.Go(func() {
		f()
		hasReturned = true
	})
	running.Wait()
	return !hasReturned
}

func numberedKey(i int) []byte { return fmt.Appendf(tableKey(tEdits), "row%04d", i) }

// buildNumberedRows returns the directory of a store with 200 rows.
func buildNumberedRows(t *testing.T) (dir string) {
	dir = t.TempDir()
	b, err := boltstore.NewBuilder(filepath.Join(dir, fileName))
	mustSucceed(t, err)
	for i := range 200 {
		mustSucceed(t, b.Put(numberedKey(i), make([]byte, 100)))
	}
	mustSucceed(t, b.Finish())
	return dir
}

const inValue = 20 // an offset for flipInRow

// flipInRow flips a bit of the file, at an offset from the key of row 60.
func flipInRow(t *testing.T, dir string, offset int) {
	// Builder writes the leaves before their branch.
	modifyFileInPlace(t, filepath.Join(dir, fileName), func(b []byte) {
		b[bytes.Index(b, numberedKey(60))+offset] ^= 2
	})
}

func hasSavedSums(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, fileName+boltstore.SumsSuffix))
	return err == nil
}

func hasRebuilt(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, fileName+damagedSuffix))
	return err == nil
}

// TestRebuildAfterStop starts a master with a row that has rotted since an orderly stop. The start
// does not read that row, and the first read stops the master. The next start rebuilds the state,
// unless the row is right again.
func TestRebuildAfterStop(t *testing.T) {
	for _, lasts := range []bool{true, false} {
		dir := buildNumberedRows(t)
		mustSucceed(t, openTest(t, dir).Close())
		flipInRow(t, dir, inValue)
		m, fatal := openStoppable(t, dir)
		readRows := func() { m.View(func(v *View) { v.r.keysWithPrefix(tableKey(tEdits), 200) }) }
		if hasRebuilt(dir) || !endsGoroutine(readRows) {
			t.Fatal("the start has read the row, or the view has trusted it")
		}
		if err := <-fatal; lcfs.KindOf(err) != lcfs.Corrupt {
			t.Errorf("the state stops with %v", err)
		}
		mustSucceed(t, m.Close())
		if !lasts {
			flipInRow(t, dir, inValue)
		}
		m, _ = openStoppable(t, dir)
		if hasRebuilt(dir) != lasts || endsGoroutine(readRows) {
			t.Errorf("the damage lasts: %v; rebuilt: %v; or the master has stopped again", lasts, hasRebuilt(dir))
		}
		mustSucceed(t, m.Close())
	}
}

// TestDamagedTotals damages the one row that Open reads. Open must rebuild the state at once.
func TestDamagedTotals(t *testing.T) {
	dir := buildNumberedRows(t)
	m := openTest(t, dir)
	m.Load(0, func(l *Loader) { l.t.counters().Inodes = 0x0123456789abcdef })
	mustSucceed(t, m.Close())
	modifyFileInPlace(t, filepath.Join(dir, fileName), func(b []byte) {
		b[bytes.Index(b, be.AppendUint64(nil, 0x0123456789abcdef))]++
	})
	mustSucceed(t, openTest(t, dir).Close())
	if !hasRebuilt(dir) {
		t.Error("the damaged state was taken")
	}
}

// TestOnlyOrderlyStopSavesSums ends the state in several ways. After all but Close, the next start
// must verify the rows first.
func TestOnlyOrderlyStopSavesSums(t *testing.T) {
	dir := buildNumberedRows(t)
	mustSucceed(t, openTest(t, dir).Close())
	if !hasSavedSums(dir) {
		t.Error("an orderly stop has saved no sums")
	}
	m, _ := openStoppable(t, dir)
	if hasSavedSums(dir) {
		t.Error("a process that dies would leave sums")
	}
	endsGoroutine(func() { m.fatal(errors.New("a sync failed")) })
	mustSucceed(t, m.Close())
	if hasSavedSums(dir) {
		t.Error("sums were saved after the disk had failed")
	}
	m = openTest(t, dir)
	m.setStore(storeWithoutRoom{m.store})
	if err := m.Close(); err != nil {
		t.Errorf("without room for the sums, Close fails: %v", err)
	}
}

type storeWithoutRoom struct{ store }

func (storeWithoutRoom) SaveSums() error { return syscall.ENOSPC }

// TestSumsOfRestoredStore replaces the file. Its pages are checked from then on, and its sums are
// the ones that Close saves.
func TestSumsOfRestoredStore(t *testing.T) {
	from := openTest(t, buildNumberedRows(t))
	defer from.Close()
	var rows bytes.Buffer
	mustSucceed(t, from.Rehearse(&rows))
	for _, restarts := range []bool{false, true} {
		dir := t.TempDir()
		m, _ := openStoppable(t, dir)
		mustSucceed(t, m.Restore(bytes.NewReader(rows.Bytes())))
		flipInRow(t, dir, inValue)
		if restarts {
			mustSucceed(t, m.Close())
			m, _ = openStoppable(t, dir)
		}
		for row, isDamaged := range []bool{false, true} {
			if endsGoroutine(func() { m.View(func(v *View) { v.r.get(numberedKey(60 * row)) }) }) != isDamaged {
				t.Errorf("restart: %v; row %d is damaged: %v, but not for the view", restarts, 60*row, isDamaged)
			}
		}
		mustSucceed(t, m.Close())
	}
}

// TestEachReaderStopsMaster damages a row of an open state, and has each kind of reader find it. A
// raft snapshot, a backup or an offsite copy would give the row a valid checksum, so each must
// fail. Afterwards, the state must answer nothing.
func TestEachReaderStopsMaster(t *testing.T) {
	snapshot := func(m *Machine, write func(consensus.Snapshot) error) bool {
		s, err := m.Snapshot()
		if err != nil {
			return false
		}
		defer s.Release()
		return lcfs.KindOf(write(s)) == lcfs.Corrupt
	}
	readers := map[string]func(m *Machine) (hasFailed bool){
		"stream": func(m *Machine) bool {
			return snapshot(m, func(s consensus.Snapshot) error { return s.Stream(io.Discard) })
		},
		"segments": func(m *Machine) bool {
			return snapshot(m, func(s consensus.Snapshot) error {
				return EachSegment(s, func([]byte, []Chunk) error { return nil })
			})
		},
		"rehearsal": func(m *Machine) bool { return lcfs.KindOf(m.Rehearse(io.Discard)) == lcfs.Corrupt },
		"scan": func(m *Machine) bool {
			return endsGoroutine(func() { m.View(func(v *View) { v.r.keysWithPrefix(tableKey(tEdits), 100) }) })
		},
		"flush": func(m *Machine) bool {
			m.Load(0, func(*Loader) { m.gens[0].findOrAddNode(numberedKey(60)).val = []byte("new") })
			return errors.Is(m.flush(), boltstore.ErrDamaged)
		},
	}
	keySize := len(numberedKey(0))
	for name, read := range readers {
		for part, offset := range map[string]int{"key": keySize - 2, "value": keySize + 2} {
			t.Run(name+"/"+part, func(t *testing.T) {
				t.Parallel()
				dir := buildNumberedRows(t)
				m, fatal := openStoppable(t, dir)
				flipInRow(t, dir, offset)
				if !read(m) {
					t.Fatal("the reader has trusted the row")
				}
				if err := <-fatal; lcfs.KindOf(err) != lcfs.Corrupt {
					t.Errorf("the state stops with %v", err)
				}
				if !endsGoroutine(func() { m.View(func(*View) {}) }) {
					t.Error("a view is served after the damage")
				}
				_ = m.Close()
				if hasSavedSums(dir) {
					t.Error("the next start would trust the rows")
				}
			})
		}
	}
}

// TestCommandMeetsDamage damages the leaves under a busy state. The command that finds one ends
// half way. It gets no result, no later command is applied, and none of its rows reaches the file.
func TestCommandMeetsDamage(t *testing.T) {
	w := newWorkload(t, 3)
	for range 100 {
		w.step()
	}
	dir, want := w.m.cfg.Dir, digestRows(w.m)
	mustSucceed(t, w.m.Close())
	m, fatal := openStoppable(t, dir)
	applied := m.AppliedIndex()
	flipInEachPage := func(b []byte) {
		for at := 2 * os.Getpagesize(); at < int(m.store.Size()); at += os.Getpagesize() {
			b[at] ^= 1
		}
	}
	modifyFileInPlace(t, filepath.Join(dir, fileName), flipInEachPage)
	data, err := Encode(1, &EndSession{})
	mustSucceed(t, err)
	apply := func() { m.Apply([]consensus.Entry{{Index: applied + 1, Data: data}}) }
	if !endsGoroutine(apply) || lcfs.KindOf(<-fatal) != lcfs.Corrupt {
		t.Fatal("the command has trusted a damaged page")
	}
	modifyFileInPlace(t, filepath.Join(dir, fileName), flipInEachPage)
	if !endsGoroutine(apply) || m.AppliedIndex() != applied {
		t.Error("a command is applied after the damage")
	}
	m.mu.Lock() // as if the command had written a row, behind another command
	m.gens[0].findOrAddNode(numberedKey(0)).val, m.kept = []byte("half"), 0
	m.mu.Unlock()
	if err := m.Close(); !errors.Is(err, boltstore.ErrDamaged) {
		t.Errorf("Close ends with %v", err)
	}
	m = openTest(t, dir)
	defer m.Close()
	if digestRows(m) != want {
		t.Error("the file has changed")
	}
}
