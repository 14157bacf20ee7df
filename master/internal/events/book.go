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
)

// pace is what is told at most.
type rateLimit struct {
	atOnce time.Duration // events
	every  time.Duration // one, once these are used up; they come back at the same rate
}

// A server that comes and goes for a month must not push out all else that happened in it, and
// neither must the mounts of a thousand machines.
var (
	ofOne = rateLimit{10, 20 * time.Minute}  // server or machine with mounts
	ofAll = rateLimit{100, 10 * time.Minute} // machines with mounts
)

// fact is how something is now.
type fact struct {
	subject string // what it is about
	// Its first line is how that is, and people are told when it changes; "" is what nobody knows
	// of. What follows is only remembered.
	value string
	event state.Event   // what to tell them; without a text nothing
	after time.Duration // for which it has to stay so first
}

func level(value string) string {
	first, _, _ := strings.Cut(value, "\n")
	return first
}

// ofMachines are the topics of all machines with mounts; that of one goes on with its name.
var ofMachines = map[string]bool{"mount ": true, "undone ": true}

// topic is what an event is about, of which there may be so many.
func topic(e *state.Event) string {
	class, _, _ := strings.Cut(e.Kind, "-")
	if class += " "; ofMachines[class] {
		machine, _, _ := strings.Cut(e.Object, ":")
		return class + machine
	}
	return class + string(e.Server)
}

// book is what people have been told, and what they are yet to be told.
type book struct {
	known   map[string]string // values by subject, with what is in news
	changed map[string]change // by subject: what has to stay for a while first
	news    map[string][]item // by topic, the oldest first
	paces   map[string]time.Time
	last    int // item
}

type change struct {
	level string
	since time.Time
}

// item is an event, or several that have become one.
type item struct {
	event state.Event
	told  map[string]string // values that people know with it
	count int
	since time.Time
	order int
}

// newBook takes up what earlier leaders have told, and how much of it of late.
func newBook(told map[string]string, events []state.Event) *book {
	b := &book{known: told, changed: map[string]change{}, news: map[string][]item{}, paces: map[string]time.Time{}}
	for i := range events {
		b.may(topic(&events[i]), time.Unix(0, events[i].At))
	}
	return b
}

// may counts an event of a topic, if people can be told of it now. If not it returns what there is
// too much of: that topic, or the one of all machines.
func (b *book) may(topic string, now time.Time) (full string) {
	next := map[string]time.Time{}
	class, _, _ := strings.Cut(topic, " ")
	for _, t := range []string{topic, class + " "} {
		p := ofOne
		if ofMachines[t] {
			p = ofAll
		} else if t != topic {
			continue // each server has its own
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

// read compares how all is with what people know, and returns what they are to know now.
func (b *book) read(facts []fact, now time.Time) (out []item) {
	first := b.known[begun] == ""
	changed := map[string]change{}
	for i := range facts {
		f := &facts[i]
		f.event.At = now.UnixNano()
		b.last++
		news := item{f.event, map[string]string{f.subject: f.value}, 1, now, b.last}
		switch known := b.known[f.subject]; {
		case known == f.value:
			continue
		case first || f.event.Text == "" || level(known) == level(f.value):
			news.event = state.Event{}
			out = append(out, news)
		default:
			c := b.changed[f.subject]
			if c.since.IsZero() || c.level != level(f.value) {
				c = change{level(f.value), now}
			}
			if now.Sub(c.since) < f.after {
				changed[f.subject] = c
				continue
			}
			t := topic(&f.event)
			b.news[t] = append(b.news[t], news)
		}
		b.know(f.subject, f.value)
	}
	b.changed = changed
	if first { // at the end: a leader who does not come so far leaves it to the next
		out = append(out, item{event: event(begun, "", "", "events are kept from now on"),
			told: map[string]string{begun: "yes"}, count: 1})
		out[len(out)-1].event.At = now.UnixNano()
		b.know(begun, "yes")
	}
	return append(out, b.due(now)...)
}

// begun is known once all has been looked at for the first time, which is no news.
const begun = "begin"

func (b *book) know(subject, value string) {
	if value == "" {
		delete(b.known, subject)
	} else {
		b.known[subject] = value
	}
}

// due takes as many of the news as people can be told of now. What stays becomes one for each
// topic, or one for all machines if there is too much of them together.
func (b *book) due(now time.Time) (out []item) {
	for _, t := range slices.Sorted(maps.Keys(b.news)) {
		list := b.news[t]
		delete(b.news, t)
		for len(list) > 0 {
			if full := b.may(t, now); full != "" {
				b.news[full] = gather(append(b.news[full], list...))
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

// gather makes one item of all.
func gather(list []item) []item {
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
		i.event.Text += fmt.Sprintf(" (the last of %d such events within %s)", i.count, about(now.Sub(i.since)))
	}
}

// notes puts items into commands of which each has a place in the log.
func notes(items []item) (all []*state.RecordEvents) {
	n := 0 // in the last
	next := func() *state.RecordEvents {
		if n++; len(all) == 0 || n > maxNoted {
			all, n = append(all, &state.RecordEvents{}), 1
		}
		return all[len(all)-1]
	}
	for _, i := range items {
		for _, subject := range slices.Sorted(maps.Keys(i.told)) {
			k := next()
			k.Told = append(k.Told, state.Told{Subject: subject, Value: i.told[subject]})
		}
		if i.event.Text != "" {
			k := next()
			k.Events = append(k.Events, i.event)
		}
	}
	return all
}

const (
	maxNoted = 64      // in one command, which is lcfs.MaxCommand long at most
	maxText  = 1 << 10 // bytes of a sentence
)

// event makes one about a server, or "".
func event(kind string, about lcfs.ServerID, object, text string, args ...any) state.Event {
	say := fmt.Sprintf(text, args...)
	return state.Event{Kind: kind, Server: about, Object: state.Text(object),
		Text: strings.ToValidUTF8(say[:min(len(say), maxText)], "")}
}
