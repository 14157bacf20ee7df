package sessions

import (
	"bytes"
	"container/heap"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// crowd is what the sessions are together: what decisions need to know of all others without
// looking at them.
type sessionTotals struct {
	are      [traits]int // sessions with each trait
	awake    []*session  // said hello and heard within SilentLimit, at the last Decide
	due      deadlines   // all sessions
	crowded  time.Time   // when two sessions were awake for the last time
	deserted time.Time   // when none was
	locked   time.Time   // when somebody last wanted a lock that who has not said hello may have
	// when one that an earlier leader knew last said hello, shortly after another or the beginning
	found   time.Time
	waiting waiting
}

// Traits of a session.
const (
	unheard = iota // has not said hello
	working        // has requests under way, or leases
	owing          // has leases to return
	ending         // was to be ended
	traits
)

// waiting is who may wait for sessions that are silent.
type waiting struct {
	anybody, others bool // that are awake · but for the one with the lease on the whole volume
	locks           bool // for locks that sessions may have which did not say hello
	notes           bool // all masters understand notes
}

// place is what a session is among the others.
type place struct {
	sid   lcfs.SessionID
	is    [traits]bool
	awake int       // its place among those that are, or -1
	only  time.Time // when it was last the only one
	due   time.Time // when time alone may make a difference for it, or before
	at    int       // its place among the deadlines, or -1 while it is looked at
}

// deadlines is a heap of sessions by when they are due.
type deadlines []*session

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].due.Before(d[j].due) }
func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].at, d[j].at = i, j
}

// Push is for package heap.
func (d *deadlines) Push(s any) {
	s.(*session).at = len(*d)
	*d = append(*d, s.(*session))
}

// Pop is for package heap.
func (d *deadlines) Pop() any {
	last := len(*d) - 1
	s := (*d)[last]
	(*d)[last], *d = nil, (*d)[:last]
	s.at = -1
	return s
}

func (c *sessionTotals) enlist(sid lcfs.SessionID, s *session) {
	s.place = place{sid: sid, awake: -1}
	heap.Push(&c.due, s)
	c.changed(s)
}

func (c *sessionTotals) strike(s *session) {
	heap.Remove(&c.due, s.at)
	c.rouse(s, false)
	c.count(s, [traits]bool{})
}

// changed is called after each event that concerns one session. If it is silent, the next Decide
// looks at it: nothing is decided about one that is awake.
func (c *sessionTotals) changed(s *session) {
	c.count(s, [traits]bool{unheard: !s.hello, working: s.busy+len(s.leases) > 0, owing: len(s.recalled) > 0,
		ending: !s.ending.IsZero()})
	if s.awake < 0 && s.at >= 0 && !s.due.IsZero() {
		s.due = time.Time{}
		heap.Fix(&c.due, s.at)
	}
}

func (c *sessionTotals) count(s *session, is [traits]bool) {
	if is == s.is {
		return
	}
	for i := range is {
		switch {
		case is[i] && !s.is[i]:
			c.are[i]++
		case !is[i] && s.is[i]:
			c.are[i]--
		}
	}
	s.is = is
}

// rouse notes whether a session is awake.
func (c *sessionTotals) rouse(s *session, awake bool) {
	switch {
	case awake && s.awake < 0:
		s.awake = len(c.awake)
		c.awake = append(c.awake, s)
	case !awake && s.awake >= 0:
		last := c.awake[len(c.awake)-1]
		c.awake[s.awake], last.awake = last, s.awake
		c.awake = slices.Delete(c.awake, len(c.awake)-1, len(c.awake))
		s.awake = -1
	}
}

// Decide says what is to be done. It looks at sessions whose time has come, or for which something
// has changed. Call it after each event and a few times a second.
func (t *Table) Decide(now time.Time) []Action {
	due := t.come(now, nil)
	switch len(t.awake) {
	case 0:
		t.deserted = now
	case 1:
		t.awake[0].only = now
	default:
		t.crowded = now
	}
	if w := t.waits(now); w != t.waiting {
		t.waiting = w
		for _, s := range t.sessions { // seldom
			if s.is[unheard] || s.is[owing] {
				t.changed(s)
			}
		}
		due = t.come(now, due)
	}
	actions := t.end(now, due)
	for _, s := range due {
		s.due = t.next(now, s)
		heap.Push(&t.due, s)
	}
	return append(actions, t.unite(now)...)
}

