package sessions

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// run plays a script. A line is `SECONDS EVENT [SESSION [NUMBER]] -> what is decided`; sessions are
// single letters, numbers of leases count from the term. "claims", "reads" and "writes" are about
// directory 1. Between the lines nobody is heard, but for sessions named in a "beat"
// line, which send keep-alives from then on.
func run(t *testing.T, known, script string) {
	t.Helper()
	start := time.Unix(1000, 0)
	var ids []lcfs.SessionID
	for k := range strings.FieldsSeq(known) {
		ids = append(ids, sid(k))
	}
	tab := New(start, term, ids)
	beating := map[string]bool{}
	last := start
	for n, line := range strings.Split(strings.TrimSpace(script), "\n") {
		event, want, _ := strings.Cut(line, "->")
		f := append(strings.Fields(event), "", "", "")
		at, err := strconv.ParseFloat(f[0], 64)
		if err != nil {
			t.Fatal(err)
		}
		now := start.Add(time.Duration(at * float64(time.Second)))
		for beat := last; beat.Before(now); beat = beat.Add(2 * time.Second) {
			for s := range beating {
				tab.RecordKeepAlive(beat, sid(s), false)
			}
		}
		last = now
		switch f[1] {
		case "hello", "beat", "flushing":
			beating[f[2]] = true
		case "silent":
			delete(beating, f[2])
		}
		got, actions, ok := playEvent(tab, now, f[1], sid(f[2]), f[3])
		if !ok {
			t.Fatalf("line %d: %q", n+1, f[1])
		}
		// nobody makes notes here
		for _, a := range slices.DeleteFunc(append(actions, tab.Decide(now)...),
			func(a Action) bool { return a.Kind == Sleep }) {
			what := []string{Grant: "grant ", Recall: "recall ", End: "end "}[a.Kind] + string(a.SID[:1])
			if a.Kind != End {
				what += fmt.Sprintf(" %d", a.Number-term<<32)
			}
			got = append(got, what)
		}
		if text := strings.Join(got, ", "); text != strings.TrimSpace(want) {
			t.Errorf("line %d, %s: got %q", n+1, line, text)
		}
	}
}

// term is that of the scripts.
const term = 7

func sid(s string) (id lcfs.SessionID) {
	copy(id[:], s)
	return id
}

// playEvent tells the table of an event, and returns what it answers; ok: there is such an event.
func playEvent(tab *Table, now time.Time, event string, who lcfs.SessionID, lease string) (got []string,
	actions []Action, ok bool) {
	number, _ := strconv.ParseUint(lease, 10, 64)
	switch event {
	case "hello":
		if lease != "" {
			got = append(got, fmt.Sprintf("kept=%v", tab.Hello(now, who, term<<32+number)))
		} else {
			tab.Hello(now, who, 0)
		}
	case "beat", "flushing":
		tab.RecordKeepAlive(now, who, event == "flushing")
	case "return":
		tab.ReturnLeases(now, who, term<<32+number, nil)
	case "claims":
		got = append(got, fmt.Sprint(tab.Claim(now, who, []Lease{{Dir: 1, Write: lease == "write"}})))
	case "reads", "writes":
		var visit *Access
		if visit, actions = tab.BeginAccess(now, who, event == "writes", []lcfs.Ino{1}); visit != nil {
			tab.EndAccess(now, visit, false)
		}
		got = append(got, fmt.Sprint(visit != nil))
	case "ended":
		tab.ForgetSession(who)
	case "admit":
		got = append(got, fmt.Sprint(tab.Admit(now, who, nil)))
	case "done":
		tab.Done(who)
	case "locked":
		tab.RecordLockWait(now, who)
	case "unheard":
		tab.RecordEarlyLockWait(now)
	case "stalled": // for so many seconds
		tab.RecordStall(now.Add(-time.Duration(number)*time.Second), now)
	case "pause":
		tab.Pause()
	case "resume":
		tab.Resume(now)
	case "tick", "silent":
	default:
		return nil, nil, false
	}
	return got, actions, true
}

