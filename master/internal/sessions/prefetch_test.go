package sessions

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// guessTable is a table in which session a guesses that it will need directory 1.
type guessTable struct {
	*Table
	now time.Time
}

var guessedDirs = []lcfs.Ino{1}

const repeatedDispute = "b:reads c:writes b:returns b:reads c:writes b:returns"

func newGuessTable() *guessTable {
	g := &guessTable{now: time.Unix(1000, 0)}
	g.Table = New(g.now, term, nil)
	for name := range strings.SplitSeq("abcdef", "") {
		g.Hello(g.now, sid(name), 0)
		g.BeginWake(sid(name))
		g.Claim(g.now, sid(name), nil)
	}
	return g
}

func (g *guessTable) copyDispute() dispute { return *cmp.Or(g.disputes.of[1], &dispute{}) }

// playEvents plays events of the form SESSIONS:EVENT.
func (g *guessTable) playEvents(events string) {
	for event := range strings.FieldsSeq(events) {
		names, what, _ := strings.Cut(event, ":")
		for name := range strings.SplitSeq(names, "") {
			g.playEvent(sid(name), what)
		}
	}
}

func (g *guessTable) playEvent(who lcfs.SessionID, what string) {
	switch what {
	case "reads", "writes":
		if v, _ := g.BeginAccess(g.now, who, what == "writes", guessedDirs); v != nil {
			g.EndAccess(g.now, v, true)
		}
	case "reading", "writing":
		g.BeginAccess(g.now, who, what == "writing", guessedDirs)
	case "returns":
		g.ReturnLeases(g.now, who, 0, guessedDirs)
	case "upgrades":
		g.UpgradeLeases(g.now, who, guessedDirs)
	case "unused":
		g.RecallUnused(g.now, who, guessedDirs)
	case "waits":
		g.now = g.now.Add(disputeTime / 4 * 3)
	case "opens":
		g.Opens.Add(who, Opened{Ino: 5, Dir: 1})
	case "silent":
		g.sessions[who].heard = g.now.Add(-SilentLimit)
	case "unheard":
		g.addSession(who, g.now)
	case "alone":
		g.grantVolumeLease(who, 1)
	default:
		panic(what)
	}
}

// checkGuesses makes a guess after each list of events, and compares its outcome. The outcome
// begins with "listed" if guess returns the directory.
func checkGuesses(t *testing.T, guess func(*guessTable) ([]lcfs.Ino, []Action), outcomes map[string]string) {
	for events, want := range outcomes {
		g := newGuessTable()
		g.playEvents(events)
		before := g.copyDispute()
		dirs, actions := guess(g)
		var got []string
		if slices.Contains(dirs, 1) {
			got = append(got, "listed")
		}
		for _, a := range actions {
			what := map[bool]string{false: "read", true: "write"}[a.Write]
			if a.Kind == Recall {
				what = "recall"
			}
			got = append(got, fmt.Sprintf("%s:%s", a.SID[:1], what))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("after %q: %q, want %q", events, got, want)
		}
		if g.copyDispute() != before {
			t.Errorf("after %q, the guess begins a dispute", events)
		}
	}
}

func TestOfferLeases(t *testing.T) {
	checkGuesses(t, func(g *guessTable) ([]lcfs.Ino, []Action) { return g.OfferLeases(g.now, sid("a"), guessedDirs) },
		map[string]string{
			"":                  "listed a:read",
			"b:reads c:reading": "listed a:read",
			"a:reads":           "listed",
			"a:writes":          "listed",
			"a:alone":           "listed",
			"b:alone":           "",
			"b:writes":          "",
			"b:writing":         "",
			"a:silent":          "",
			"z:unheard":         "",
			"a:reads a:unused":  "",

			"b:reads a:writes b:returns":         "listed a:read",
			repeatedDispute + " a:waits":         "",
			repeatedDispute + " a:waits a:waits": "listed a:read",
		})
}

func TestOfferedLeasesAreBounded(t *testing.T) {
	g, dirs := newGuessTable(), []lcfs.Ino{lcfs.WholeVolume}
	for i := range lcfs.Ino(maxLeases + 10) {
		dirs = append(dirs, i+1)
	}
	leased, _ := g.OfferLeases(g.now, sid("a"), dirs)
	if len(leased) != maxLeases || len(g.dirs) != maxLeases || slices.Contains(leased, lcfs.WholeVolume) {
		t.Errorf("%d leases on %d directories, beginning with %d", len(leased), len(g.dirs), leased[0])
	}
}

func TestUpgradeLeases(t *testing.T) {
	checkGuesses(t, func(g *guessTable) ([]lcfs.Ino, []Action) {
		return g.UpgradeLeases(g.now, sid("a"), []lcfs.Ino{1, 1})
	}, map[string]string{
		"a:reads":             "a:write",
		"abcde:reads":         "listed b:recall c:recall d:recall e:recall",
		"ab:reads a:upgrades": "listed",
		"":                    "",
		"a:writes":            "",
		"b:writes":            "",
		"bc:reads":            "",
		"abcdef:reads":        "",
		"a:reads b:reading":   "",
		"ab:reads a:unused":   "",
		"ab:reads b:upgrades": "",
		"ab:reads b:opens":    "",
		"ab:reads b:silent":   "",
		"a:reads a:silent":    "",
		"a:reads z:unheard":   "",

		"ab:reads a:upgrades b:returns":         "a:write",
		"ab:reads a:upgrades b:opens b:returns": "",
		repeatedDispute + " a:waits a:reads":    "",
	})
}

func TestRecallUnused(t *testing.T) {
	checkGuesses(t, func(g *guessTable) ([]lcfs.Ino, []Action) {
		actions := g.RecallUnused(g.now, sid("a"), []lcfs.Ino{lcfs.WholeVolume, 1})
		if !g.canSleepInstead(g.sessions[sid("a")]) {
			t.Error("the session ends if it falls asleep now")
		}
		return nil, actions
	}, map[string]string{
		"bac:reads":        "a:recall",
		"a:writes":         "a:recall",
		"b:reads":          "",
		"a:alone":          "",
		"a:reads b:writes": "",
		"a:reads a:silent": "",
	})
}