// come adds those whose time has come.
func (c *sessionTotals) come(now time.Time, due []*session) []*session {
	for len(c.due) > 0 && !c.due[0].due.After(now) {
		s := heap.Pop(&c.due).(*session)
		c.rouse(s, s.hello && now.Sub(s.heard) < SilentLimit)
		due = append(due, s)
	}
	return due
}

func (t *Table) waits(now time.Time) waiting {
	return waiting{anybody: len(t.awake) > 0, notes: t.Notes,
		others: len(t.awake) > 1 || len(t.awake) == 1 && t.awake[0].sid != t.alone,
		locks:  recently(now, t.locked)}
}

func recently(now, at time.Time) bool { return !at.IsZero() && now.Sub(at) < SilentLimit }

func latest(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// missed returns how long a session has been silent. Thousands that look for a new leader at once
// take their time: as long as others find it, however slowly, one that has not may be among them.
func (c *sessionTotals) missed(now time.Time, s *session) time.Duration {
	silent := now.Sub(s.heard)
	if !s.hello && silent < absentLimit {
		silent = min(silent, now.Sub(c.found))
	}
	return silent
}

// next returns when time alone may make a difference for a session that was just looked at.
func (c *sessionTotals) next(now time.Time, s *session) time.Time {
	next := now.Add(absentLimit)
	for _, at := range [...]time.Time{s.heard.Add(SilentLimit), s.heard.Add(noteAfter), s.heard.Add(absentLimit),
		c.found.Add(SilentLimit),
		s.locked.Add(SilentLimit), s.ending.Add(SilentLimit), s.noted.Add(SilentLimit)} {
		if at.After(now) && at.Before(next) {
			next = at
		}
	}
	return next
}

// end finds among those that are due the sessions that are over, and those of which a note is to be
// made.
func (t *Table) end(now time.Time, due []*session) (actions []Action) {
	for _, s := range due {
		silent := t.missed(now, s)
		var why string
		switch {
		case silent < SilentLimit:
		case silent >= absentLimit:
			why = "silent for an hour"
		case !s.hello && t.waiting.others:
			why = "did not find the new leader while others wait"
		case recently(now, s.locked) || !s.hello && t.waiting.locks:
			why = "silent while others wait for its locks"
		case len(s.recalled) > 0 && t.waiting.anybody && !(t.Notes && s.forgets && t.reads(s.sid)):
			why = "silent, or late with its leases, while others wait for those"
		case s.hello && !s.asleep && (silent >= noteAfter || len(s.recalled) > 0) && !recently(now, s.noted):
			s.noted = now
			actions = append(actions, Action{Kind: Sleep, SID: s.sid})
		}
		if why != "" && !recently(now, s.ending) {
			s.ending = now
			t.changed(s)
			actions = append(actions, Action{Kind: End, SID: s.sid, Why: why})
		}
	}
	slices.SortFunc(actions, func(a, b Action) int { return bytes.Compare(a.SID[:], b.SID[:]) })
	return actions
}

// unite grants the lease on the whole volume to a mount that is awake alone, in place of those that
// it has, once nothing of others is under way, nor any lease theirs.
func (t *Table) unite(now time.Time) []Action {
	if t.alone != (lcfs.SessionID{}) || len(t.awake) != 1 || !t.crowded.IsZero() && now.Sub(t.crowded) < aloneAfter ||
		!t.Settled() {
		return nil
	}
	to, others := t.awake[0], t.are[working]
	if to.is[working] {
		others--
	}
	if others > 0 || t.are[owing] > 0 || t.are[ending] > 0 {
		return nil
	}
	for ino := range to.leases {
		t.drop(ino, to.sid)
	}
	t.granted++
	t.hold(to.sid, t.granted)
	return []Action{{Kind: Grant, SID: to.sid, Dirs: []lcfs.Ino{lcfs.WholeVolume}, Write: true, Number: t.granted}}
}
