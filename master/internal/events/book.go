package events

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// rateLimit is a token bucket for events.
type rateLimit struct {
	atOnce time.Duration // size of the bucket, in events
	every  time.Duration // time in which the bucket gains one event
}

// Neither a server that flaps for a month nor the mounts of a thousand machines, nor a thousand
// projects, may push all other events out of the state.
var (
	ofOne = rateLimit{10, 20 * time.Minute}  // for one server, one machine with mounts, or one project
	ofAll = rateLimit{100, 10 * time.Minute} // for all machines with mounts together, or all projects
)

// fact is the present value of one subject.
type fact struct {
	subject string
	// The first line of value is the level, and a change of the level is an event. Further lines
	// are only recorded. The empty value deletes the subject.
	value string
	event state.Event   // for a change to this level; no event if the text is empty
	after time.Duration // the level must last so long first
	// The fact says only that a server, a mount or a project has come or left. That may have
	// happened long before the first round, so the first round records the value without the event.
	membership bool
	// The subjects with this prefix end at once, even if their last events wait for the rate limit.
	ends string
}

func levelOf(value string) string {
	first, _, _ := strings.Cut(value, "\n")
	return first
}

// shared has the topics that all machines with mounts, or all projects, share. The topic of one
// machine has the machine's name appended, and that of one project its id. Further volumes are
// like projects.
var shared = map[string]bool{"mount ": true, "takeover ": true, "undone ": true, "stores ": true,
	"project ": true, "quota ": true, "volume ": true, "inside ": true}

// topicOf returns the name under which the rate limit counts an event.
func topicOf(e *state.Event) string {
	class, _, _ := strings.Cut(e.Kind, "-")
	if class += " "; shared[class] {
		machine, _, _ := strings.Cut(e.Object, ":")
		return class + machine
	}
	return class + string(e.Server)
}

// book holds the recorded values, and the events that wait for the rate limit.
type book struct {
	known   map[string]string // values by subject, including those in news
	changed map[string]change // by subject: new levels that have not lasted long enough
	news    map[string][]item // by topic, the oldest first
	paces   map[string]time.Time
	last    int // order of the last item
}

type change struct {
	level string
	since time.Time
}

// item is one event, or several merged events.
type item struct {
	event state.Event
	told  map[string]string // the values that are recorded with the event
	count int
	since time.Time
	order int
}

// newBook starts from the values that earlier leaders have recorded, and counts their recent events
// against the rate limits.
func newBook(told map[string]string, events []state.Event) *book {
	b := &book{known: told, changed: map[string]change{}, news: map[string][]item{}, paces: map[string]time.Time{}}
	for i := range events {
		b.takeRateToken(topicOf(&events[i]), time.Unix(0, events[i].At))
	}
	return b
}

// takeRateToken counts an event of a topic and returns "" if the rate limits allow the event now.
// Otherwise it returns the topic that is over its limit: the event's own, or the shared one.
func (b *book) takeRateToken(topic string, now time.Time) (full string) {
	next := map[string]time.Time{}
	class, _, _ := strings.Cut(topic, " ")
	for _, t := range []string{topic, class + " "} {
		p := ofOne
		if shared[t] {
			p = ofAll
		} else if t != topic {
			continue // servers share no limit
		}
		free := b.paces[t]
		if free.Before(now) {
			free = now
		}
		if free.Sub(now) > (p.atOnce-1)*p.every {
			return t
		}
		next[t] = free.Add(p.every)
	}
	maps.Copy(b.paces, next)
	return ""
}

// findChanges compares the facts with the known values, and returns the items to record now.
func (b *book) findChanges(facts []fact, now time.Time) (out []item) {
	first := b.known[begun] == ""
	changed := map[string]change{}
	for i := range facts {
		f := &facts[i]
		f.event.At = now.UnixNano()
		b.last++
		news := item{f.event, map[string]string{f.subject: f.value}, 1, now, b.last}
		if f.ends != "" {
			out = append(out, b.endWaitingSubjects(f.ends))
		}
		switch known := b.known[f.subject]; {
		case known == f.value:
			continue
		case first && f.membership || f.event.Text == "" || levelOf(known) == levelOf(f.value):
			news.event = state.Event{}
			out = append(out, news)
		default:
			c := b.changed[f.subject]
			if c.since.IsZero() || c.level != levelOf(f.value) {
				c = change{levelOf(f.value), now}
			}
			if now.Sub(c.since) < f.after {
				changed[f.subject] = c
				continue
			}
			t := topicOf(&f.event)
			b.news[t] = append(b.news[t], news)
		}
		b.setKnownValue(f.subject, f.value)
	}
	b.changed = changed
	b.dropOvertaken(out)
	if first { // last, so that the next leader starts over if this one records only a part
		out = append(out, item{event: newEvent(begun, "", "", "events are kept from now on"),
			told: map[string]string{begun: "yes"}, count: 1})
		out[len(out)-1].event.At = now.UnixNano()
		b.setKnownValue(begun, "yes")
	}
	return append(out, b.takeDueItems(now)...)
}

