package locks

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

// playScript plays one of events and what they are answered with. Owners are a session's letter
// and a digit; a lock is `r` or `w`, an inode and `FROM-TO`, or `flock` with an inode alone.
// `try`, `wait`, `unlock` and `test` take an owner and a lock. An answer is the owner's name,
// or `a1:why` for a refusal.
func playScript(t *testing.T, tab *Table, text string) {
	t.Helper()
	owners := map[string]string{} // of the request with this number
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		event, want, _ := strings.Cut(line, "->")
		f := append(strings.Fields(event), "", "", "", "")
		l := Lock{Owner: parseOwner(f[1]), Write: strings.HasPrefix(f[2], "w"), Flock: strings.HasSuffix(f[2], "flock"),
			Range: lcfs.Range{Len: End}}
		if f[3] != "" {
			l.Ino = lcfs.Ino(parseNumber(f[3]))
		}
		if from, to, ok := strings.Cut(f[4], "-"); ok {
			l.Range = lcfs.Range{Off: parseNumber(from), Len: parseNumber(to) - parseNumber(from)}
		}
		var answers []Answer
		var got []string
		switch f[0] {
		case "try", "wait", "ask":
			n := uint64(len(owners) + 1)
			owners[fmt.Sprint(l.SID, n)] = f[1]
			answers = tab.Ask(Request{Lock: l, Number: n, Wait: f[0] == "wait", Test: f[0] == "ask"})
		case "unlock":
			answers = tab.Unlock(l)
		case "cancel":
			answers = tab.Cancel(l.SID, uint64(parseNumber(f[2])))
		case "end":
			answers = tab.Replace(l.SID, nil)
		case "open":
			answers = tab.Open()
		case "lease":
			got = append(got, fmt.Sprint(tab.Lease(l.SID, l.File())))
		case "recall":
			if sid, ask := tab.Recall(l.File()); ask {
				got = append(got, string(sid[0]))
			}
		case "return":
			var err error
			if answers, err = tab.Return(l.SID, l.File(), []Lock{l}); err != nil {
				t.Fatal(err)
			}
		case "claim":
			tab.Put(l)
		case "test":
			if o, found := tab.Test(l); found {
				got = append(got, fmt.Sprintf("%c%d %d-%d", o.SID[0], o.ID, o.Off, o.End()))
			}
		case "awaited":
			for _, sid := range tab.Awaited() {
				got = append(got, string(sid[0]))
			}
		default:
			t.Fatalf("%q", line)
		}
		for _, a := range answers {
			who := owners[fmt.Sprint(a.SID, a.Number)]
			if a.Kind != 0 {
				who += ":" + a.Kind.Error()
			}
			got = append(got, who)
		}
		slices.Sort(got)
		if s := strings.Join(got, " "); s != strings.TrimSpace(want) {
			t.Errorf("%s: got %q", strings.TrimSpace(line), s)
		}
	}
}

func parseOwner(s string) (o Owner) {
	if s != "" {
		o.SID[0] = s[0]
		o.ID = uint64(parseNumber(s[1:]))
	}
	return o
}

func parseNumber(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64)
	return n
}

func TestByteRanges(t *testing.T) {
	tab := New()
	playScript(t, tab, `
		try a1 w 5 0-10    -> a1
		try a2 w 5 10-20   -> a2
		try b1 r 5 9-11    -> b1:locked
		try b1 r 6 9-11    -> b1
		test b1 r 5 5-15   -> a1 0-10
		unlock a1 w 5 4-6  ->
		try b1 w 5 4-6     -> b1
		test a1 w 5 0-20   -> b1 4-6
		test a2 w 5 0-5    -> a1 0-4
		try a1 r 5 0-4     -> a1
		try b2 r 5 0-4     -> b2
		try a1 w 5 0-4     -> a1:locked
		end b              ->
		try a1 w 5 0-10    -> a1
		test a2 r 5 0-20   -> a1 0-10
		unlock a1 w 5 0-99 ->
		unlock a2 w 5 0-99 ->`)
	if len(tab.files)+len(tab.held)+len(tab.waits)+len(tab.in) != 0 {
		t.Errorf("left behind: %+v", tab)
	}
}

func TestNeighboursBecomeOne(t *testing.T) {
	tab := New()
	playScript(t, tab, `
		try a1 w 5 0-10    -> a1
		try a1 w 5 20-30   -> a1
		try a1 w 5 10-20   -> a1
		try a1 w 5 25-35   -> a1
		try a1 w 5 5-15    -> a1
		test b1 r 5 0-99   -> a1 0-35
		try a1 r 5 30-40   -> a1
		test b1 w 5 30-99  -> a1 30-40`)
	if n := len(tab.Held()); n != 2 {
		t.Errorf("%d locks, want 2", n)
	}
}

