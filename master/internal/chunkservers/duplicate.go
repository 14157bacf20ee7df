package chunkservers

import (
	"context"
	"net"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	admitEvery = 50 * time.Millisecond
	// A message that arrives this long after a newcomer was not under way when the newcomer came.
	inFlightFor = time.Second
	// A server that answers at its data port has this long to find the leader. The newcomer waits
	// 10 s for an answer.
	returnWithin = 7 * time.Second
	// A refused duplicate takes over after this silence of the original, so not during a restart.
	restartWithin = 10 * time.Second
	duplicateLife = 15 * time.Second // a duplicate tries again within 5 s
)

// process identifies one run of a chunkserver. A copy of the server's directory has the same name
// and certificate, and may have the same number of starts and advertise the same address.
type process struct {
	number     uint64 // random
	addr, host string
}

func (p process) is(other process) bool { return p.number == other.number }

// refusedProcess records the last process that had to give way to the running server.
type refusedProcess struct {
	process
	shown status.Duplicate
	until time.Time // the duplicate counts as stopped from then on, by Term.RunningClock
}

// refusedDuplicate returns the process that is being refused, or nil. Servers.mu is held.
func (all *Servers) refusedDuplicate(s *server) *status.Duplicate {
	if s.refused.until.IsZero() || all.term.RunningClock().After(s.refused.until) { // the clock costs a lock
		return nil
	}
	d := s.refused.shown
	return &d
}

// admitProcess decides whether the process of c may be the server, whose address in the log is
// known. The process that serves keeps its place as long as it runs. A newcomer gets in at once if
// the stream of that process has ended, which is the case after a restart; otherwise admit waits
// for the process's heartbeats or its silence. After success, the caller must call done. Kind
// Fenced: another process serves.
func (c *Stream) admitProcess(ctx context.Context, known string) (done func(), err error) {
	all, came := c.all, c.all.term.RunningClock()
	answers := known != "" && known != c.process.addr // another process may run at the known address
	for pinged := false; ; {
		all.mu.Lock()
		s := all.ensureRecord(c.id)
		if old := s.stream; old != nil && !c.process.is(old.process) &&
			s.heard.Sub(came) > inFlightFor {
			all.mu.Unlock()
			return nil, c.refuseAsDuplicate(ctx, old.process)
		}
		returning := s.stream != nil && c.process.is(s.stream.process)
		vacant := returning || c.isVacant(s)
		if vacant && (returning || !answers || all.term.RunningClock().Sub(came) > returnWithin) && !s.attaching {
			if s.attaching = true; c.process.is(s.refused.process) {
				s.refused = refusedProcess{}
			}
			all.mu.Unlock()
			return func() {
				all.mu.Lock()
				defer all.mu.Unlock()
				s.attaching = false
			}, nil
		}
		all.mu.Unlock()
		if vacant && answers && !pinged { // the server may still be looking for this leader
			began := time.Now() // a ping that fails during a stall of the leader shows nothing
			if err := all.PingServer(c.id); err == nil || !all.term.LastStall().Ended.After(began) {
				answers, pinged = err == nil, true
			}
			continue
		}
		select {
		case <-time.After(admitEvery):
		case <-ctx.Done():
			return nil, lcfs.E("attach chunkserver", lcfs.Interrupted, ctx.Err())
		case <-all.term.Done():
			return nil, lcfs.Errorf("attach chunkserver", lcfs.Unavailable, "this master leads no longer")
		}
	}
}

// isVacant reports whether the process that served last has been away long enough for c to take its
// place. Servers.mu is held.
func (c *Stream) isVacant(s *server) bool {
	if c.all.refusedDuplicate(s) != nil && c.process.is(s.refused.process) {
		return c.all.silenceOf(s) >= restartWithin
	}
	return s.stream == nil || c.all.silenceOf(s) >= suspectAfter
}

// refuseAsDuplicate records the process of c as a duplicate of the one that serves, and returns its
// refusal.
func (c *Stream) refuseAsDuplicate(ctx context.Context, serving process) error {
	r := refusedProcess{c.process, status.Duplicate{Addr: state.CleanText(c.process.addr), Host: c.process.host},
		c.all.term.RunningClock().Add(duplicateLife)}
	if _, port, _ := net.SplitHostPort(serving.addr); serving.addr == c.process.addr { // --advertise was copied, too
		if from, err := fillInPeerHost(ctx, ":"+port); err == nil {
			r.shown.Addr = state.CleanText(from)
		}
	}
	c.all.mu.Lock()
	c.all.ensureRecord(c.id).refused = r
	c.all.mu.Unlock()
	return lcfs.Errorf("attach chunkserver", lcfs.Fenced, "%s runs already on %s", c.id,
		status.Where(serving.host, serving.addr))
}

// ensureRecord returns the record of a server, and makes one if needed. Servers.mu is held.
func (all *Servers) ensureRecord(id lcfs.ServerID) *server {
	s := all.byID[id]
	if s == nil {
		s = &server{heard: all.term.RunningClock()}
		all.byID[id] = s
	}
	return s
}
