package daemon

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

// world is all that persons with `lcfs mount`, `umount` and signals can meet on one data
// directory: processes one after another, what the kernel shows at each place, and what
// each person has been told.
type world struct {
	processes []lived
	persons   []person
	left      map[string]int // how often each disturbance may still happen
}

type lived struct {
	life    life
	lock    bool // has the data directory
	socket  bool // answers
	stopped bool // was told to
}

// person wants a mount at a place, and is "looking", "waiting" for mount n of a process, "served"
// or "done": refused, or it has gone.
type person struct {
	place, is  string
	process, n int
}

func (w *world) clone() *world {
	c := &world{slices.Clone(w.processes), slices.Clone(w.persons), maps.Clone(w.left)}
	for i := range c.processes {
		c.processes[i].life.mounts = maps.Clone(c.processes[i].life.mounts)
	}
	return c
}

// key tells worlds apart. It is made half a million times.
func (w *world) key() string {
	var b []byte
	flag := func(is bool) {
		if b = append(b, '.'); is {
			b[len(b)-1] = '!'
		}
	}
	for _, p := range w.processes {
		flag(p.lock)
		flag(p.socket)
		flag(p.life.ending)
		flag(p.stopped)
		for n := range p.life.last {
			b = append(append(b, p.life.mounts[n+1]...), ',')
		}
	}
	for _, p := range w.persons {
		b = append(append(b, p.is...), byte('0'+p.process), byte('0'+p.n))
	}
	for _, what := range []string{"fail", "umount", "stop", "kill"} {
		b = append(b, byte('0'+w.left[what]))
	}
	return string(b)
}

// at returns the person whose mount the kernel shows at a place, nil if it is free.
func (w *world) at(place string) *person {
	for i := range w.persons {
		if p := &w.persons[i]; p.place == place && p.is == "served" {
			return p
		}
	}
	return nil
}

// next lists what can happen now. Each event is done on a copy.
func (w *world) next() (events map[string]*world) {
	events = map[string]*world{}
	on := func(name string, do func(*world)) {
		c := w.clone()
		do(c)
		events[name] = c
	}
	disturb := func(what string, i int, do func(*world)) {
		if w.left[what] > 0 {
			on(fmt.Sprint(what, i), func(c *world) { c.left[what]--; do(c) })
		}
	}
	for i, p := range w.persons {
		switch p.is {
		case "looking":
			w.look(i, on)
		case "waiting":
			on(fmt.Sprint("come", i), func(c *world) { c.come(i) })
			disturb("fail", i, func(c *world) { c.processes[p.process].life.noteFinished(p.n); c.persons[i].is = "done" })
		case "served":
			disturb("umount", i, func(c *world) { c.processes[p.process].life.noteReleased(p.n); c.persons[i].is = "done" })
		}
	}
	for i, p := range w.processes {
		for n, is := range p.life.mounts {
			if is == flushing {
				on(fmt.Sprint("flush", i, ".", n), func(c *world) { c.processes[i].life.noteFinished(n) })
			}
		}
		if p.life.canEnd() && p.lock {
			on(fmt.Sprint("unlock", i), func(c *world) { c.processes[i].lock = false })
		} else if p.life.canEnd() && p.socket {
			on(fmt.Sprint("close", i), func(c *world) { c.processes[i].socket = false })
		}
		if p.lock {
			disturb("stop", i, func(c *world) { c.stop(i) })
			disturb("kill", i, func(c *world) { c.kill(i) })
		}
	}
	return events
}

// look is a person's next try: to ask a process that answers, or to start one.
func (w *world) look(i int, on func(string, func(*world))) {
	ask := func(c *world, process int) {
		if n, ok := c.processes[process].life.acceptMount(); ok {
			c.persons[i].is, c.persons[i].process, c.persons[i].n = "waiting", process, n
		}
	}
	answers, locked := false, false
	for process, p := range w.processes {
		if answers, locked = answers || p.socket, locked || p.lock; p.socket {
			on(fmt.Sprint("ask", i, ".", process), func(c *world) { ask(c, process) })
		}
	}
	if !answers && !locked {
		on(fmt.Sprint("start", i), func(c *world) {
			c.processes = append(c.processes, lived{lock: true, socket: true})
			ask(c, len(c.processes)-1)
		})
	}
}

// come has the kernel show a mount, unless another is there.
func (w *world) come(i int) {
	p := &w.persons[i]
	l := &w.processes[p.process].life
	if w.at(p.place) != nil {
		l.noteFinished(p.n)
		p.is = "done"
	} else if l.noteShown(p.n) {
		p.is = "served"
	} else if l.noteReleased(p.n); w.processes[p.process].stopped {
		p.is = "looking"
	} else {
		p.is = "sent away"
	}
}

func (w *world) stop(process int) {
	w.processes[process].stopped = true
	l := &w.processes[process].life
	for _, n := range l.stop() {
		l.noteReleased(n)
		for i := range w.persons {
			if p := &w.persons[i]; p.process == process && p.n == n {
				p.is = "done"
			}
		}
	}
}

func (w *world) kill(process int) {
	w.processes[process] = lived{life: life{ending: true}}
	for i := range w.persons {
		if p := &w.persons[i]; p.process == process && p.is == "waiting" {
			p.is = "looking"
		} else if p.process == process && p.is == "served" {
			p.is = "done"
		}
	}
}

// wrong says what must not be in any order of events.
func (w *world) wrong() string {
	for _, p := range w.persons {
		if p.is == "sent away" {
			return "a mount does not come, although it was taken and nothing has failed"
		}
		if p.is == "served" && w.processes[p.process].life.mounts[p.n] != shown {
			return "a mount that somebody was told of is not there"
		}
	}
	locks := 0
	for _, p := range w.processes {
		if p.lock {
			locks++
		}
		switch mounts := slices.Collect(maps.Values(p.life.mounts)); {
		case len(mounts) > 0 && !p.lock:
			return "a process has mounts, but no data directory"
		case len(mounts) == 0 && !p.life.canEnd():
			return "a process without mounts goes on"
		case p.stopped && slices.Contains(mounts, shown):
			return "a process that was told to stop shows a mount"
		}
	}
	if locks > 1 {
		return "two processes have the data directory"
	}
	return ""
}

// TestLife goes through every order in which three persons can ask for mounts, two of them for the
// same place, while mounts fail and go, and processes are stopped and killed.
func TestLife(t *testing.T) {
	begin := &world{persons: []person{{place: "a", is: "looking"}, {place: "a", is: "looking"},
		{place: "b", is: "looking"}},
		left: map[string]int{"fail": 1, "umount": 2, "stop": 1, "kill": 1}}
	seen := map[string]bool{}
	var visit func(w *world, path []string)
	visit = func(w *world, path []string) {
		key := w.key()
		if seen[key] {
			return
		}
		seen[key] = true
		if why := w.wrong(); why != "" {
			t.Fatalf("%s after %v", why, path)
		}
		stuck := true // unless a disturbance helps, on which nobody can count
		for name, c := range w.next() {
			stuck = stuck && (c.key() == key || !maps.Equal(c.left, w.left))
			visit(c, append(path, name))
		}
		for _, p := range w.persons {
			if stuck && p.is != "served" && p.is != "done" {
				t.Fatalf("somebody is %s for ever after %v", p.is, path)
			}
		}
	}
	visit(begin, nil)
	t.Logf("%d states", len(seen))
}