func TestWaiting(t *testing.T) {
	playScript(t, New(), `
		try a1 w 5 0-10    -> a1
		wait b1 w 5 0-5    ->
		wait c1 r 5 5-10   ->
		wait c2 w 5 0-10   ->
		wait c3 r 5 5-10   ->
		awaited            -> a
		unlock a1 w 5 0-10 -> b1 c1 c3
		unlock b1 w 5 0-9  ->
		cancel c 4         -> c2:interrupted
		cancel c 4         ->
		end c              ->
		try a1 w 5 0-10    -> a1
		wait a2 r 5 0-10   ->
		try a1 r 5 0-10    -> a1 a2`)
}

func TestDeadlock(t *testing.T) {
	playScript(t, New(), `
		try a1 w 5 0-1     -> a1
		try b1 w 6 0-1     -> b1
		try c1 w 7 0-1     -> c1
		wait a1 w 6 0-1    ->
		wait b1 w 7 0-1    ->
		wait c2 w 5 0-1    ->
		wait c1 w 5 0-1    -> c1:deadlock
		unlock c1 w 7 0-1  -> b1`)
}

func TestFlock(t *testing.T) {
	playScript(t, New(), `
		try a1 rflock 5    -> a1
		try a2 rflock 5    -> a2
		try b1 w 5 0-10    -> b1
		try b1 wflock 5    -> b1:locked
		wait a1 wflock 5   ->
		wait a2 wflock 5   -> a1
		unlock a1 wflock 5 -> a2
		try a2 wflock 5    -> a2`)
}

func TestNewLeader(t *testing.T) {
	tab := New()
	tab.Closed = true
	playScript(t, tab, `
		claim a1 w 5 0-10  ->
		try b1 w 5 0-10    ->
		wait b2 w 5 5-10   ->
		try b3 w 5 10-20   ->
		unlock a1 w 5 5-10 ->
		open               -> b1:locked b2 b3`)
}

func TestLease(t *testing.T) {
	tab := New()
	playScript(t, tab, `
		try a1 r 5 0-10    -> a1
		try b1 r 5 0-10    -> b1
		lease a w 5        -> false
		unlock b1 r 5 0-10 ->
		lease a w 5        -> true
		lease b w 5        -> false
		recall a w 5       ->
		try b1 wflock 5    -> b1
		try b1 w 5 20-30   ->
		try b2 w 5 0-10    ->
		ask b3 w 5 0-10    ->
		try a2 w 5 25-26   ->
		wait c1 w 5 0-1    ->
		try c2 w 5 20-30   ->
		cancel c 9         -> c2:interrupted
		awaited            -> a
		recall a w 5       -> a
		recall a w 5       ->
		return b1 w 5 0-99 ->
		return a1 w 5 20-22 -> a2 b1:locked b2 b3
		return a1 w 5 0-99 ->
		unlock b2 w 5 0-10 -> c1
		end b              ->
		end c              ->
		lease a w 5        -> true
		try b1 w 5 0-99    ->
		end a              -> b1
		end b              ->`)
	if len(tab.files)+len(tab.held)+len(tab.waits)+len(tab.in) != 0 {
		t.Errorf("left behind: %+v", tab)
	}
	tab.Closed = true
	playScript(t, tab, `lease a w 5 -> false`)
}

// TestLeaseOfSilentSession holds that the note of a session that has a lease keeps all others
// from the file: nobody knows which locks its programs have.
func TestLeaseOfSilentSession(t *testing.T) {
	tab, next := New(), New()
	playScript(t, tab, `lease a w 5 -> true`)
	next.Replace(parseOwner("a").SID, tab.HeldBy(parseOwner("a").SID))
	playScript(t, next, `try b1 r 5 1000-1001 -> b1:locked`)
}

func TestReturnOfOtherLocks(t *testing.T) {
	tab, a := New(), parseOwner("a1")
	playScript(t, tab, `lease a w 5 -> true`)
	one := Lock{Ino: 5, Owner: a, Range: lcfs.Range{Len: 1}}
	elsewhere := one
	elsewhere.Ino = 6
	for _, held := range [][]Lock{{elsewhere}, slices.Repeat([]Lock{one}, 2*MaxHeld)} {
		if _, err := tab.Return(a.SID, one.File(), held); lcfs.KindOf(err) != lcfs.Invalid {
			t.Errorf("%d locks on inode %d: %v", len(held), held[0].Ino, err)
		}
	}
}