// TestManyFindANewLeader: a session that has yet to say hello does not end while others still do,
// as thousands take their time, however long that is. Requests that wait ask again after the last.
func TestManyFindANewLeader(t *testing.T) {
	now := time.Unix(1000, 0)
	var known []lcfs.SessionID
	for i := range 30 {
		known = append(known, lcfs.SessionID{byte(i + 1)})
	}
	table := New(now, 1, known)
	ended := func(after time.Duration) (n int) {
		for _, sid := range known[:20] {
			table.RecordKeepAlive(now.Add(after), sid, false)
		}
		for _, a := range table.Decide(now.Add(after)) {
			if a.Kind == End {
				n++
			}
		}
		return n
	}
	for i, sid := range known[:20] {
		at := time.Duration(i) * 9 * time.Second // the last after 171 s
		table.Hello(now.Add(at), sid, 0)
		if n := ended(at); n > 0 {
			t.Fatalf("%d sessions end after %v, while others find the leader", n, at)
		}
		if table.Retry() {
			t.Fatalf("all that wait ask again after %v, while others find the leader", at)
		}
	}
	if n := ended(180 * time.Second); n > 0 {
		t.Errorf("%d sessions end 9 s after the last found the leader", n)
	}
	if n := ended(182 * time.Second); n != 10 {
		t.Errorf("%d sessions end 11 s after the last found the leader, want 10", n)
	}
	for _, sid := range known[20:] {
		table.ForgetSession(sid)
	}
	if !table.Retry() {
		t.Error("those that wait are not told that all is known")
	}
}

func TestMountThatIsAloneHasAllLeases(t *testing.T) {
	run(t, "", `
		0   hello a      -> grant a 1
		1   admit a      -> true
		2   hello b      ->
		2   admit b      -> true
		2   reads b      -> false, recall a 1
		2   reads b      -> false
		2   reads a      -> true
		3   return a 1   ->
		3   reads b      -> true
		3   reads a      -> true
		5   done a       ->
		5   done b       ->
		20  tick         ->
		21  ended b      -> grant a 2`)
}

func TestAloneForAMomentFirst(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		1    hello b     ->
		1    return a 1  ->
		2    tick        ->
		2    ended b     ->
		2.5  tick        ->
		3    tick        -> grant a 2`)
}

func TestNobodyIsAloneAmongMounts(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		10   hello b     ->
		10   return a 1  ->
		60   tick        ->
		60   silent b    ->
		60.9 tick        ->
		71   tick        -> grant a 2`)
}

func TestSilentHolderEndsWhenSomebodyWaits(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		1    silent a    ->
		100  tick        ->
		100  hello b     ->
		100  reads b     -> false, recall a 1, end a
		101  reads b     -> false
		102  ended a     -> grant b 2
		102  reads b     -> true`)
}

func TestHolderThatKeepsTheLeaseEnds(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		1    hello b     ->
		1    reads b     -> false, recall a 1
		61   tick        ->
		68   tick        ->
		69   tick        -> end a
		70.5 ended a     -> grant b 2
		70.5 reads b     -> true`)
}

// A mount that others have given up on may take its time.
func TestHolderKeepsTheLeaseWhenNobodyWaitsAnyMore(t *testing.T) {
	script := `
		0    hello a     -> grant a 1
		1    hello b     ->
		1    reads b     -> false, recall a 1
		20   silent b    ->`
	for at := 30; at < 400; at += 10 {
		script += fmt.Sprintf("\n%d tick ->", at)
	}
	run(t, "", script+`
		400  admit a     -> true
		401  hello b     ->
		401  reads b     -> false
		402  admit a     -> true
		450  tick        ->
		480  tick        -> end a`)
}

func TestHolderThatIsBusyFlushingGetsTime(t *testing.T) {
	const recall = `
		0    hello a     -> grant a 1
		1    hello b     ->
		1    reads b     -> false, recall a 1`
	run(t, "", recall+`
		55   admit a     -> true
		62   tick        ->
		64   done a      ->
		65   tick        ->
		74   tick        -> end a`)
	run(t, "", recall+`
		55   flushing a  ->
		62   tick        ->
		65   tick        ->
		74   tick        -> end a`)
	busy := recall
	for at := 55; at < 300; at += 9 {
		busy += fmt.Sprintf("\n%d admit a -> true", at)
	}
	run(t, "", busy+`
		301  admit a     -> true
		309  tick        ->
		311  tick        -> end a`)
}

func TestSleeperIsNotInTheWay(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		1    hello b     ->
		1    return a 1  ->
		1    admit b     -> true
		2    silent b    ->
		30   tick        ->
		31   done b      -> grant a 2
		40   admit b     -> false
		41   beat b      ->
		41   reads b     -> false, recall a 2
		42   return a 2  ->
		42   reads b     -> true
		43   silent b    ->
		3700 tick        -> end b
		3701 ended b     -> grant a 3`)
}

func TestSilentOwnerOfALockEnds(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		0    hello b     ->
		0    return a 1  ->
		1    silent a    ->
		30   tick        -> grant b 2
		40   locked b    ->
		41   locked a    -> end a`)
	run(t, "a b", `
		0    hello b 0   -> kept=true
		20   tick        ->
		21   unheard     -> end a`)
}

