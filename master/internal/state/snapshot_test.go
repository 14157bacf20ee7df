package state

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// pastRows are the rows of snapshots, to compare with what is kept of them elsewhere.
type pastRows struct {
	kept      map[lcfs.ChunkID]int64 // bytes that extents put aside map to each chunk
	only      int64                  // what all chunks are kept for, for snapshots alone
	snapshots map[uint64]Snapshot
	aside     map[string]bool // a row of tOldRow, by key and snapshot
	noted     map[string]bool // the same, as the notes say
	needless  map[string]bool // keys of which the last snapshot has had no row, and that have none now
}

func newPastRows() *pastRows {
	return &pastRows{kept: map[lcfs.ChunkID]int64{}, snapshots: map[uint64]Snapshot{}, aside: map[string]bool{},
		noted: map[string]bool{}, needless: map[string]bool{}}
}

func (p *pastRows) add(key, val []byte) {
	switch table(key[0]) {
	case tSnapshot:
		s := mustParse(key, val, parseRecord[Snapshot])
		p.snapshots[s.Number] = s
	case tOldRow:
		of := key[9:]
		p.aside[fmt.Sprintf("%q@%d", of, be.Uint64(key[1:]))] = !isAbsentRow(val)
		if table(of[0]) == meta.Extents && !isAbsentRow(val) {
			e := mustParse(key, val, meta.ParseExtent)
			p.kept[e.Chunk] += e.Weight()
		}
	case tNotes:
		for val = val[1:]; len(val) > 0; val = val[8:] {
			at := fmt.Sprintf("%q@%d", key[1:], be.Uint64(val))
			p.noted[at] = p.aside[at]
			p.needless[string(key[1:])] = !p.aside[at]
		}
	default:
		delete(p.needless, string(key))
	}
}

func (p *pastRows) check(t testing.TB, m *Machine) {
	t.Helper()
	if !maps.Equal(p.aside, p.noted) {
		t.Errorf("%d rows put aside, %d noted", len(p.aside), len(p.noted))
	}
	if p.only != m.totals.Kept {
		t.Errorf("%d bytes are there only for snapshots, the total is %d", p.only, m.totals.Kept)
	}
	var all int64
	for _, s := range p.snapshots {
		all += s.Bytes
	}
	if all != p.only {
		t.Errorf("all snapshots together cost %d bytes, not %d", all, p.only)
	}
	if len(p.snapshots) == 0 && len(p.aside) > 0 {
		t.Errorf("%d rows of no snapshot", len(p.aside))
	}
	for key, is := range p.needless {
		if is {
			t.Errorf("%q is noted for nothing: it is not there, and was not at the last snapshot that has it", key)
		}
	}
}

// TestSnapshots takes, reads and drops snapshots while files change: each stays what the volume
// was, and in the end nothing is left of them.
func TestSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newWorkload(t, seed)
			defer w.m.Close()
			w.m.tx.step = 7
			taken := map[uint64]map[string]string{}
			var crash string
			for i := range 1200 {
				if i == 600 {
					crash = copyState(t, w.m)
				}
				if w.step(); i == 300 {
					w.allowSlots(seed)
				}
				if w.rnd.IntN(500) == 0 {
					if err := w.m.flush(); err != nil {
						t.Fatal(err)
					}
				}
				if w.rnd.IntN(30) == 0 {
					w.randomSnapshotStep(taken)
				}
			}
			checkState(t, w.m)
			w.checkSnapshots(taken)
			w.checkOtherMasters(crash, taken)
			for _, n := range slices.Sorted(maps.Keys(taken)) {
				w.mustApply(&DropSnapshot{n})
				w.checkSnapshots(taken)
			}
			w.freeOrphans()
			w.freeSnapshots(1 << 30)
			checkState(t, w.m)
			checkNames(t, w.m, w.content())
			allRows(w.m, func(key, _ []byte) {
				if t0 := table(key[0]); t0 == tSnapshot || t0 == tOldRow || t0 == tNotes {
					t.Errorf("%q is left", key)
				}
			})
			if w.m.totals.Kept != 0 {
				t.Errorf("%d bytes are kept", w.m.totals.Kept)
			}
		})
	}
}

// checkOtherMasters has other masters come to the same state: one that died on the way, by the log,
// and one that has just joined.
func (w *workload) checkOtherMasters(crash string, taken map[uint64]map[string]string) {
	w.t.Helper()
	here := w.m
	defer func() { w.m = here }()
	w.m = openTest(w.t, crash)
	w.m.tx.step = here.tx.step
	w.m.Apply(w.log)
	if digestRows(w.m) != digestRows(here) {
		w.t.Error("a replay of the log comes to another state")
	}
	w.m.Close()

	w.m = openTest(w.t, w.t.TempDir())
	defer w.m.Close()
	s, err := here.Snapshot()
	if err != nil {
		w.t.Fatal(err)
	}
	defer s.Release()
	var stream bytes.Buffer
	if err := errors.Join(s.Stream(&stream), w.m.Restore(&stream)); err != nil {
		w.t.Fatal(err)
	}
	checkState(w.t, w.m)
	w.checkSnapshots(taken)
}

