package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
)

// testLog returns a log on a memory disk with tiny segments.
func testLog(t testing.TB, m *disk.Mem) (*Store, error) {
	return Open(Config{
		FS: m, Dir: "log", FirstSize: 2 << 10, SegmentSize: 4 << 10, SyncTimeout: time.Minute,
		Fatal:    func(err error) { t.Errorf("fatal: %v", err) },
		Snapshot: func() (uint64, uint64) { return 0, 0 },
		Keep:     func() uint64 { return 1 << 62 },
	})
}

func newEntry(index, term uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: bytes.Repeat([]byte{byte(index), byte(term), 3}, size/3+1)[:size]}
}

func isSameEntry(a, b *raft.Log) bool {
	return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && bytes.Equal(a.Data, b.Data)
}

func mustStore(t testing.TB, l *Store, entries ...*raft.Log) {
	t.Helper()
	if err := l.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
}

// readAllEntries reads the whole log.
func readAllEntries(l *Store) ([]*raft.Log, error) {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	var out []*raft.Log
	for i := first; i <= last && first > 0; i++ {
		e := new(raft.Log)
		if err := l.GetLog(i, e); err != nil {
			return nil, fmt.Errorf("entry %d of %d to %d: %w", i, first, last, err)
		}
		out = append(out, e)
	}
	return out, nil
}

// model is what the log has to hold: durable entries without which it must not come up.
type model struct {
	mu      sync.Mutex
	entries map[uint64]*raft.Log // by index; guarded by mu
	last    uint64
	term    uint64
	cuts    []crashed
	rnd     *rand.Rand
}

type crashed struct {
	disk    *disk.Mem
	entries map[uint64]*raft.Log
}

func (m *model) withLock(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// crash takes the power away, in a copy.
func (m *model) crash(d *disk.Mem) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := crashed{d.Crash(m.rnd), map[uint64]*raft.Log{}}
	maps.Copy(c.entries, m.entries)
	m.cuts = append(m.cuts, c)
}

// Every power cut leaves a log that opens, has all that was acknowledged, and can be continued.
func TestLogSurvivesPowerCuts(t *testing.T) {
	states := 0
	for seed := range uint64(12) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		m := &model{entries: map[uint64]*raft.Log{}, term: 1, rnd: rand.New(rand.NewPCG(seed, 2))}
		d := new(disk.Mem)
		d.Before = func(op, _ string) error {
			if op != "open" {
				m.crash(d)
			}
			return nil
		}
		l, err := testLog(t, d)
		if err != nil {
			t.Fatal(err)
		}
		l.cfg.SegmentSize <<= seed % 3 // up to four pages
		runRandomSteps(t, l, m, rnd)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		for i, c := range m.cuts {
			if err := c.check(t); err != nil {
				t.Fatalf("seed %d, power cut %d: %v", seed, i, err)
			}
		}
		states += len(m.cuts)
	}
	t.Logf("%d power cuts", states)
	if states < 500 {
		t.Errorf("only %d power cuts", states)
	}
}

// runRandomSteps appends, replaces and drops at random.
func runRandomSteps(t *testing.T, l *Store, m *model, rnd *rand.Rand) {
	for range 40 {
		if err := m.step(l, rnd); err != nil {
			t.Fatal(err)
		}
		for i, e := range m.entries {
			var got raft.Log
			if err := l.GetLog(i, &got); err != nil || !isSameEntry(&got, e) {
				t.Fatalf("entry %d: %v", i, err)
			}
		}
	}
}

func (m *model) step(l *Store, rnd *rand.Rand) error {
	first, _ := l.FirstIndex()
	switch what := rnd.IntN(10); {
	case what == 0 && m.last > first: // the leader has other entries
		from := first + 1 + rnd.Uint64N(m.last-first)
		m.withLock(func() {
			for i := from; i <= m.last; i++ {
				delete(m.entries, i)
			}
		})
		if err := l.DeleteRange(from, m.last); err != nil {
			return err
		}
		m.last = from - 1
		m.term++
	case what == 1 && m.last > first: // a snapshot has the front
		to := first + rnd.Uint64N(m.last-first)
		m.withLock(func() {
			for i := first; i <= to; i++ {
				delete(m.entries, i)
			}
		})
		if err := l.DeleteRange(first, to); err != nil {
			return err
		}
	}
	var batch []*raft.Log
	for range 1 + rnd.IntN(6) {
		batch = append(batch, newEntry(m.last+1+uint64(len(batch)), m.term, rnd.IntN(900)))
	}
	if err := l.StoreLogs(batch); err != nil {
		return err
	}
	m.withLock(func() {
		for _, e := range batch {
			m.entries[e.Index] = e
		}
	})
	m.last += uint64(len(batch))
	return nil
}

