package sessions

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// playTurns plays a script among the sessions a to d. A line is `MILLISECONDS SESSION EVENT DIRS ->
// decisions`, and DIRS has one digit for each directory.
//
// The events series, change, firm and read ask for turns: a series, one change, a firm read and a
// plain read. end ends the session's oldest running turn in DIRS, and return returns leases. commit
// makes a change without a turn, and open opens a file.
func playTurns(t *testing.T, script string) {
	t.Helper()
	g := newGuessTable()
	start := g.now
	for line := range strings.Lines(strings.TrimSpace(script)) {
		event, want, _ := strings.Cut(line, "->")
		var millis time.Duration
		var who, what, digits string
		if _, err := fmt.Sscan(event, &millis, &who, &what, &digits); err != nil {
			t.Fatal(line, err)
		}
		var dirs []lcfs.Ino
		for _, digit := range digits {
			dirs = append(dirs, lcfs.Ino(digit-'0'))
		}
		g.now = start.Add(millis * time.Millisecond)
		actions, isRefused := g.playTurnEvent(sid(who), what, dirs)
		got := describeActions(append(actions, g.AdvanceQueues(g.now)...))
		if isRefused {
			got = slices.Insert(got, 0, "refused")
		}
		if text := strings.Join(got, ", "); text != strings.TrimSpace(want) {
			t.Fatalf("%s: got %q", strings.TrimSpace(line), text)
		}
	}
}

func (g *guessTable) playTurnEvent(who lcfs.SessionID, what string, dirs []lcfs.Ino) (_ []Action, isRefused bool) {
	switch what {
	case "series", "change", "firm", "read":
		g.QueueTurn(g.now, who, TurnRequest{Inodes: dirs, Dirs: dirs, Series: what == "series",
			Write: what == "change", Firm: what == "firm"})
	case "end":
		turns := g.sessions[who].turns
		isMeant := func(u *Turn) bool { return u.hasBegun() && slices.Equal(u.Dirs, dirs) }
		return g.EndTurn(g.now, turns[slices.IndexFunc(turns, isMeant)]), false
	case "return":
		g.ReturnLeases(g.now, who, 0, dirs)
	case "commit":
		v, recalls := g.BeginCommit(g.now, who, 1, commitOn(dirs[0], dirs[0]), dirs)
		if v == nil {
			return recalls, true
		}
		return g.EndAccess(g.now, v, true), false
	case "open":
		g.Opens.Add(who, Opened{Ino: 10*dirs[0] + lcfs.Ino(who[0]-'a'), Dir: dirs[0]})
	default:
		panic(what)
	}
	return nil, false
}

func describeActions(actions []Action) (texts []string) {
	for _, a := range actions {
		var text string
		switch {
		case a.Kind == TurnOver:
			continue
		case a.Kind == BeginTurn:
			text = "begins"
		case a.Kind == Recall:
			text = fmt.Sprintf("recall %d %v", a.Dirs, a.Length)
		case len(a.Open) > 0:
			text = fmt.Sprintf("writes %d beside %d", a.Dirs, a.Open)
		case a.Write:
			text = fmt.Sprintf("writes %d", a.Dirs)
		default:
			text = fmt.Sprintf("reads %d", a.Dirs)
		}
		texts = append(texts, fmt.Sprintf("%c %s", a.SID[0], text))
	}
	return texts
}

func TestSeriesRotateInOrder(t *testing.T) {
	playTurns(t, `
		0  a series 1 -> a writes [1], a begins
		0  a end 1    ->
		0  b series 1 -> a recall [1] 20ms
		1  c series 1 ->
		20 a return 1 -> b writes [1], b begins, b recall [1] 20ms
		20 a series 1 ->
		21 b end 1    ->
		40 b return 1 -> c writes [1], c begins, c recall [1] 20ms
		40 b series 1 ->
		41 c end 1    ->
		60 c return 1 -> a writes [1], a begins, a recall [1] 20ms`)
}

func TestVisitorGoesFirst(t *testing.T) {
	playTurns(t, `
		0  a series 1 -> a writes [1], a begins
		0  a end 1    ->
		0  b series 1 -> a recall [1] 20ms
		20 a return 1 -> b writes [1], b begins
		20 b end 1    ->
		20 a series 1 -> b recall [1] 20ms
		30 c commit 1 -> refused
		30 c change 1 ->
		40 b return 1 -> c reads [1], c begins, c recall [1] 20ms
		41 c commit 1 ->
		42 c return 1 -> a writes [1], a begins`)
}

func TestRecallCarriesRestOfHold(t *testing.T) {
	playTurns(t, `
		0  a series 12 -> a writes [1 2], a begins
		0  a end 12    ->
		5  b read 1    -> a recall [1] 15ms
		25 c read 2    -> a recall [2] 0s`)
	// a lease that came without a turn has no hold
	playTurns(t, `
		0 a commit 1 -> a writes [1]
		0 b read 1   -> a recall [1] 0s`)
}