// randomSnapshotStep does something with them. taken has what was there when each was taken.
func (w *workload) randomSnapshotStep(taken map[uint64]map[string]string) {
	numbers := slices.Sorted(maps.Keys(taken))
	switch n := w.rnd.IntN(10); {
	case n < 4:
		w.mustApply(w.chooseTaking(AllVolumes))
		taken[w.m.totals.Latest] = w.content()
	case n < 6 && len(numbers) > 0:
		n := numbers[w.rnd.IntN(len(numbers))]
		delete(taken, n)
		w.mustApply(&DropSnapshot{n})
	case n < 9:
		w.freeSnapshots(1 + w.rnd.IntN(3))
	default:
		w.checkSnapshots(taken)
		checkState(w.t, w.m)
	}
}

// freeSnapshots frees what was dropped, in at most so many steps.
func (w *workload) freeSnapshots(steps int) {
	var all []Snapshot
	w.m.View(func(v *View) { all = v.Snapshots() })
	for _, s := range all {
		for s.Going && steps > 0 {
			steps--
			s.Going = w.mustApply(&FreeSnapshot{s.Number}).More
		}
	}
}

// checkChanged compares what is said to have changed between two snapshots with the files that
// have.
func (w *workload) checkChanged(from, to uint64, taken map[uint64]map[string]string) {
	w.t.Helper()
	var found map[lcfs.Ino]bool
	changed := map[lcfs.Ino]bool{}
	w.m.View(func(v *View) {
		found = searchChanged(v, from, to)
		for next, more := []byte(nil), true; more; more = next != nil {
			var inos []lcfs.Ino
			var ok bool
			if inos, next, ok = v.ChangedInodes(from, to, next); !ok {
				w.t.Errorf("snapshot %d or %d is not there", from, to)
			}
			for _, ino := range inos {
				changed[ino] = true
			}
		}
	})
	files := func(n uint64) map[lcfs.Ino]string {
		out := map[lcfs.Ino]string{}
		for _, what := range taken[n] {
			if ino, extents, _ := strings.Cut(strings.TrimPrefix(what, "file "), " "); !strings.HasPrefix(ino, "dir") {
				out[lcfs.Ino(atoi(ino))] = extents
			}
		}
		return out
	}
	for ino, before := range files(from) {
		if after, there := files(to)[ino]; (!there || after != before) && !(changed[ino] && found[ino]) {
			w.t.Errorf("file %d has changed between %d and %d, and is not named", ino, from, to)
		}
	}
	for ino := range found {
		if !changed[ino] {
			w.t.Errorf("the search finds %d, which has not changed between %d and %d", ino, from, to)
		}
	}
}

// searchChanged searches the older snapshot for changed inodes, in tiny pages.
func searchChanged(v *View, from, to uint64) map[lcfs.Ino]bool {
	s := &NameSearch{Snapshot: from, Dirs: []lcfs.Ino{lcfs.RootIno}, Deep: true, From: from, To: to}
	for len(s.Dirs) > 0 && v.SearchNames(s, s.Searched+3) {
	}
	found := map[lcfs.Ino]bool{}
	for _, d := range s.Found {
		found[d.Ino] = true
	}
	return found
}

func (w *workload) checkSnapshots(taken map[uint64]map[string]string) {
	w.t.Helper()
	var numbers []uint64
	w.m.View(func(v *View) {
		for _, n := range slices.Sorted(maps.Keys(taken)) {
			if _, ok := v.At(n); ok {
				numbers = append(numbers, n)
			}
		}
	})
	if len(numbers) > 1 {
		at := w.rnd.IntN(len(numbers) - 1)
		w.checkChanged(numbers[at], numbers[at+1+w.rnd.IntN(len(numbers)-at-1)], taken)
	}
	for n, want := range taken {
		w.m.View(func(v *View) {
			past, ok := v.At(n)
			var s Snapshot
			for _, s = range v.Snapshots() {
				if s.Number == n {
					break
				}
			}
			if ok == s.Going {
				w.t.Errorf("snapshot %d can be read: %v, although it is going: %v", n, ok, s.Going)
			} else if ok {
				checkView(w.t, past, want)
			}
		})
	}
}

// TestRestoredSnapshots restores a cluster from a backup. The snapshots in that are the same, and
// none that is taken afterwards has the number, or the slot, of one that mounts may remember.
func TestRestoredSnapshots(t *testing.T) {
	w := newWorkload(t, 1)
	defer w.m.Close()
	take := func(name string) uint64 {
		w.mustApply(&TakeSnapshot{Name: name})
		return w.m.totals.Latest
	}
	for range 300 {
		w.step()
	}
	before, was := take("before"), w.content()
	for range 300 {
		w.step()
	}
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}
	backup := copyState(t, w.m)
	seen := map[uint64]bool{}
	for i := range 1000 { // a month of hours
		n := take(fmt.Sprint(i))
		seen[n], seen[n%SnapshotSlots] = true, true
		w.mustApply(&DropSnapshot{n})
		w.mustApply(&FreeSnapshot{n})
	}
	m := openTest(t, backup)
	defer m.Close()
	w.m = m
	w.mustApply(&BeginIncarnation{Incarnation: inc + 1})
	checkState(t, m)
	w.checkSnapshots(map[uint64]map[string]string{before: was})
	for i := range 1000 {
		n := take(fmt.Sprint("later ", i))
		if seen[n] || seen[n%SnapshotSlots] {
			t.Fatalf("snapshot %d, %d after the one in the backup, has been there before", n, n-before)
		}
		w.mustApply(&DropSnapshot{n})
		w.mustApply(&FreeSnapshot{n})
	}
}