func (c crashed) check(t *testing.T) error {
	l, err := testLog(t, c.disk)
	if err != nil {
		return err
	}
	got, err := readAllEntries(l)
	if err != nil {
		return err
	}
	found, term, last := 0, uint64(0), uint64(0)
	for _, e := range got {
		if want := c.entries[e.Index]; want != nil {
			found++
			if !isSameEntry(want, e) {
				return fmt.Errorf("entry %d is another", e.Index)
			}
		}
		if !isSameEntry(e, newEntry(e.Index, e.Term, len(e.Data))) {
			return fmt.Errorf("entry %d was never written", e.Index)
		}
		if e.Term < term {
			return fmt.Errorf("entry %d of term %d follows term %d", e.Index, e.Term, term)
		}
		term, last = e.Term, e.Index
	}
	if found != len(c.entries) {
		return fmt.Errorf("%d of %d acknowledged entries are there", found, len(c.entries))
	}
	// The remains of a torn write must not join the new entries.
	next := newEntry(last+1, term+1, 5)
	mustStore(t, l, next)
	if err := l.Close(); err != nil {
		return err
	}
	if l, err = testLog(t, c.disk); err != nil {
		return err
	}
	again, err := readAllEntries(l)
	if err != nil {
		return err
	}
	if len(again) != len(got)+1 || !isSameEntry(again[len(got)], next) {
		return fmt.Errorf("%d entries and one more are now %d", len(got), len(again))
	}
	return l.Close()
}

