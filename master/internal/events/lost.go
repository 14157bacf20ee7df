package events

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Incarnation is the subject of state.LastReport that holds the newest Lost.
const Incarnation = "incarnation"

// Lost is the period, by the masters' clock, whose changes the masters have lost. The zero value
// means that the period is unknown.
type Lost struct {
	From, Until time.Time
	Told        time.Time // when the event was recorded
}

func (l *Lost) String() string {
	if l.Until.IsZero() {
		return "the masters have gone back to an earlier state: what was changed since is lost"
	}
	if l.From.Unix() <= 0 { // the log of a restored master does not have its last command
		return "the masters have gone back to an earlier state: what was changed until " + l.Until.Format(precise) + " is lost"
	}
	return fmt.Sprintf("the masters have gone back to their state of %s: what was changed until %s is lost",
		l.From.Format(precise), l.Until.Format(precise))
}

const precise = "2006-01-02 15:04:05 MST"

// ParseLost reads the recorded value of Incarnation. It returns nil if the masters have never gone
// back.
func ParseLost(told string) *Lost {
	_, rest, _ := strings.Cut(told, "\n")
	var times [3]time.Time
	for i, text := range strings.Fields(rest) {
		if ns, err := strconv.ParseInt(text, 10, 64); err == nil && ns > 0 && i < len(times) {
			times[i] = time.Unix(0, ns)
		}
	}
	if times[0].IsZero() {
		return nil
	}
	return &Lost{Told: times[0], From: times[1], Until: times[2]}
}

// addIncarnation adds the fact that the masters have gone back.
func (f *facts) addIncarnation() {
	known := f.known[Incarnation]
	fact := fact{subject: Incarnation, value: strconv.Itoa(int(f.ClusterView.Incarnation))}
	switch {
	case levelOf(known) == fact.value:
		fact.value = known
	case known != "" || f.Lost != nil:
		lost := f.Lost
		if lost == nil { // another master led then, or the masters were restored from a backup
			lost = &Lost{}
		}
		fact.event = newEvent("went-back", "", "", "%s", lost)
		if fact.value += fmt.Sprintf("\n%d", f.now.UnixNano()); !lost.Until.IsZero() {
			fact.value += fmt.Sprintf(" %d %d", lost.From.UnixNano(), lost.Until.UnixNano())
		}
	}
	f.list = append(f.list, fact)
}
