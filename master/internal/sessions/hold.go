package sessions

import (
	"slices"
	"time"
)

// The limits of the time for which a session may keep others waiting, by a lease or by a turn.
const (
	minHold = 20 * time.Millisecond // several times a change of hands
	maxHold = 5 * time.Second
)

func limitHold(wanted time.Duration) time.Duration { return min(max(wanted, minHold), maxHold) }

// hold is a session's share of the directories that others want, and its place in their queues.
type hold struct {
	place   time.Time     // the turns of the session with the earlier place go first
	length  time.Duration // as the session has last asked for it
	used    time.Duration // before began
	began   time.Time     // when the clock started; zero while it stands
	limit   time.Duration // of the time after began; see start
	stopped time.Time     // when it last stopped
}

// left returns the time for which the session may still keep a recalled lease.
func (h *hold) left(now time.Time) time.Duration {
	if h.began.IsZero() {
		return 0
	}
	return max(0, min(h.length-h.used, h.limit)-now.Sub(h.began))
}

// start starts the clock for a turn, unless it runs. A reader holds only as long as it has waited,
// or for a quarter of a hold. A mount that polls would otherwise delay each change by a whole one.
func (h *hold) start(now time.Time, u *Turn) {
	if h.began.IsZero() {
		h.began, h.limit = now, max(now.Sub(u.queued), h.length/4)
	}
	if u.Firm {
		h.limit = h.length
	}
}

// stop stops the clock. A session that has used up its hold goes to the back, with a new one.
func (h *hold) stop(now time.Time) {
	if h.began.IsZero() {
		return
	}
	taken := min(now.Sub(h.began), h.length-h.used)
	h.stopped, h.began = h.began.Add(taken), time.Time{}
	if h.used += taken; h.used >= h.length {
		h.renew()
	}
}

// renew gives the session a whole hold, behind the sessions that have held earlier.
func (h *hold) renew() { h.place, h.used = h.stopped, 0 }

// stopHoldIfDone stops the clock of a session that keeps no other session waiting any more. Until
// then it keeps its place, so that the commits of its flush go first.
func (s *session) stopHoldIfDone(now time.Time) {
	if len(s.recalled) == 0 && !slices.ContainsFunc(s.turns, (*Turn).hasBegun) {
		s.hold.stop(now)
	}
}

// prepareHold is called before a turn of the session enters the queue.
func (t *Table) prepareHold(now time.Time, s *session, length time.Duration) {
	h := &s.hold
	if h.left(now) == 0 {
		s.stopHoldIfDone(now)
	}
	if !h.began.IsZero() || len(s.turns) > 0 {
		return
	}
	if h.length = limitHold(length); h.used >= h.length || now.Sub(h.stopped) > h.length {
		h.renew()
	}
}
