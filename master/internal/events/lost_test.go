package events

import (
	"slices"
	"testing"
	"time"

	"lcfs/internal/status"
)

// TestWentBack tells people once that the masters have gone back, with the times if the leader
// knows them, and keeps these for lcfs status.
func TestWentBack(t *testing.T) {
	l := &log{told: map[string]string{}}
	seen := cluster(status.Alive)
	seen.Incarnation = 1
	l.lead(noon).see(seen, time.Minute)
	if lost := ParseLost(l.told[Incarnation]); lost != nil {
		t.Errorf("at first the masters have lost %v", lost)
	}
	gone := Lost{From: noon.Add(time.Minute), Until: noon.Add(2 * time.Minute)}
	seen.Incarnation, seen.Lost = 2, &gone
	leader := l.lead(noon.Add(time.Hour))
	if told := leader.see(seen, time.Second); !slices.Contains(told, gone.String()) {
		t.Errorf("told %q, want %q", told, &gone)
	}
	if lost := ParseLost(l.told[Incarnation]); lost == nil || lost.String() != gone.String() ||
		!lost.Told.Equal(leader.now) {
		t.Errorf("kept is %+v", lost)
	}
	seen.Lost = nil
	if told := l.lead(noon.Add(2*time.Hour)).see(seen, time.Second); len(told) > 0 {
		t.Errorf("the next leader tells %q again", told)
	}
	seen.Incarnation = 3
	if told := l.lead(noon.Add(3*time.Hour)).see(seen, time.Second); !slices.Contains(told, (&Lost{}).String()) {
		t.Errorf("of another return people hear %q", told)
	}
}