func TestLimits(t *testing.T) {
	tab := New()
	for i := range int64(MaxHeld) {
		tab.Put(Lock{Ino: lcfs.Ino(i % 64), Owner: parseOwner("a1"), Range: lcfs.Range{Off: 2 * i, Len: 1}})
	}
	playScript(t, tab, `
		try a2 w 5 0-10    -> a2:too many locks
		try b1 w 99 0-10   -> b1`)
	wide := Lock{Ino: 100, Owner: parseOwner("a1"), Range: lcfs.Range{Len: 10}}
	tab.Put(wide)
	for off, want := range map[int64]bool{0: true, 5: false, 9: true, 20: true} {
		if wide.Range = (lcfs.Range{Off: off, Len: 1}); tab.MayUnlock(wide) != want {
			t.Errorf("byte %d of a lock on 10 bytes may be unlocked: %v", off, !want)
		}
	}
}

// TestLimitOfWaits: a session with too many waiting requests still gets locks that are free.
func TestLimitOfWaits(t *testing.T) {
	tab := New()
	playScript(t, tab, "try b1 wflock 1 -> b1")
	for i := range uint64(MaxWaits) {
		tab.Ask(Request{Lock: Lock{Ino: 1, Flock: true, Owner: Owner{parseOwner("a1").SID, 10 + i},
			Range: lcfs.Range{Len: End}}, Number: 10 + i, Wait: true})
	}
	playScript(t, tab, `
		wait a1 wflock 1 -> a1:too many locks
		wait a1 wflock 2 -> a1`)
}

// TestNothingIsMiscounted compares what is counted of each session with what is there, after each
// of many random events.
func TestNothingIsMiscounted(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	tab := New()
	for n := range uint64(20000) {
		l := Lock{Ino: lcfs.Ino(rnd.IntN(5)), Flock: rnd.IntN(2) == 0, Write: rnd.IntN(2) == 0,
			Owner: Owner{lcfs.SessionID{byte(rnd.IntN(4))}, uint64(rnd.IntN(3))}, Range: lcfs.Range{Len: End}}
		switch event := rnd.IntN(20); {
		case event < 10:
			tab.Ask(Request{Lock: l, Number: n, Wait: true})
		case event < 15:
			tab.Unlock(l)
		case event < 17:
			tab.Cancel(l.SID, n-uint64(rnd.IntN(10)))
		case event == 17:
			tab.Replace(l.SID, tab.HeldBy(l.SID))
		case event == 18:
			tab.Replace(l.SID, nil)
		default:
			tab.Closed = true
			tab.Ask(Request{Lock: l, Number: n, Wait: true})
			tab.Open()
		}
		there := map[lcfs.SessionID]map[File]int{}
		add := func(sid lcfs.SessionID, id File) {
			if there[sid] == nil {
				there[sid] = map[File]int{}
			}
			there[sid][id]++
		}
		for id, f := range tab.files {
			for o := range f.held {
				add(o.SID, id)
			}
			for _, r := range f.waits {
				add(r.SID, id)
			}
		}
		if !reflect.DeepEqual(there, tab.in) {
			t.Fatalf("after event %d: counted %v, there is %v", n, tab.in, there)
		}
	}
}

// reportLocksToNewLeader has so many sessions, each with a lock, tell a new leader what they hold.
func reportLocksToNewLeader(sessions int) {
	tab := New()
	tab.Closed = true
	for i := range sessions {
		sid := lcfs.SessionID{byte(i >> 8), byte(i)}
		tab.Replace(sid, []Lock{{Ino: lcfs.Ino(i), Owner: Owner{SID: sid}, Range: lcfs.Range{Len: End}}})
	}
	tab.Open()
}

// TestToldLocksCounted: for each session that takes as many allocations, however many there are.
func TestToldLocksCounted(t *testing.T) {
	each := func(sessions int) float64 {
		return testing.AllocsPerRun(3, func() { reportLocksToNewLeader(sessions) }) / float64(sessions)
	}
	few, many := each(1000), each(10000)
	if t.Logf("%.2f with 1,000 sessions, %.2f with 10,000", few, many); many > 1.2*few {
		t.Errorf("%.2f allocations for each of 1,000 sessions, %.2f for each of 10,000", few, many)
	}
}

// BenchmarkGrowthLocks measures the same in time.
func BenchmarkGrowthLocks(b *testing.B) {
	for _, sessions := range []int{1000, 10000} {
		b.Run(fmt.Sprint(sessions), func(b *testing.B) {
			for b.Loop() {
				reportLocksToNewLeader(sessions)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*sessions), "ns/unit")
		})
	}
}
