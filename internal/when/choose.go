package when

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"lcfs/pkg/lcfs"
)

// ByName begins a text that can only mean the snapshot with the name behind it.
const ByName = ".snapshots/"

// Snapshot is the part of a snapshot's description that decides a choice.
type Snapshot struct {
	Name  string
	Taken time.Time

	Recent  bool      `json:",omitempty"` // it is one of the last minutes with changes
	Expires time.Time `json:",omitzero"`  // of the snapshot of a clean-up
}

// IsBrief reports whether a snapshot can be chosen by its name or its time, but is never "latest".
func (s Snapshot) IsBrief() bool { return s.Recent || !s.Expires.IsZero() }

// When is a name, a time, or a text that may be both.
type When struct {
	Text string
	Time time.Time // zero if Text is only a name

	isUpTo   bool // UpTo has read Text
	isFuture bool // Time lies after the day on which Text was read
}

// Since reads a text with ParseSince.
func Since(text string, now time.Time) When { return readText(text, now, ParseSince) }

// UpTo reads a text with ParseMoment.
func UpTo(text string, now time.Time) When {
	w := readText(text, now, ParseMoment)
	w.isUpTo = true
	return w
}

func readText(text string, now time.Time, parse func(string, time.Time) (time.Time, error)) When {
	if name, ok := strings.CutPrefix(strings.TrimSuffix(text, "/"), ByName); ok && name != "" {
		return When{Text: name}
	}
	w := When{Text: strings.TrimSpace(text)}
	if at, err := parse(text, now); err == nil && w.Text != "0" { // scripts count their snapshots from 0
		tomorrow := time.Date(now.Year(), now.Month(), now.Day()+1, 0, 0, 0, 0, now.Location())
		w.Time, w.isFuture = at, !at.Before(tomorrow)
	}
	return w
}

// Spell returns a text that means the snapshot with this name, and no other one after its deletion.
func Spell(name string) string {
	if w := UpTo(name, time.Now()); w.Text != name || !w.Time.IsZero() {
		return ByName + name
	}
	return name
}

// Choose returns the index of the snapshot that w means; all has the newest snapshot last. A time
// means the last snapshot up to then. If it has no seconds, the first snapshot of that minute comes
// before that, as the schedule is a moment late. Kind NotFound: no snapshot fits.
func (w When) Choose(all []Snapshot) (int, error) {
	const op = "find a snapshot"
	if i := w.FindNamed(all); i >= 0 {
		return i, nil
	}
	if err := w.RefuseFuture(all); err != nil {
		return -1, err
	}
	if len(all) == 0 {
		return -1, lcfs.Errorf(op, lcfs.NotFound, "the volume has no snapshot").WithRemedy("see 'lcfs snapshot schedule'")
	}
	if w.Time.IsZero() {
		return -1, w.explainUnknownName(op, all)
	}
	last, next := -1, -1
	for i, s := range all {
		if !s.Taken.After(w.Time) && (last < 0 || !s.Taken.Before(all[last].Taken)) {
			last = i
		}
		if !s.Taken.Before(w.Time) && (next < 0 || s.Taken.Before(all[next].Taken)) {
			next = i
		}
	}
	layout := time.DateTime
	if !w.isExact() {
		if layout = "2006-01-02 15:04"; next >= 0 && all[next].Taken.Truncate(time.Minute).Equal(w.Time) {
			return next, nil
		}
	}
	if last < 0 {
		return -1, lcfs.Errorf(op, lcfs.NotFound, "no snapshot was taken up to %s", w.Time.Format(layout)).
			WithRemedy("choose one by its name: %s", spellAll(all[:min(len(all), namesShown)]))
	}
	return last, nil
}

const namesShown = 10 // in an error

