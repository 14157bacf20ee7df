package chunkservers

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
)

// A mount keeps its tickets after its session has ended, and chunkservers cannot ask the leader
// about every ticket. So the leader tells them which sessions have ended: each session at once, and
// the earlier ones when a server attaches, since the server may have been away or another master
// may have led.

const endedPage = 16 << 10 // sessions in one message

// Refuse tells all attached chunkservers to refuse the given sessions, which have ended.
func (all *Servers) Refuse(sessions ...lcfs.SessionID) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.byID {
		if s.stream != nil {
			s.stream.queueEndedSessions(sessions...)
		}
	}
}

// queueEndedSessions queues ended sessions for the server. The caller holds all.mu.
func (c *Stream) queueEndedSessions(sessions ...lcfs.SessionID) {
	if c.refused = append(c.refused, sessions...); len(c.refused) > 0 {
		wait.Wake(c.keysDue)
	}
}

// queueAllEndedSessions queues all ended sessions whose tickets may still be valid.
func (c *Stream) queueAllEndedSessions() {
	var old []lcfs.SessionID
	c.all.term.View(func(v *state.View) { old = v.EndedSessions(time.Now().Add(-pki.MaxCredentialLife)) })
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.queueEndedSessions(old...)
}

// pushKeys sends the keys and a page of the queued ended sessions.
func (c *Stream) pushKeys() {
	o := c.all.keysMessageFor(c.id)
	c.all.mu.Lock()
	n := min(len(c.refused), endedPage)
	for _, sid := range c.refused[:n] {
		o.GetKeys().Ended = append(o.GetKeys().Ended, sid[:])
	}
	c.refused = c.refused[n:]
	c.queueEndedSessions() // schedules the next page
	c.all.mu.Unlock()
	c.push(o)
}
