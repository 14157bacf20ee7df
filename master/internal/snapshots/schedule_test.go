package snapshots

import (
	"slices"
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

const form = "2006-01-02 15:04 MST"

func at(t *testing.T, in *time.Location, text string) time.Time {
	t.Helper()
	when, err := time.ParseInLocation("2006-01-02 15:04", text, in)
	if err != nil {
		t.Fatal(err)
	}
	return when
}

func zone(t *testing.T, name string) *time.Location {
	t.Helper()
	in, err := time.LoadLocation(name)
	if err != nil {
		t.Skip(err)
	}
	return in
}

// keeping lets leaders keep a schedule by their clocks, a look at a time.
type keeping struct {
	state.Schedule
	list  []state.Snapshot
	taken time.Time // as the present leader knows
	first time.Time

	protect time.Duration
}

func (k *keeping) look(now time.Time) (took bool) {
	if n := len(k.list); n > 0 && k.taken.IsZero() {
		k.taken = time.Unix(0, k.list[n-1].Taken)
	}
	if took = isSnapshotDue(k.Schedule, k.taken.In(now.Location()), k.first, now); took {
		k.taken = now
		k.list = append(k.list, state.Snapshot{Number: uint64(now.Unix()), Taken: now.UnixNano()})
	}
	old := expiredSnapshots(k.Schedule, k.list, now.Location())
	if k.protect > 0 {
		old = spareProtected(old, selectProtected(k.list, k.protect), len(k.list))
	}
	k.list = slices.DeleteFunc(k.list, func(s state.Snapshot) bool {
		return slices.ContainsFunc(old, func(o state.Snapshot) bool { return o.Number == s.Number })
	})
	return took
}

// change has another leader go on, which knows only the log.
func (k *keeping) change(first time.Time) { k.taken, k.first = time.Time{}, first }

func (k *keeping) times(in *time.Location) (out []string) {
	for _, s := range k.list {
		out = append(out, time.Unix(0, s.Taken).In(in).Format(form))
	}
	return out
}

// TestMonths keeps the schedule that a cluster has of itself for two months, with a leader that
// changes every few hours: there is the last of each of 24 hours, 7 days and 6 weeks.
func TestMonths(t *testing.T) {
	in := time.UTC
	start := at(t, in, "2026-10-01 09:20")
	k := &keeping{Schedule: state.DefaultSchedule, first: start}
	taken := 0
	now := start
	for i := 0; now.Before(at(t, in, "2026-12-20 14:30")); i++ {
		if i%100 == 99 {
			k.change(now)
		}
		if k.look(now) {
			taken++
		}
		now = now.Add(10 * time.Minute)
	}
	if hours := int(now.Sub(start).Hours()) + 1; taken != hours {
		t.Errorf("%d were taken in %d hours", taken, hours)
	}
	want := []string{"2026-11-15 23:00 UTC", "2026-11-22 23:00 UTC",
		"2026-11-29 23:00 UTC", "2026-12-06 23:00 UTC", "2026-12-13 23:00 UTC", "2026-12-14 23:00 UTC",
		"2026-12-15 23:00 UTC", "2026-12-16 23:00 UTC", "2026-12-17 23:00 UTC", "2026-12-18 23:00 UTC"}
	for hour := at(t, in, "2026-12-19 15:00"); !hour.After(now); hour = hour.Add(time.Hour) {
		want = append(want, hour.Format(form))
	}
	if got := k.times(in); !slices.Equal(got, want) {
		t.Errorf("there are\n%q, want\n%q", got, want)
	}
}

// TestDefaultReachesFourWeeks looks at each hour of twelve weeks, in which summer time begins.
func TestDefaultReachesFourWeeks(t *testing.T) {
	const reach, warmUp = 28 * units.Day, 35 * units.Day // the first week keeps only its last snapshot
	start := at(t, zone(t, "Europe/Berlin"), "2027-01-20 09:00")
	k := &keeping{Schedule: state.DefaultSchedule, first: start}
	for now := start; now.Sub(start) < warmUp+12*7*units.Day; now = now.Add(time.Hour) {
		k.look(now)
		if age := now.Sub(time.Unix(0, k.list[0].Taken)); now.Sub(start) >= warmUp && age < reach {
			t.Fatalf("at %v, the oldest snapshot is %v old", now, age)
		}
	}
}

// TestDue says when the next one is taken.
func TestDue(t *testing.T) {
	berlin, kolkata := zone(t, "Europe/Berlin"), zone(t, "Asia/Kolkata")
	hourly, daily, weekly := state.DefaultSchedule, state.Schedule{Daily: 1}, state.Schedule{Weekly: 1}
	for _, c := range []struct {
		name      string
		s         state.Schedule
		in        *time.Location
		last, now string
		want      bool
	}{
		{"the same hour", hourly, berlin, "2026-12-20 14:00", "2026-12-20 14:59", false},
		{"the next hour", hourly, berlin, "2026-12-20 14:59", "2026-12-20 15:00", true},
		{"an hour that begins elsewhere at half past", hourly, kolkata, "2026-12-20 14:29", "2026-12-20 14:31", false},
		{"a leader whose clock is a little behind", hourly, berlin, "2026-12-20 15:00", "2026-12-20 14:59", false},
		{"a clock that was a year ahead", hourly, berlin, "2027-12-20 15:00", "2026-12-20 14:59", true},
		{"a week asleep", hourly, berlin, "2026-12-13 15:00", "2026-12-20 14:59", true},
		{"the same day", daily, berlin, "2026-12-20 00:00", "2026-12-20 23:59", false},
		{"the next day", daily, berlin, "2026-12-20 23:59", "2026-12-21 00:00", true},
		{"the same week", weekly, berlin, "2026-12-14 00:00", "2026-12-20 23:59", false},
		{"the next week", weekly, berlin, "2026-12-20 23:59", "2026-12-21 00:00", true},
		{"a week of two years", weekly, berlin, "2026-12-28 00:00", "2027-01-03 23:59", false},
		{"off", state.Schedule{}, berlin, "2025-12-20 14:00", "2026-12-20 14:59", false},
	} {
		now := at(t, c.in, c.now)
		if got := isSnapshotDue(c.s, at(t, c.in, c.last), now, now); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
	now := time.Now()
	if isSnapshotDue(hourly, time.Time{}, now.Add(time.Minute), now) || !isSnapshotDue(hourly, time.Time{}, now, now) {
		t.Error("the first of all does not come when it may")
	}
}

// TestClocksChange keeps each hour once when summer time ends, and when it begins.
func TestClocksChange(t *testing.T) {
	in := zone(t, "Europe/Berlin")
	for day, want := range map[string][]string{
		"2026-10-25": {"00:00 CEST", "01:00 CEST", "02:00 CEST", "02:00 CET", "03:00 CET", "04:00 CET"},
		"2026-03-29": {"00:00 CET", "01:00 CET", "03:00 CEST", "04:00 CEST", "05:00 CEST", "06:00 CEST"},
	} {
		start := at(t, in, day+" 00:00")
		k := &keeping{Schedule: state.Schedule{Hourly: 24}, first: start}
		for now := start; now.Before(start.Add(6 * time.Hour)); now = now.Add(time.Minute) {
			k.look(now)
		}
		for i := range want {
			want[i] = day + " " + want[i]
		}
		if got := k.times(in); !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestNoneGoesByTimeAlone lets clocks jump, and the cluster sleep: only newer ones let one go.
func TestNoneGoesByTimeAlone(t *testing.T) {
	start := at(t, time.UTC, "2026-12-01 00:30")
	k := &keeping{Schedule: state.DefaultSchedule, first: start}
	for now := start; now.Before(start.Add(10 * 24 * time.Hour)); now = now.Add(time.Hour) {
		k.look(now)
	}
	for _, jump := range []time.Duration{40 * 24 * time.Hour, -60 * 24 * time.Hour, 10 * 365 * 24 * time.Hour} {
		before := k.times(time.UTC)
		now := start.Add(jump)
		k.change(now)
		for range 3 {
			k.look(now)
		}
		got := k.times(time.UTC)
		if len(got) < len(before)-1 || got[len(got)-1] != now.Format(form) || got[len(got)-2] == now.Format(form) {
			t.Errorf("a jump of %v leaves\n%q of\n%q", jump, got, before)
		}
	}
	k.Schedule = state.Schedule{}
	if before := len(k.list); k.look(start.Add(365*24*time.Hour)) || len(k.list) != before {
		t.Error("a schedule that is off lets some go, or takes one")
	}
}