func (w When) explainUnknownName(op string, all []Snapshot) error {
	lasting := slices.DeleteFunc(slices.Clone(all), Snapshot.IsBrief)
	err := lcfs.Errorf(op, lcfs.NotFound, "no snapshot has the name %q, and that is not a time", w.Text)
	if len(lasting) > 0 {
		return err.WithRemedy("choose one by its name: %s; or give latest, %s",
			spellAll(lasting[max(0, len(lasting)-namesShown):]), examples)
	}
	if strings.EqualFold(w.Text, "latest") {
		err = lcfs.Errorf(op, lcfs.NotFound, "the volume has no snapshot that counts as the latest yet")
	}
	return err.WithRemedy("give a time such as 14:07, or an age such as 5m; 0s is the newest recent snapshot")
}

// RefuseFuture fails if Since or UpTo has read a day after today that names no snapshot.
func (w When) RefuseFuture(all []Snapshot) error {
	if !w.isFuture || w.FindNamed(all) >= 0 {
		return nil
	}
	return lcfs.Errorf("find a snapshot", lcfs.NotFound, "%q lies in the future", w.Text).WithRemedy("check the date")
}

func spellAll(all []Snapshot) string {
	var texts []string
	for _, s := range all {
		texts = append(texts, Spell(s.Name))
	}
	return strings.Join(texts, ", ")
}

var withSeconds = regexp.MustCompile(`\d[:.]\d\d[:.]\d\d`)

// isExact reports whether w is an age, or a time with seconds.
func (w When) isExact() bool {
	_, _, isAge := parseAge(w.Text)
	return isAge || withSeconds.MatchString(w.Text)
}

// FindNamed returns the index of the snapshot that Choose takes for its name, or -1.
func (w When) FindNamed(all []Snapshot) int {
	switch i := w.findText(all); {
	case i >= 0 && (w.Time.IsZero() || hasOwnDate(all[i], w.Time.Location())):
		return i
	case strings.EqualFold(w.Text, "latest"):
		for i, s := range slices.Backward(all) {
			if !s.IsBrief() {
				return i
			}
		}
	}
	return -1
}

func (w When) findText(all []Snapshot) int {
	return slices.IndexFunc(all, func(s Snapshot) bool { return s.Name == w.Text })
}

// Warning returns a sentence if w means a time although a snapshot has this name, or if a name
// hides the beginning of its day; or else "". quote turns a text into a word of the shell.
func (w When) Warning(all []Snapshot, quote func(string) string) string {
	i := w.findText(all)
	if i < 0 {
		return ""
	}
	taken := all[i].Taken.In(w.Time.Location()).Format(time.DateTime)
	if w.FindNamed(all) == i {
		if w.isUpTo || w.Time.Format(time.DateOnly) != w.Text || all[i].Taken.Sub(w.Time) < time.Minute {
			return ""
		}
		return fmt.Sprintf("%s means the snapshot with this name, which was taken %s; for the whole day, write %s",
			quote(w.Text), taken, quote(w.Text+" 00:00"))
	}
	return fmt.Sprintf("%s means the time %s, and not the snapshot with this name, which was taken %s; for that one, write %s",
		quote(w.Text), w.Time.Format(time.DateTime), taken, quote(Spell(w.Text)))
}

// hasOwnDate reports whether a snapshot's name is the day or the minute in which it was taken.
func hasOwnDate(s Snapshot, zone *time.Location) bool {
	const slack = 2 * time.Minute // for the flush of all mounts, and for clocks that differ
	if at, err := time.Parse(snapshotNames, s.Name); err == nil {
		// The leader's time zone is unknown, but all zones differ by quarters of an hour.
		late := s.Taken.Sub(at)
		return late.Abs() < 15*time.Hour && (late-late.Round(15*time.Minute)).Abs() < slack
	}
	for _, zone := range []*time.Location{zone, time.UTC} {
		begin, ok := parseDateAndTime(s.Name, zone)
		end := begin
		if day, err := time.ParseInLocation(time.DateOnly, s.Name, zone); err == nil {
			begin, end, ok = day, day.AddDate(0, 0, 1), true
		}
		if ok && s.Taken.After(begin.Add(-slack)) && s.Taken.Before(end.Add(slack)) {
			return true
		}
	}
	return false
}