func TestTurnOnTwoDirectories(t *testing.T) {
	playTurns(t, `
		0  a series 1  -> a writes [1], a begins
		0  a end 1     ->
		1  b series 12 -> a recall [1] 19ms
		2  c commit 2  ->
		3  c read 2    -> c begins
		3  c end 2     ->
		4  d series 2  -> d begins
		20 a return 1  ->
		20 a series 1  ->
		20 c commit 2  -> refused
		21 d end 2     -> b writes [1 2], b begins, b recall [1] 20ms`)
}

func TestReadersDoNotStarveWriter(t *testing.T) {
	playTurns(t, `
		0 a read 1   -> a reads [1], a begins
		0 a end 1    ->
		1 b series 1 -> a recall [1] 4ms
		2 c read 1   -> c begins
		2 c end 1    ->
		5 a return 1 -> b writes [1], b begins`)
}

func TestReaderHoldsAsLongAsItHasWaited(t *testing.T) {
	playTurns(t, `
		0  a series 1  -> a writes [1], a begins
		0  a end 1     ->
		8  b read 1    -> a recall [1] 12ms
		20 a return 1  -> b reads [1], b begins
		20 b end 1     ->
		21 a series 1  -> b recall [1] 11ms`)
}

func TestGreedySessionGoesToBack(t *testing.T) {
	playTurns(t, `
		0  a open 1   ->
		0  b change 1 -> b reads [1], b begins
		0  b change 1 ->
		0  b change 1 ->
		1  c change 1 -> b recall [1] 19ms
		2  b return 1 ->
		5  b end 1    -> b reads [1], b begins, b recall [1] 15ms
		6  b return 1 ->
		20 b end 1    -> c reads [1], c begins, c recall [1] 20ms`)
}

func TestWriteLeaseBesideOpenFiles(t *testing.T) {
	for name, script := range map[string]string{
		"the grant lists the files of other sessions": `
			0 a open 1   ->
			0 b open 1   ->
			0 c open 1   ->
			0 c open 2   ->
			0 a series 1 -> a writes [1] beside [11 12], a begins`,
		"a session without series, such as a mount of 0.6": `
			0 b open 1   ->
			0 a commit 1 ->
			0 a change 1 -> a reads [1], a begins
			0 a open 2   ->
			0 a commit 2 -> a writes [2]`,
		"the flushes could wait for each other": `
			0 a open 2   ->
			0 b open 1   ->
			0 a series 1 -> a writes [1] beside [11], a begins
			0 b series 2 -> b reads [2], b begins
			0 b series 3 -> b writes [3], b begins`,
	} {
		t.Run(name, func(t *testing.T) { playTurns(t, script) })
	}
}

func TestMayLoseRace(t *testing.T) {
	for events, want := range map[string]bool{"": true, "a:reads": true, "a:writes": false, "a:alone": false} {
		g := newGuessTable()
		g.playEvents(events)
		c := &meta.Commit{}
		if v, _ := g.BeginCommit(g.now, sid("a"), 1, c, guessedDirs); v.MayLoseRace() != want {
			t.Errorf("after %q: %v", events, !want)
		}
		if v, _ := g.BeginCommit(g.now, sid("a"), 1, c, guessedDirs); v.MayLoseRace() {
			t.Errorf("after %q, the repetition of a commit may lose against the commit itself", events)
		}
		if v, _ := g.BeginCommit(g.now, sid("a"), 2, c, []lcfs.Ino{1, 2}); v.MayLoseRace() == (events == "a:alone") {
			t.Errorf("after %q, with a further directory: %v", events, v.MayLoseRace())
		}
	}
}

// Session b holds directory 2 again and again, while its change waits in directory 1.
func TestTurnKeepsPlaceWhileSessionHoldsElsewhere(t *testing.T) {
	playTurns(t, `
		0  a series 1 -> a writes [1], a begins
		0  a end 1    ->
		0  c series 1 -> a recall [1] 20ms
		1  b change 1 ->
		1  b series 2 -> b writes [2], b begins
		1  b end 2    ->
		2  d series 2 -> b recall [2] 19ms
		20 a return 1 -> c writes [1], c begins, c recall [1] 20ms
		20 a series 1 ->
		21 c end 1    ->
		21 b return 2 -> d writes [2], d begins
		40 c return 1 -> b reads [1], b begins, b recall [1] 20ms`)
}

// Session a always has a further turn waiting, and keeps its read lease. So its clock never stops.
func TestOverlappingTurnsUseUpHold(t *testing.T) {
	playTurns(t, `
		0  b firm 2   -> b reads [2], b begins
		20 b end 2    ->
		20 b return 2 ->
		50 c open 1   ->
		50 a change 1 -> a reads [1], a begins
		50 b firm 1   ->
		51 a change 1 ->
		70 a end 1    -> b reads [1], b begins, b recall [1] 20ms`)
}

func TestPlainReadPassesNoFirmTurn(t *testing.T) {
	playTurns(t, `
		0 a series 1 -> a writes [1], a begins
		0 a return 1 ->
		1 b read 1   -> b begins
		2 b commit 1 -> refused`)
}
