package sessions

import (
	"bytes"
	"container/heap"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// sessionTotals holds counts over all sessions, so that a decision need not visit every session.
type sessionTotals struct {
	are      [traits]int  // number of sessions with each trait
	awake    []*session   // have said hello and were heard within SilentLimit, as of the last Decide
	due      deadlineHeap // all sessions
	crowded  time.Time    // when a session was last awake beside an awake or nearby one
	deserted time.Time    // when no session was last awake
	locked   time.Time    // when a lock was last wanted that a session without a hello may hold
	// when an earlier leader's session last said hello, as the first or soon after another one
	found   time.Time
	waiting waiterKinds
	outages outages
	paused  bool      // see Pause
	resumed time.Time // when the last pause ended
}

// Traits of a session.
const (
	unheard = iota // has not said hello
	working        // has requests under way, or leases
	owing          // has leases to return
	ending         // an End action was issued
	nearby         // rests, and is connected
	traits
)

// waiterKinds says which kinds of waiters a silent session may be blocking.
type waiterKinds struct {
	anybody, others bool // a session is awake · a session other than the volume lease's holder is awake
	locks           bool // a request waits for locks that sessions without a hello may hold
	heard           bool // a session was heard just now, so the leader is not cut off
}

// totalsEntry is a session's entry in sessionTotals.
type totalsEntry struct {
	sid   lcfs.SessionID
	is    [traits]bool
	awake int       // index in sessionTotals.awake, or -1
	only  time.Time // when the session was last the only one awake
	due   time.Time // no timeout of the session expires before this time
	at    int       // index in the heap of deadlines, or -1 while Decide examines the session
}

// deadlineHeap is a heap of sessions, ordered by due time.
type deadlineHeap []*session

func (d deadlineHeap) Len() int           { return len(d) }
func (d deadlineHeap) Less(i, j int) bool { return d[i].due.Before(d[j].due) }
func (d deadlineHeap) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].at, d[j].at = i, j
}

// Push implements heap.Interface.
func (d *deadlineHeap) Push(s any) {
	s.(*session).at = len(*d)
	*d = append(*d, s.(*session))
}

// Pop implements heap.Interface.
func (d *deadlineHeap) Pop() any {
	last := len(*d) - 1
	s := (*d)[last]
	(*d)[last], *d = nil, (*d)[:last]
	s.at = -1
	return s
}

func (c *sessionTotals) trackSession(sid lcfs.SessionID, s *session) {
	s.totalsEntry = totalsEntry{sid: sid, awake: -1}
	heap.Push(&c.due, s)
	c.updateSession(s)
}

func (c *sessionTotals) untrackSession(s *session) {
	heap.Remove(&c.due, s.at)
	c.setAwake(s, false)
	c.setTraits(s, [traits]bool{})
}

// updateSession updates the totals after an event of one session. If the session is silent, the
// next Decide examines it; an awake session needs no decision.
func (c *sessionTotals) updateSession(s *session) {
	c.setTraits(s, [traits]bool{unheard: !s.hello, working: s.busy+len(s.leases) > 0, owing: len(s.recalled) > 0,
		ending: !s.ending.IsZero(), nearby: s.connected})
	if s.awake < 0 && s.at >= 0 && !s.due.IsZero() {
		s.due = time.Time{}
		heap.Fix(&c.due, s.at)
	}
}