func TestNewLeaderWaitsForEverybody(t *testing.T) {
	run(t, "a b", `
		0    hello b     ->
		1    reads b     -> false
		9    reads b     -> false
		10   tick        -> end a
		10   reads b     -> false
		11   ended a     -> grant b 1`)
	run(t, "a b", `
		0    hello b     ->
		1    hello a     ->
		1    reads b     -> true
		1    reads a     -> true`)
	run(t, "a b c", `
		0    hello a 0   -> kept=true
		1    admit a     -> true
		20   tick        ->
		20   hello b     -> end c
		20   reads b     -> false
		21   ended c     ->
		21   reads b     -> false, recall a 0`)
}

// TestLeasesServeBeforeAllAreThere: what a mount has a lease on nobody else can have changed, nor
// with one to write read.
func TestLeasesServeBeforeAllAreThere(t *testing.T) {
	run(t, "a b c", `
		0    hello a          ->
		0    claims a write   -> true
		0    reads a          -> true
		0    writes a         -> true
		1    hello b          ->
		1    reads b          -> false`)
	run(t, "a b c", `
		0    hello a          ->
		0    claims a read    -> true
		0    writes a         -> false
		0    reads a          -> true
		0    hello b          ->
		0    claims b read    -> true
		0    reads b          -> true
		0    writes b         -> false`)
}

func TestNewLeaderKeepsAClaimedLease(t *testing.T) {
	run(t, "a b", `
		0    hello a 0   -> kept=true
		0    admit a     -> true
		1    hello b     ->
		1    reads b     -> false, recall a 0
		2    done a      ->
		2    return a 0  ->
		2    reads b     -> true`)
	run(t, "a", `
		0    hello a     -> grant a 1
		1    hello a 0   -> kept=false, grant a 2
		2    hello a 2   -> kept=true`)
}