// endWaitingSubjects takes the subjects with a prefix out of the waiting items, and returns an item
// that deletes them.
func (b *book) endWaitingSubjects(prefix string) item {
	end := item{told: map[string]string{}}
	for _, list := range b.news {
		for _, waiting := range list {
			for subject := range waiting.told {
				if strings.HasPrefix(subject, prefix) {
					end.told[subject] = ""
					delete(waiting.told, subject)
				}
			}
		}
	}
	return end
}

// dropOvertaken takes the subjects of items that are recorded at once out of the waiting items,
// whose older values would otherwise come last and stay.
func (b *book) dropOvertaken(items []item) {
	subjects := map[string]string{}
	for _, i := range items {
		maps.Copy(subjects, i.told)
	}
	if len(subjects) == 0 {
		return
	}
	for _, list := range b.news {
		for _, waiting := range list {
			maps.DeleteFunc(waiting.told, func(subject, _ string) bool {
				_, newer := subjects[subject]
				return newer
			})
		}
	}
}

// begun is the subject that marks the end of the first round. See fact.membership.
const begun = "begin"

func (b *book) setKnownValue(subject, value string) {
	if value == "" {
		delete(b.known, subject)
	} else {
		b.known[subject] = value
	}
}

// takeDueItems returns the waiting items that the rate limits allow now. It merges the rest into
// one item for each topic, or into one item for all machines or projects if their shared limit is
// reached.
func (b *book) takeDueItems(now time.Time) (out []item) {
	for _, t := range slices.Sorted(maps.Keys(b.news)) {
		list := b.news[t]
		delete(b.news, t)
		for len(list) > 0 {
			if full := b.takeRateToken(t, now); full != "" {
				b.news[full] = mergeItems(append(b.news[full], list...))
				break
			}
			list[0].finish(now)
			out, list = append(out, list[0]), list[1:]
		}
	}
	slices.SortFunc(out, func(a, b item) int { return cmp.Compare(a.order, b.order) })
	maps.DeleteFunc(b.paces, func(_ string, free time.Time) bool { return free.Before(now) })
	return out
}

// mergeItems merges items into one, which has the newest event.
func mergeItems(list []item) []item {
	all := list[0]
	for _, i := range list[1:] {
		if i.order > all.order {
			all.event, all.order = i.event, i.order
		}
		if i.since.Before(all.since) {
			all.since = i.since
		}
		all.count += i.count
		maps.Copy(all.told, i.told)
	}
	return []item{all}
}

func (i *item) finish(now time.Time) {
	if i.count > 1 {
		i.event.Text += fmt.Sprintf(" (the last of %d such events within %s)", i.count, units.RoughDuration(now.Sub(i.since)))
	}
}

// packIntoCommands packs items into commands that are small enough for the log.
func packIntoCommands(items []item) (all []*state.RecordEvents) {
	n := 0 // entries in the last command
	next := func() *state.RecordEvents {
		if n++; len(all) == 0 || n > maxNoted {
			all, n = append(all, &state.RecordEvents{}), 1
		}
		return all[len(all)-1]
	}
	for _, i := range items {
		for _, subject := range slices.Sorted(maps.Keys(i.told)) {
			k := next()
			k.Reports = append(k.Reports, state.LastReport{Subject: subject, Value: i.told[subject]})
		}
		if i.event.Text != "" {
			k := next()
			k.Events = append(k.Events, i.event)
		}
	}
	return all
}

const (
	maxNoted = 64      // entries in one command; see lcfs.MaxCommand
	maxText  = 1 << 10 // bytes of a sentence
)

// newEvent makes an event. about may be "".
func newEvent(kind string, about lcfs.ServerID, object, text string, args ...any) state.Event {
	say := fmt.Sprintf(text, args...)
	return state.Event{Kind: kind, Server: about, Object: state.CleanText(object),
		Text: strings.ToValidUTF8(say[:min(len(say), maxText)], "")}
}
