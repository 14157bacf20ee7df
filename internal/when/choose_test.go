package when

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

var now = time.Date(2026, 12, 21, 14, 30, 0, 0, time.FixedZone("here", 3600))

// listSnapshots takes pairs of a name and a time in December of the test's zone.
func listSnapshots(t *testing.T, pairs ...string) (all []Snapshot) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		at, err := time.ParseInLocation(time.DateTime, "2026-12-"+pairs[i+1], now.Location())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, Snapshot{Name: pairs[i], Taken: at})
	}
	return all
}

func wantChoices(t *testing.T, all []Snapshot, read func(string, time.Time) When, choices map[string]string) {
	t.Helper()
	for text, want := range choices {
		got := ""
		if i, err := read(text, now).Choose(all); err == nil {
			got = all[i].Name
		} else if lcfs.KindOf(err) != lcfs.NotFound {
			t.Errorf("%s: %v", text, err)
		}
		if got != want {
			t.Errorf("%s means the snapshot %q, not %q", text, got, want)
		}
	}
}

func TestChooseByTime(t *testing.T) {
	all := listSnapshots(t, "old", "13 00:00:01", "midnight", "20 00:00:01", "a", "20 13:00:01", "b", "20 13:00:40",
		"evening", "20 23:00:01", "noon", "21 13:00:01", "hourly", "21 14:00:01", "the upgrade", "21 14:13:00")
	same := map[string]string{
		"the upgrade": "the upgrade", "Latest": "the upgrade", "now": "the upgrade", " noon ": "noon",
		"14:00": "hourly", "13:59": "noon", "13.30": "noon", "14:13": "the upgrade",
		"15:00":            "b", // of yesterday: today's is still to come
		"2026-12-20 13:00": "a", "2026-12-20_13.00": "a", "2026-12-20 22:59": "b", "2026-12-18": "old",
		// only a time without seconds includes its minute
		"14:00:00": "noon", "14.00.00": "noon", "30m": "noon", "14:00:01": "hourly", "2026-12-20 13:00:39": "a",
		"2h": "evening", "1d": "b", "1w": "old",
		"2w": "", "2026-12-01": "", "tomorrow": "", "-3h": "", "h": "", "": "", ByName: "",
	}
	same["2026-12-21 23:59"], same["2026-12-22"], same["2027-12-21 10:00"] = "the upgrade", "", ""
	wantChoices(t, all, Since, same)
	wantChoices(t, all, UpTo, same)
	wantChoices(t, all, Since, map[string]string{"yesterday": "midnight", "2026-12-20": "midnight"})
	wantChoices(t, all, UpTo, map[string]string{"yesterday": "evening", "2026-12-20": "evening"})
	wantChoices(t, nil, Since, map[string]string{"latest": "", "2h": "", "name": ""})
}

// TestBriefIsNeverLatest: only a time or a name chooses a recent snapshot, or that of a clean-up.
func TestBriefIsNeverLatest(t *testing.T) {
	all := listSnapshots(t, "hourly", "21 14:00:01", "early", "21 14:07:00", "clean-up", "21 14:10:00",
		"late", "21 14:29:00")
	all[1].Recent, all[2].Expires, all[3].Recent = true, now.AddDate(0, 0, 7), true
	wantChoices(t, all, Since, map[string]string{"latest": "hourly", "14:00": "hourly", "14:07": "early",
		"5m": "clean-up", "0s": "late", "early": "early"})
	wantChoices(t, all[1:], Since, map[string]string{"latest": "", "0s": "late"})
	if _, err := Since("typo", now).Choose(all); err == nil || strings.Contains(err.Error(), "early") {
		t.Errorf("an unknown name gets %v", err)
	}
}

func TestChooseAfterWrongClock(t *testing.T) {
	all := listSnapshots(t, "first", "21 10:00:00", "ahead", "31 10:30:00", "second", "21 11:00:00",
		"third", "21 12:00:00", "behind", "01 14:00:00")
	wantChoices(t, all, Since, map[string]string{"10:45": "first", "11:30": "second", "1s": "third", "latest": "behind"})
}

func TestNameLikeTime(t *testing.T) {
	all := listSnapshots(t, "good", "19 09:00:00")
	const late = "21 14:20:00"
	hidden := []string{"2h", "14:00", "13.10", "yesterday", "2 days", "2026-12-20", "2026-12-21 14:00",
		"2026-12-21_14.00", "2026-12-20_14.20", "2026-12-21T14:10:00+01:00"}
	own := []string{"2026-12-21", "2026-12-21 14:20", "2026-12-21T13:19:55", "2026-12-21T14:19:55+01:00",
		"2026-12-21_14.20", "2026-12-21_18.50", "2026-12-21_05.19", "0", "@2h", "latest one"}
	for _, name := range append(append([]string{" x"}, hidden...), own...) {
		all = append(all, listSnapshots(t, name, late)...)
	}
	for _, s := range all {
		wantChoices(t, all, Since, map[string]string{Spell(s.Name): s.Name, ByName + s.Name + "/": s.Name})
		wantChoices(t, listSnapshots(t, "other", "01 00:00:00"), Since, map[string]string{Spell(s.Name): ""})
	}
	for _, name := range hidden {
		wantChoices(t, all, UpTo, map[string]string{name: "good"})
		if got := Since(name, now).Warning(all, strconv.Quote); !strings.HasSuffix(got, strconv.Quote(ByName+name)) {
			t.Errorf("the warning for %s is %q", name, got)
		}
	}
	for _, name := range own {
		wantChoices(t, all, Since, map[string]string{name: name})
		got := Since(name, now).Warning(all, strconv.Quote)
		if isDay := name == own[0]; isDay && !strings.HasSuffix(got, `"2026-12-21 00:00"`) || !isDay && got != "" {
			t.Errorf("the warning for %s is %q", name, got)
		}
		if got := UpTo(name, now).Warning(all, strconv.Quote); got != "" {
			t.Errorf("the warning up to %s is %q", name, got)
		}
	}
}
