package report

import (
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
)

// TestFullOn: the day is right although programs write and delete, and is not said if it is far, or
// if too little is known.
func TestFullOn(t *testing.T) {
	t.Parallel()
	const gib = 1 << 30
	now := time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)
	day := func(hours, perHour, from, capacity int) (minutes []events.Minute) {
		for i := range hours * 60 {
			used := from*gib + i*perHour*gib/60 + i%30*gib/10
			minutes = append(minutes, events.Minute{At: now.Add(time.Duration(i-hours*60+1) * time.Minute),
				Room: events.Room{Used: uint64(used), Capacity: uint64(capacity * gib)}})
		}
		return minutes
	}
	for _, c := range []struct {
		what    string
		minutes []events.Minute
		days    int // until then, -1: it is not said
	}{
		{"nothing", nil, -1},
		{"a day", day(24, 2, 452, 980), 10},
		{"another disk came three hours ago", append(day(21, 2, 100, 500), day(3, 2, 142, 980)...), -1},
		{"it grows too slowly", day(24, 2, 452, 9800), -1},
		{"it shrinks", day(24, -2, 452, 500), -1},
	} {
		got := predictFullTime(c.minutes)
		if days := int(got.Sub(now).Round(24*time.Hour) / (24 * time.Hour)); got.IsZero() != (c.days < 0) ||
			c.days >= 0 && days != c.days {
			t.Errorf("%s: full on %v", c.what, got)
		}
	}
}

// TestSumRoom: what is on a dead server is no room, and a mount's own cluster misses no copies.
func TestSumRoom(t *testing.T) {
	t.Parallel()
	s := &status.Cluster{Chunkservers: []status.Chunkserver{{State: "alive", Used: 1, Capacity: 10},
		{State: "draining", Used: 2, Capacity: 20}, {State: "dead", Used: 4, Capacity: 40}}}
	s.Chunks.UnderReplicated = 5
	for private, want := range map[bool]events.Room{false: {Used: 3, Capacity: 30, Missing: 5},
		true: {Used: 3, Capacity: 30}} {
		if got := sumDiskSpace(s, private); got != want {
			t.Errorf("private %v: %v, want %v", private, got, want)
		}
	}
}
