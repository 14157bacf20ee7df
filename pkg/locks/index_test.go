package locks

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

// listConflicts compares l with every lock of its file.
func listConflicts(tab *Table, l Lock) []Lock {
	return slices.DeleteFunc(tab.HeldOn(l.File()), func(o Lock) bool {
		return o.Owner == l.Owner || o.Intersect(l.Range).Len <= 0 || !o.Write && !l.Write
	})
}

// TestIndexFindsConflicts compares the index with a search through all locks, after each of many
// random events.
func TestIndexFindsConflicts(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 4))
	pick := func() Lock {
		return Lock{Ino: 1, Write: rnd.IntN(3) == 0, Range: lcfs.Range{Off: rnd.Int64N(300), Len: 1 + rnd.Int64N(12)},
			Owner: Owner{lcfs.SessionID{byte(rnd.IntN(3))}, uint64(rnd.IntN(3))}}
	}
	tab := New()
	for n := range uint64(10000) {
		switch l, event := pick(), rnd.IntN(100); {
		case event < 50:
			tab.Ask(Request{Lock: l, Number: n, Wait: event < 10})
		case event < 97:
			tab.Unlock(l)
		default:
			tab.Replace(l.SID, tab.HeldBy(l.SID))
		}
		l := pick()
		want := listConflicts(tab, l)
		got, found := tab.Test(l)
		if found != (len(want) > 0) || found && !slices.Contains(want, got) ||
			slices.ContainsFunc(want, func(o Lock) bool { return o.Off < got.Off }) {
			t.Fatalf("after event %d: %v conflicts with %v, not with %v", n, l, want, got)
		}
		awaited := map[lcfs.SessionID]bool{}
		for _, f := range tab.files {
			for _, r := range f.waits {
				blockers := listConflicts(tab, r.Lock)
				if len(blockers) == 0 {
					t.Fatalf("after event %d: %v waits for nothing", n, r)
				}
				for _, o := range blockers {
					awaited[o.SID] = true
				}
			}
		}
		listed := map[lcfs.SessionID]bool{}
		for _, sid := range tab.Awaited() {
			listed[sid] = true
		}
		if !maps.Equal(listed, awaited) {
			t.Fatalf("after event %d: awaited %v, want %v", n, listed, awaited)
		}
	}
}

// TestSearchesSkipCrowds counts the locks that a search examines on a file with very many: of the
// owner that asks, and of a session that is known already.
func TestSearchesSkipCrowds(t *testing.T) {
	const crowd = 20000
	for name, ownerOf := range map[string]func(int64) uint64{
		"one owner": func(int64) uint64 { return 0 }, "one session": func(i int64) uint64 { return uint64(i) }} {
		tab := New()
		for i := range int64(crowd) {
			tab.Put(Lock{Ino: 1, Owner: Owner{ID: ownerOf(i)}, Range: lcfs.Range{Off: 2 * i, Len: 1}})
		}
		tab.Put(Lock{Ino: 1, Owner: parseOwner("b1"), Range: lcfs.Range{Off: crowd + 1, Len: 1}})
		steps, found := crowd/50, 0
		all := tab.files[File{Ino: 1}].index.visitConflicts(&Lock{Write: true, Range: lcfs.Range{Len: End}},
			&search{steps: &steps, found: func(*Lock) bool { found++; return true },
				skip: func(of *Owner, alone bool) bool {
					return of.SID != parseOwner("b1").SID && (alone || name == "one session")
				}})
		if found != 1 || !all {
			t.Errorf("%s: found %d locks, with %d steps left", name, found, steps)
		}
	}
}

// TestSearchesEnd interleaves the locks of two sessions, so that a search can skip none. Behind
// them lies what only an unbounded search would find, or rule out.
func TestSearchesEnd(t *testing.T) {
	tab := New()
	for i := range int64(2 * maxSearch) {
		tab.Put(Lock{Ino: 1, Owner: parseOwner([]string{"a1", "b1"}[i%2]), Range: lcfs.Range{Off: 2 * i, Len: 1}})
	}
	playScript(t, tab, `
		try c1 r 1 90000-90001 -> c1
		try d1 r 1 99000-99001 -> d1
		try e1 w 2 0-1         -> e1
		wait c1 w 2 0-1        ->
		wait e1 w 1 0-90001    ->
		awaited                -> a b c d e`)
}

// TestManyDowngrades frees a range for which many owners wait, each with a write lock beside it.
func TestManyDowngrades(t *testing.T) {
	tab := New()
	for i := range int64(maxDowngrades + 1) {
		own := Lock{Ino: 1, Owner: Owner{ID: uint64(i)}, Range: lcfs.Range{Off: 2 * i, Len: 1}, Write: true}
		tab.Put(own)
		tab.Put(Lock{Ino: 1, Owner: parseOwner("b1"), Range: lcfs.Range{Off: 2*i + 1, Len: 1}, Write: true})
		own.Len, own.Write = 2, false
		tab.Ask(Request{Lock: own, Number: uint64(i), Wait: true})
	}
	answers := tab.Unlock(Lock{Ino: 1, Owner: parseOwner("b1"), Range: lcfs.Range{Len: End}})
	if len(answers) != maxDowngrades+1 || answers[maxDowngrades-1].Kind != 0 ||
		answers[maxDowngrades].Kind != lcfs.NoLocks {
		t.Errorf("the answers are %v", answers)
	}
}

// BenchmarkCrowdedFile measures a lock and an unlock on a file with all the locks and waiting
// requests that one user may have.
func BenchmarkCrowdedFile(b *testing.B) {
	tab := New()
	for i := range int64(MaxHeld / 2) {
		tab.Put(Lock{Ino: 1, Owner: Owner{ID: uint64(i)}, Range: lcfs.Range{Off: 2 * i, Len: 1}})
	}
	for i := range uint64(MaxWaits / 2) {
		tab.Ask(Request{Lock: Lock{Ino: 1, Owner: Owner{ID: MaxHeld + i}, Write: true, Range: lcfs.Range{Len: End}},
			Number: i, Wait: true})
	}
	l := Lock{Ino: 1, Owner: parseOwner("b1"), Range: lcfs.Range{Off: 1, Len: 1}}
	for b.Loop() {
		tab.Ask(Request{Lock: l})
		tab.Unlock(l)
	}
}
