package logstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// TestLogSurvivesFailures has the disk fail now and then. A new process then opens the log, with
// the page cache still intact. The entries that it finds count, and must survive every later power
// failure.
func TestLogSurvivesFailures(t *testing.T) {
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		m := &model{entries: map[uint64]*raft.Log{}, term: 1, rnd: rand.New(rand.NewPCG(seed, 2))}
		d := new(disk.Mem)
		d.Before = func(op, _ string) (err error) {
			m.withLock(func() {
				if m.rnd.IntN(20) == 0 {
					err = syscall.EIO
				}
			})
			if m.crash(d); op == "open" {
				return nil
			}
			return err
		}
		for range 12 {
			l, err := testLog(t, d)
			if errors.Is(err, lcfs.Corrupt) {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if err != nil {
				continue
			}
			l.cfg.Fatal = func(error) {}
			if err := m.adoptEntries(l); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			for err == nil {
				err = m.step(l, rnd)
			}
			_ = l.Close()
		}
		for i, c := range m.cuts {
			if err := c.check(t); err != nil {
				t.Fatalf("seed %d, power cut %d of %d: %v", seed, i, len(m.cuts), err)
			}
		}
	}
}

// adoptEntries has everything count that the log has.
func (m *model) adoptEntries(l *Store) error {
	got, err := readAllEntries(l)
	if err != nil {
		return err
	}
	found := map[uint64]*raft.Log{}
	m.last = 0
	for _, e := range got {
		found[e.Index] = e
		m.last, m.term = e.Index, max(m.term, e.Term)
	}
	for i, e := range m.entries {
		if found[i] == nil || !isSameEntry(found[i], e) {
			return fmt.Errorf("entry %d is gone", i)
		}
	}
	m.withLock(func() { m.entries = found })
	return nil
}

// TestLogAfterGap has a snapshot from the leader replace all of a log whose front a snapshot of its
// own has.
func TestLogAfterGap(t *testing.T) {
	l, err := testLog(t, new(disk.Mem))
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(50) {
		mustStore(t, l, newEntry(i+1, 1, 300))
	}
	if err := l.DeleteRange(1, 40); err != nil {
		t.Fatal(err)
	}
	l.cfg.Snapshot = func() (uint64, uint64) { return 60, 2 }
	if err := l.DeleteRange(l.Bounds()); err != nil {
		t.Fatal(err)
	}
	for i := uint64(61); i <= 110; i++ {
		mustStore(t, l, newEntry(i, 2, 300))
	}
	if got, err := readAllEntries(l); err != nil || len(got) != 50 || got[0].Index != 61 {
		t.Fatalf("%d entries, the first one is %d, %v", len(got), got[0].Index, err)
	}
}
