package term

import (
	"sync"
	"time"
)

const (
	clockSlack = time.Minute    // clocks that differ by no more than this agree
	doubtFor   = 24 * time.Hour // the time for an operator to correct a clock that has jumped
)

// witnesses has the evidence about the leader's clock. Each duration in it is a lead: a clock's
// reading, less the time for which the term has run. So a lead stays the same until a clock is set.
type witnesses struct {
	mu      sync.Mutex
	began   time.Time // has a monotonic reading
	asked   bool      // the other masters have been asked once
	others  time.Duration
	own     time.Duration
	jump    time.Duration // the sum of the recent jumps ahead of the leader's clock
	jumpEnd time.Time     // when that jump stops counting
}

func (w *witnesses) leadOf(reading int64) time.Duration {
	return time.Duration(reading) - time.Since(w.began)
}

// NoteClocks takes the latest time that the other masters have just told, in Unix nanoseconds, or
// 0 if none has told one.
func (t *Term) NoteClocks(latest int64) {
	w := &t.witnesses
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.asked = true; latest != 0 {
		w.others = w.leadOf(latest)
	}
}

// ConfirmedNow returns a time that has surely come, for decisions that cannot be taken back. That
// is Now, unless the clocks of all other masters are behind, or this clock has jumped ahead within
// a day. Before the first NoteClocks, it is the year 1970.
func (t *Term) ConfirmedNow() time.Time {
	w := &t.witnesses
	w.mu.Lock()
	defer w.mu.Unlock()
	now := t.Now().Round(0)
	lead := w.leadOf(now.UnixNano())
	if time.Now().After(w.jumpEnd) {
		w.jump = 0
	}
	if step := lead - w.own; step > clockSlack {
		w.jump, w.jumpEnd = w.jump+step, time.Now().Add(doubtFor)
	}
	switch w.own = lead; {
	case !w.asked:
		return time.Unix(0, 0)
	case w.others != 0:
		return now.Add(-max(w.jump, lead-w.others-clockSlack))
	}
	return now.Add(-w.jump)
}