func (c *sessionTotals) setTraits(s *session, is [traits]bool) {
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

// setAwake records whether a session is awake.
func (c *sessionTotals) setAwake(s *session, awake bool) {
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

// Decide returns the actions that the leader must take. It examines the sessions that are due or
// have changed. Call it after each event, and a few times a second.
func (t *Table) Decide(now time.Time) []Action {
	if t.paused {
		return nil
	}
	due := t.popDue(now, nil)
	switch len(t.awake) {
	case 0:
		t.deserted = now
	case 1:
		t.awake[0].only = now
		if t.are[nearby] > 0 {
			t.crowded = now
		}
	default:
		t.crowded = now
	}
	if w := t.currentWaiters(now); w != t.waiting {
		t.waiting = w
		for _, s := range t.sessions { // seldom
			if s.is[unheard] || s.is[owing] || isRecent(now, s.locked) {
				t.updateSession(s)
			}
		}
		due = t.popDue(now, due)
	}
	actions := t.decideTimeouts(now, due)
	for _, s := range due {
		s.due = t.nextTimeout(now, s)
		heap.Push(&t.due, s)
	}
	return append(actions, t.grantVolumeLeaseIfAlone(now)...)
}

// popDue takes the sessions that are due from the heap and appends them to due.
func (c *sessionTotals) popDue(now time.Time, due []*session) []*session {
	for len(c.due) > 0 && !c.due[0].due.After(now) {
		s := heap.Pop(&c.due).(*session)
		c.setAwake(s, s.hello && now.Sub(s.heard) < SilentLimit)
		due = append(due, s)
	}
	return due
}

func (t *Table) currentWaiters(now time.Time) waiterKinds {
	return waiterKinds{anybody: len(t.awake) > 0,
		others: len(t.awake) > 1 || len(t.awake) == 1 && t.awake[0].sid != t.alone,
		locks:  isRecent(now, t.locked), heard: t.outages.hearsAnybody(now)}
}

func isRecent(now, at time.Time) bool { return !at.IsZero() && now.Sub(at) < SilentLimit }

func laterOf(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// silentFor returns how long a session counts as silent. Thousands of mounts take a while to find a
// new leader. As long as hellos keep arriving, however slowly, a session without one may still be
// on its way.
func (c *sessionTotals) silentFor(now time.Time, s *session) time.Duration {
	silent := now.Sub(c.silentSince(s))
	if !s.hello && silent < absentLimit {
		silent = min(silent, now.Sub(c.found))
	}
	return silent
}

// silentSince returns when a session's silence began. The time of a pause does not count.
func (c *sessionTotals) silentSince(s *session) time.Time { return laterOf(s.heard, c.resumed) }

// nextTimeout returns the time of the next timeout of a session that was just examined.
func (c *sessionTotals) nextTimeout(now time.Time, s *session) time.Time {
	next, since := now.Add(absentLimit), c.silentSince(s)
	for _, at := range [...]time.Time{s.heard.Add(SilentLimit), since.Add(SilentLimit), since.Add(noteAfter),
		since.Add(absentLimit), c.found.Add(SilentLimit), c.outages.graceOf(s),
		s.locked.Add(SilentLimit), s.ending.Add(SilentLimit), s.noted.Add(SilentLimit)} {
		if at.After(now) && at.Before(next) {
			next = at
		}
	}
	return next
}

// decideTimeouts returns End and Sleep actions for the due sessions that need them.
func (t *Table) decideTimeouts(now time.Time, due []*session) (actions []Action) {
	for _, s := range due {
		silent := t.silentFor(now, s)
		if silent < SilentLimit || isRecent(now, s.ending) {
			continue
		}
		if why := t.reasonToEnd(now, s, silent); why != "" {
			s.ending = now
			t.updateSession(s)
			actions = append(actions, Action{Kind: End, SID: s.sid, Why: why})
		} else if s.hello && !s.asleep && (silent >= noteAfter || len(s.recalled) > 0) && !isRecent(now, s.noted) {
			s.noted = now
			actions = append(actions, Action{Kind: Sleep, SID: s.sid})
		}
	}
	slices.SortFunc(actions, func(a, b Action) int { return bytes.Compare(a.SID[:], b.SID[:]) })
	return actions
}

// reasonToEnd says why a silent session must end now, or returns "".
func (t *Table) reasonToEnd(now time.Time, s *session, silent time.Duration) string {
	switch {
	case t.HasGrace(now, s.sid):
	case silent >= absentLimit:
		return "silent for an hour"
	case !t.waiting.heard:
	case !s.hello && t.waiting.others:
		return "did not find the new leader while others wait"
	case isRecent(now, s.locked) || !s.hello && t.waiting.locks:
		return "silent while others wait for its locks"
	case len(s.recalled) > len(s.unhurried) && t.waiting.anybody && !t.canSleepInstead(s):
		return "silent, or late with its leases, while others wait for those"
	}
	return ""
}

// grantVolumeLeaseIfAlone grants the volume lease to the only awake session, in place of its
// directory leases. It waits until no other session has a lease or a request under way.
func (t *Table) grantVolumeLeaseIfAlone(now time.Time) []Action {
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
		t.dropLease(ino, to.sid)
	}
	t.granted++
	t.grantVolumeLease(to.sid, t.granted)
	open, _ := t.Opens.listElsewhere(lcfs.WholeVolume, to.sid)
	return []Action{{Kind: Grant, SID: to.sid, Dirs: []lcfs.Ino{lcfs.WholeVolume}, Write: true, Number: t.granted,
		Open: open}}
}
