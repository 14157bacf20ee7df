package sessions

import (
	"maps"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	// shortestOutage is a silence that a mount with a working link never has.
	shortestOutage = SilentLimit / 2
	// Sessions have fallen silent together if so many seconds lie between their last keep-alives.
	togetherWithin = 3
)

// outages remembers the silences that have just ended, so that the first mount to come back does
// not end the sessions of the others.
type outages struct {
	epoch time.Time
	// by the second since epoch in which an outage began: until when its sessions may come back
	graceUntil map[int64]time.Time
	lastHeard  time.Time // of any session
	lastStall  time.Time // the end of the last recorded stall
}

func (o *outages) secondOf(at time.Time) int64 { return int64(at.Sub(o.epoch) / time.Second) }

// beginGrace gives the sessions that fell silent around began a whole SilentLimit from ended on.
func (o *outages) beginGrace(began, ended time.Time) {
	maps.DeleteFunc(o.graceUntil, func(_ int64, until time.Time) bool { return until.Before(ended) })
	o.graceUntil[o.secondOf(began)] = ended.Add(SilentLimit)
}

// graceOf returns the time before which a session must not end. It is mostly in the past.
func (o *outages) graceOf(s *session) (until time.Time) {
	second := o.secondOf(s.heard)
	for began := second - togetherWithin; began <= second+togetherWithin; began++ {
		until = laterOf(until, o.graceUntil[began])
	}
	return until
}

// hearSession records a hello or a keep-alive.
func (o *outages) hearSession(now time.Time, s *session) {
	if s.hello && !s.resting && now.Sub(s.heard) >= shortestOutage {
		o.beginGrace(s.heard, now)
	}
	s.heard, o.lastHeard = now, now
}

func (o *outages) hearsAnybody(now time.Time) bool { return now.Sub(o.lastHeard) < shortestOutage }

// HasGrace reports whether a silent session may be on its way back after an outage or a pause.
func (t *Table) HasGrace(now time.Time, sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	return s != nil && (now.Before(t.outages.graceOf(s)) || t.IsPausing(now))
}

// RecordStall records that the leader did not run between two times. A repeated call does nothing.
func (t *Table) RecordStall(began, ended time.Time) {
	o := &t.outages
	if !ended.After(o.lastStall) {
		return
	}
	o.lastStall = ended
	for second, until := range o.graceUntil {
		if until.After(began) {
			o.graceUntil[second] = ended.Add(min(until.Sub(began), SilentLimit))
		}
	}
	o.beginGrace(began, ended)
	if began.Sub(t.found) < SilentLimit { // mounts were still finding this leader
		t.found = t.found.Add(max(0, ended.Sub(laterOf(began, t.found))))
	}
	if ended.Sub(began) >= SilentLimit {
		t.deserted = laterOf(t.deserted, ended) // the deadlines of recalls begin anew
	}
}

// Pause stops all timeouts, and all gifts of write leases, until Resume.
func (t *Table) Pause() { t.paused = true }

// Resume ends a pause. Each session's silence, and each recall's deadline, count from now.
func (t *Table) Resume(now time.Time) {
	t.paused, t.resumed, t.found, t.deserted = false, now, now, now
}

// IsPausing reports whether the table is paused, or the mounts may still be on their way back.
func (t *Table) IsPausing(now time.Time) bool { return t.paused || isRecent(now, t.resumed) }