func TestRecallIsRepeatedOnANewStream(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		1    hello b     ->
		1    reads b     -> false, recall a 1
		5    hello a 1   -> kept=true
		5    reads b     -> false, recall a 1
		61   tick        ->
		71   tick        -> end a`)
}

// TestLateReturn has a return of the lease on the whole volume cross with the next grant.
func TestLateReturn(t *testing.T) {
	run(t, "", `
		0    hello a     -> grant a 1
		1    hello a     -> grant a 2
		2    return a 1  ->
		3    hello b     ->
		3    reads b     -> false, recall a 2`)
}

// TestNoLeaseBesideOldRequests has a request of a mount that was alone end after it has returned
// its lease: what another has read meanwhile may be older, and is not covered by a lease.
func TestNoLeaseBesideOldRequests(t *testing.T) {
	now, a, b := time.Unix(1000, 0), lcfs.SessionID{1}, lcfs.SessionID{2}
	tab := New(now, 1, nil)
	tab.Hello(now, a, 0)
	grant := tab.Decide(now)
	change, _ := tab.BeginAccess(now, a, true, []lcfs.Ino{7})
	tab.Hello(now, b, 0)
	tab.Claim(now, b, nil)
	tab.ReturnLeases(now, a, grant[0].Number, nil)
	read := func() []Action {
		visit, _ := tab.BeginAccess(now, b, false, []lcfs.Ino{7})
		return tab.EndAccess(now, visit, true)
	}
	if gifts := read(); len(gifts) > 0 {
		t.Errorf("granted: %+v", gifts)
	}
	tab.EndAccess(now, change, true)
	if gifts := read(); len(gifts) != 1 {
		t.Errorf("granted afterwards: %+v", gifts)
	}
}

func TestOpens(t *testing.T) {
	a, b := lcfs.SessionID{1}, lcfs.SessionID{2}
	o := NewOpens()
	in := func(dir lcfs.Ino, inos ...lcfs.Ino) (list []Opened) {
		for _, ino := range inos {
			list = append(list, Opened{ino, dir})
		}
		return list
	}
	o.Add(a, in(1, 5, 5, 6)...)
	o.Add(b, in(1, 5)...)
	o.Remove(a, 5, 7)
	if !o.Held(5) || o.HeldBy(a, 5) || !o.HeldBy(b, 5) || !o.Held(6) || o.Held(7) {
		t.Error("after Remove")
	}
	if !o.Elsewhere(1, a) || !o.Elsewhere(1, b) || o.Elsewhere(2, a) {
		t.Error("Elsewhere")
	}
	o.Replace(b, in(2, 8))
	if o.Held(5) || !o.Held(8) || o.Len(b) != 1 || o.Elsewhere(1, a) || !o.Elsewhere(1, b) || !o.Elsewhere(2, a) {
		t.Error("after Replace")
	}
	if o.BeginFree(8) || !o.BeginFree(9) {
		t.Error("BeginFree")
	}
	if o.Add(a, in(2, 9)...); o.Held(9) || !o.Freeing(9) {
		t.Error("opened while it was being freed")
	}
	o.EndFree(9)
	if o.Add(a, in(2, 9)...); !o.Held(9) {
		t.Error("after EndFree")
	}
	o.Replace(a, nil)
	o.Replace(b, nil)
	if len(o.count)+len(o.by)+len(o.dirs) != 0 {
		t.Errorf("left behind: %v %v %v", o.count, o.by, o.dirs)
	}
}

// TestWholeTreeAtOnce has one session go through many directories on which another has leases.
func TestWholeTreeAtOnce(t *testing.T) {
	now := time.Unix(1000, 0)
	maker, reader := lcfs.SessionID{1}, lcfs.SessionID{2}
	tab := New(now, 1, nil)
	var made []Lease
	for i := range 100 {
		made = append(made, Lease{Dir: lcfs.Ino(i + 1), Write: true})
	}
	tab.Hello(now, maker, 0)
	tab.Hello(now, reader, 0)
	if !tab.Claim(now, maker, made) || !tab.Claim(now, reader, nil) {
		t.Fatal("claims refused")
	}
	waits := 0
	for _, l := range made {
		visit, recalls := tab.BeginAccess(now, reader, false, []lcfs.Ino{l.Dir})
		for visit == nil {
			waits++
			tab.ReturnLeases(now, maker, 0, recalls[0].Dirs)
			visit, recalls = tab.BeginAccess(now, reader, false, []lcfs.Ino{l.Dir})
		}
		tab.EndAccess(now, visit, true)
	}
	if waits != several {
		t.Errorf("waited %d times for leases, want %d", waits, several)
	}
}

// TestReturningLease has a session connect anew while it returns a lease to read. A lease to write
// in its place would seem to be what comes back, while the session goes on believing in it.
func TestReturningLease(t *testing.T) {
	now, sid := time.Unix(1000, 0), lcfs.SessionID{1}
	tab := New(now, 1, nil)
	tab.Hello(now, sid, 0)
	tab.Claim(now, sid, []Lease{{Dir: 7, Returning: true}})
	change := func() []Action {
		visit, _ := tab.BeginAccess(now, sid, true, []lcfs.Ino{7})
		return tab.EndAccess(now, visit, true)
	}
	if gifts := change(); len(gifts) > 0 {
		t.Errorf("given while another is on its way back: %+v", gifts)
	}
	tab.ReturnLeases(now, sid, 0, []lcfs.Ino{7})
	if gifts := change(); len(gifts) != 1 || !gifts[0].Write {
		t.Errorf("given afterwards: %+v", gifts)
	}
}

// TestReaderGivesWay has a mount read all the time what another one changes. A recall takes longer
// than the time between two changes, so the reader gets its lease back only when the changes stop.
func TestReaderGivesWay(t *testing.T) {
	now, writer, reader := time.Unix(1000, 0), lcfs.SessionID{1}, lcfs.SessionID{2}
	tab := New(now, 1, nil)
	tab.Hello(now, writer, 0)
	tab.Hello(now, reader, 0)
	tab.Claim(now, writer, []Lease{{Dir: 7, Write: true}})
	tab.Claim(now, reader, nil)
	tab.Opens.Add(reader, Opened{Ino: 8, Dir: 7})
	try := func(who, other lcfs.SessionID, write bool) bool {
		visit, recalls := tab.BeginAccess(now, who, write, []lcfs.Ino{7})
		if visit == nil {
			for _, a := range recalls {
				now = now.Add(20 * time.Millisecond)
				tab.ReturnLeases(now, other, 0, a.Dirs)
			}
			return false
		}
		tab.EndAccess(now, visit, true)
		return true
	}
	changes := 0
	for range 500 {
		now = now.Add(10 * time.Millisecond)
		tab.RecordKeepAlive(now, writer, false)
		tab.RecordKeepAlive(now, reader, false)
		if try(writer, reader, true) {
			changes++
		}
		try(reader, writer, false) // before the writer tries again
	}
	if changes < 450 {
		t.Errorf("%d of 500 changes came through at once", changes)
	}
	now = now.Add(50 * time.Millisecond)
	try(reader, writer, false)
	if has, _ := tab.Leases(reader); has != 1 {
		t.Error("the reader has no lease after the changes have stopped")
	}
}