// One flipped bit anywhere is either without effect, or found, or hits the last write, which
// cannot be told from a torn one.
func TestLogFindsFlippedBits(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := new(disk.Mem)
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	var want []*raft.Log
	for i := uint64(1); i <= 60; i += 2 {
		want = append(want, newEntry(i, 1, 30), newEntry(i+1, 1, 61))
		mustStore(t, l, want[i-1:]...)
	}
	refused := 0
	for _, s := range l.segments {
		name := filepath.Join("log", segmentName(s.number))
		for off := range int64(4 << 10) {
			c := d.Crash(nil)
			f, err := c.OpenFile(name, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			if size, _ := f.Size(); off >= size {
				break
			}
			flipBit(t, f, off)
			l, err := testLog(t, c)
			if errors.Is(err, lcfs.Corrupt) {
				refused++
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			got, err := readAllEntries(l)
			if err != nil || len(got) < len(want)-2 {
				t.Fatalf("segment %d, byte %d: %d of %d entries, %v", s.number, off, len(got), len(want), err)
			}
			for i, e := range got {
				if !isSameEntry(e, want[i]) {
					t.Fatalf("segment %d, byte %d: entry %d is another", s.number, off, e.Index)
				}
			}
			_ = l.Close()
		}
	}
	if refused < 3000 {
		t.Errorf("refused %d times", refused)
	}
}

func flipBit(t *testing.T, f disk.File, off int64) {
	t.Helper()
	var p [1]byte
	_, err := f.ReadAt(p[:], off)
	p[0] ^= 1 << (off % 8)
	if _, err2 := f.WriteAt(p[:], off); err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
}

// The remains of a batch that was never acknowledged must not follow a later entry of the same
// length.
func TestTornBatchLeavesNothing(t *testing.T) {
	d := new(disk.Mem)
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	mustStore(t, l, newEntry(1, 1, 5), newEntry(2, 1, 5), newEntry(3, 1, 5))
	flipBit(t, l.segments[0].file, segmentHeader+frameHeader)
	for range 2 {
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if l, err = testLog(t, d); err != nil {
			t.Fatal(err)
		}
		if last, _ := l.LastIndex(); last == 0 {
			mustStore(t, l, newEntry(1, 2, 5))
		}
	}
	if got, err := readAllEntries(l); err != nil || len(got) != 1 {
		t.Fatalf("%d entries, %v", len(got), err)
	}
}

// TestLogWritesWholePages has a segment of two and a half pages in a file that had other content:
// zeros follow the entries up to the end of a page or of the segment, and nothing else changes.
func TestLogWritesWholePages(t *testing.T) {
	const size = 5 * disk.PageSize / 2
	d := new(disk.Mem)
	f, err := d.OpenFile(filepath.Join("log", spareName), os.O_CREATE, 0)
	if err != nil {
		t.Fatal(err)
	}
	old := bytes.Repeat([]byte{0xff}, size)
	if _, err := f.WriteAt(old, 0); err != nil {
		t.Fatal(err)
	}
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct{ data, written int }{
		{100, disk.PageSize},
		{disk.PageSize - segmentHeader - 2*frameHeader - 104, disk.PageSize}, // ends there
		{1, 2 * disk.PageSize},
		{disk.PageSize, size},
	} {
		mustStore(t, l, newEntry(uint64(i+1), 1, c.data))
		got := make([]byte, size)
		if _, err := f.ReadAt(got, 0); err != nil {
			t.Fatal(err)
		}
		end := int(l.lastSegment().end)
		want := append(make([]byte, c.written-end), old[c.written:]...)
		if !bytes.Equal(got[end:], want) {
			t.Errorf("entry %d ends at %d: the bytes up to %d are not zeros, or others have changed", i+1, end, c.written)
		}
	}
	if n, err := f.Size(); err != nil || n != size {
		t.Errorf("the segment has %d bytes, %v", n, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestLogChecksWhenReading(t *testing.T) {
	d := new(disk.Mem)
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	mustStore(t, l, newEntry(1, 1, 100), newEntry(2, 1, 100))
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err = testLog(t, d); err != nil { // with nothing in memory
		t.Fatal(err)
	}
	fatal := make(chan error, 1)
	l.cfg.Fatal = func(err error) { fatal <- err }
	flipBit(t, l.segments[0].file, segmentHeader+frameHeader+50)
	var e raft.Log
	if err := l.GetLog(1, &e); !errors.Is(err, lcfs.Corrupt) {
		t.Fatalf("read %v", err)
	}
	if err := <-fatal; !errors.Is(err, lcfs.Corrupt) {
		t.Fatal(err)
	}
	if err := l.GetLog(2, &e); err != nil {
		t.Fatal(err)
	}
	if err := l.StoreLog(newEntry(3, 1, 1)); !errors.Is(err, lcfs.Corrupt) {
		t.Fatalf("went on with %v", err)
	}
}

func TestLogOnFullDisk(t *testing.T) {
	d := new(disk.Mem)
	d.SetCapacity(11 << 10) // the first segment and two more
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	last := uint64(0)
	for err == nil {
		last++
		err = l.StoreLog(newEntry(last, 1, 500))
	}
	if !errors.Is(err, lcfs.NoSpace) || !l.IsInReserve() || last < 12 {
		t.Fatalf("entry %d: %v, low %v", last, err, l.IsInReserve())
	}
	if err := l.StoreLog(newEntry(last, 1, 500)); !errors.Is(err, lcfs.NoSpace) {
		t.Fatal(err)
	}
	if got, err := readAllEntries(l); err != nil || len(got) != int(last-1) {
		t.Fatalf("%d of %d entries, %v", len(got), last-1, err)
	}
	if err := l.DeleteRange(1, last-2); err != nil { // a snapshot has them
		t.Fatal(err)
	}
	mustStore(t, l, newEntry(last, 2, 500))
	if l.IsInReserve() {
		t.Error("still low")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestFailedSyncIsFinal(t *testing.T) {
	d := new(disk.Mem)
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	mustStore(t, l, newEntry(1, 1, 1))
	var fatal []error
	l.cfg.Fatal = func(err error) { fatal = append(fatal, err) }
	l.cfg.Fault = new(fault.Set)
	l.cfg.Fault.Fail("consensus.log.sync", 1, nil)
	for range 2 {
		if err := l.StoreLog(newEntry(2, 1, 1)); !errors.Is(err, lcfs.IO) {
			t.Fatal(err)
		}
	}
	if len(fatal) != 1 {
		t.Fatalf("reported %v", fatal)
	}
}

// TestKilledBeforeSync finds an entry that a killed process has written and not synced: the others
// are told that this master has it, so no power cut may take it away any more.
func TestKilledBeforeSync(t *testing.T) {
	d := new(disk.Mem)
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	mustStore(t, l, newEntry(1, 1, 100))
	l.cfg.Fatal = func(error) {} // it dies
	l.cfg.Fault = new(fault.Set)
	l.cfg.Fault.Fail("consensus.log.sync", 1, nil)
	if err := l.StoreLog(newEntry(2, 1, 100)); err == nil {
		t.Fatal("stored without a sync")
	}
	for range 2 {
		if l, err = testLog(t, d); err != nil {
			t.Fatal(err)
		}
		if last, _ := l.LastIndex(); last != 2 {
			t.Fatalf("the log ends at %d", last)
		}
		d = d.Crash(nil)
	}
}

// A crash between the installation of a snapshot and the trimming of the log must not
// leave a log that nothing fits.
func TestLogSettlesWithSnapshot(t *testing.T) {
	for _, c := range []struct {
		index, term uint64
		left        int
	}{{0, 0, 10}, {5, 1, 10}, {10, 1, 10}, {5, 2, 0}, {11, 1, 0}, {20, 3, 0}} {
		l, err := testLog(t, new(disk.Mem))
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(10) {
			mustStore(t, l, newEntry(i+1, 1, 300))
		}
		l.cfg.Snapshot = func() (uint64, uint64) { return c.index, c.term }
		if err := l.MatchSnapshot(); err != nil {
			t.Fatal(err)
		}
		if got, err := readAllEntries(l); err != nil || len(got) != c.left {
			t.Errorf("snapshot at %d of term %d: %d entries are left, %v", c.index, c.term, len(got), err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func FuzzSegment(f *testing.F) {
	h := header{number: 1, generation: 7, first: 3}
	good := appendFrame(appendFrame(nil, newEntry(3, 1, 10), 7, segmentHeader), newEntry(4, 1, 20), 7, segmentHeader)
	f.Add(good)
	f.Add(append(make([]byte, frameHeader+16), good...))
	f.Add(appendFrame(good[:64:64], newEntry(5, 1, 3), 7, 600))
	f.Fuzz(func(t *testing.T, data []byte) {
		d := new(disk.Mem)
		file, err := d.OpenFile(filepath.Join("log", segmentName(1)), os.O_CREATE, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := file.WriteAt(append(h.encode(), data...), 0); err != nil {
			t.Fatal(err)
		}
		l, err := testLog(t, d)
		if err != nil {
			if !errors.Is(err, lcfs.Corrupt) {
				t.Fatal(err)
			}
			return
		}
		l.cfg.Snapshot = func() (uint64, uint64) { return 2, 1 }
		got, err := readAllEntries(l)
		if err != nil {
			t.Fatal(err)
		}
		last := uint64(2)
		if len(got) > 0 {
			last = got[len(got)-1].Index
		}
		mustStore(t, l, newEntry(last+1, 9, 9))
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzHeader(f *testing.F) {
	f.Add(header{1, 2, 3}.encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		if h, version := decodeHeader(p); version == segmentVersion && !bytes.Equal(h.encode()[:40], p[:40]) {
			if !bytes.Equal(p[12:16], make([]byte, 4)) {
				return // reserved
			}
			t.Errorf("%x does not come back", p)
		}
	})
}

// TestTermsOfDroppedEntries asks for terms of entries that a snapshot has replaced, also after a
// restart, and of some that the log never had.
func TestTermsOfDroppedEntries(t *testing.T) {
	d := new(disk.Mem)
	l, err := testLog(t, d)
	if err != nil {
		t.Fatal(err)
	}
	term := func(index uint64) uint64 { return 1 + index/7 }
	fill := func(from uint64) {
		for i := from; i < from+50; i++ {
			mustStore(t, l, newEntry(i, term(i), 300))
		}
		if err := l.DeleteRange(from, from+40); err != nil {
			t.Fatal(err)
		}
	}
	fill(1)
	l.cfg.Snapshot = func() (uint64, uint64) { return 100, 50 }
	if err := l.DeleteRange(l.Bounds()); err != nil {
		t.Fatal(err)
	}
	fill(101)
	for range 2 {
		first, last := l.Bounds()
		for index := uint64(1); index <= last; index++ {
			want := term(index)
			if e, err := l.IDAt(index); err != nil || e.Term != want && (e.Term != 0 || index < 35 || index > 100) {
				t.Fatalf("entry %d is of term %d, want %d, %v; the log begins with %d", index, e.Term, want, err, first)
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if l, err = testLog(t, d); err != nil {
			t.Fatal(err)
		}
	}
}

func FuzzTerms(f *testing.F) {
	f.Add([]byte(termsHead))
	f.Fuzz(func(_ *testing.T, b []byte) { parseTerms(b) })
}
