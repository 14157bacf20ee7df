package session

import (
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// handleMessage handles one message. An error ends the stream; unanswered calls are sent again on
// the next stream.
func (s *Session) handleMessage(st *stream, d *wire.Down) error {
	err := refusalError(d)
	s.noteIncarnation(d)
	s.mu.Lock()
	now := s.cfg.Clock()
	if now-st.heard > trustFor && !st.isResting {
		// This machine was suspended. If the master's machine was too, the master may not know yet
		// that another one leads.
		s.mu.Unlock()
		return lcfs.Errorf("read answer", lcfs.Unavailable, "the master was silent for %v", now-st.heard)
	}
	st.heard = now
	s.notePosition(d)
	if sent, ok := st.sent[d.Id]; ok {
		delete(st.sent, d.Id)
		s.trip.Store(int64(st.trips.addTrip(sent, now)))
		if a := d.GetAlive(); a != nil {
			s.trust = max(s.trust, sent+trustFor)
			s.time.adjustToAnswer(a.Now, sent, now)
			s.time.confirmed = a.Now - a.Doubt
			s.scarce.Store(a.Scarce)
			s.recordForHandover()
		}
		s.mu.Unlock()
		if s.cfg.Prober != nil && !st.isResting {
			s.cfg.Prober.Probe(time.Duration(d.GetAlive().GetProbeRound()) * time.Millisecond)
		}
		return err
	}
	c := s.asked[d.Id]
	if c == nil {
		s.mu.Unlock()
		return s.handleUnsolicited(st, d)
	}
	switch lcfs.KindOf(err) {
	case lcfs.Unavailable, lcfs.Unknown, lcfs.Fenced:
		s.mu.Unlock()
		return err // the call has no answer yet
	}
	s.trip.Store(int64(st.trips.addTrip(c.sent, now)))
	s.renumberGrants(st, d.GetRows())
	s.renumberGrants(st, d.GetResult().GetRows())
	s.deliverAnswer(c, d, err)
	return nil
}

// IsRoomScarce reports whether the last answer to a keep-alive has said that the masters may soon
// refuse new metadata. It takes no lock.
func (s *Session) IsRoomScarce() bool { return s.scarce.Load() }

// notePosition records the masters' log position. mu is held.
func (s *Session) notePosition(d *wire.Down) {
	if d.Position != nil {
		s.position = d.Position
	}
}

// LogIndex returns the index of a command that the masters have applied, as of their last message.
// It returns 0 if none is known.
func (s *Session) LogIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.position.GetIndex()
}

// noteIncarnation calls Config.WentBack if a message is the first of another incarnation. mu is not
// held.
func (s *Session) noteIncarnation(d *wire.Down) {
	known, now := s.incarnation.Load(), d.GetPosition().GetIncarnation()
	if now == 0 || now == known {
		return
	}
	if known != 0 && s.cfg.WentBack != nil {
		s.cfg.WentBack()
	}
	s.incarnation.Store(now) // only now, or a takeover could skip the call
}

func refusalError(d *wire.Down) error {
	if d.Kind == 0 && d.Error == "" {
		return nil
	}
	return &lcfs.Error{Op: "master", Kind: lcfs.Kind(d.Kind), Err: wire.RemoteError(lcfs.Kind(d.Kind), d.Error)}
}

func (s *Session) handleUnsolicited(st *stream, d *wire.Down) error {
	switch b := d.Body.(type) {
	case *wire.Down_Welcome: // the masters, the keyring or the authority have changed
		if st.isResting {
			defer s.loops.Wake()
		}
		if len(b.Welcome.Keyring) > 0 {
			s.cfg.Events.Rekeyed(b.Welcome.Keyring)
		}
		s.masters.SetAddrs(b.Welcome.Masters)
	case *wire.Down_Servers:
		s.servers = b.Servers.Told()
		s.cfg.Events.Servers(b.Servers)
		if s.cfg.Prober != nil {
			s.cfg.Prober.SetServers(b.Servers)
		}
	case *wire.Down_Compact:
		s.cfg.Events.Compact(b.Compact)
	case *wire.Down_Flush:
		s.returns.Go(func() { s.flushAndConfirm(st, b.Flush) })
	case *wire.Down_Grant:
		s.handleGrant(b.Grant)
	case *wire.Down_Recall:
		s.handleRecall(b.Recall)
	case *wire.Down_Waiting:
		s.noteWaiting(b.Waiting)
	case *wire.Down_RecallRoom:
		if s.cfg.RecallRoom != nil {
			s.cfg.RecallRoom(lcfs.ProjectID(b.RecallRoom.Project))
		}
	case *wire.Down_RecallLocks:
		if s.cfg.RecallLocks != nil {
			s.cfg.RecallLocks(b.RecallLocks.File())
		}
	case nil:
		return refusalError(d) // the master ends the stream, or the session
	}
	return nil
}

// Grant holds new leases on directories; see wire.Grant.
type Grant struct {
	Dirs, Open      []lcfs.Ino
	Write, Disputed bool
}

// handleGrant passes leases on to Events. On the wire, the lease on the whole volume has a number
// instead of directories.
func (s *Session) handleGrant(g *wire.Grant) {
	s.grants.Add(1)
	if g.Number == 0 {
		s.cfg.Events.Granted(Grant{Dirs: toInodes(g.Dirs), Open: toInodes(g.Open), Write: g.Write,
			Disputed: g.Disputed})
		return
	}
	s.mu.Lock()
	s.lease = g.Number
	s.record.Set(recordLease, s.lease)
	s.mu.Unlock()
	s.cfg.Events.Granted(Grant{Dirs: []lcfs.Ino{lcfs.WholeVolume}, Open: toInodes(g.Open), Write: true})
}

// handleRecall asks Events to return leases: the lease on the whole volume if r has a number,
// otherwise the leases on its dirs. While the mount flushes, its keep-alives say so, and the
// masters give it more time. returned is closed after the return.
func (s *Session) handleRecall(r *wire.Recall) (returned <-chan struct{}) {
	number, dirs, hold := r.Number, toInodes(r.Dirs), time.Duration(r.HoldMicros)*time.Microsecond
	done := func(dirs, open []lcfs.Ino) {
		s.sendLeaseReturn(&wire.Returned{Dirs: InosOnWire(dirs), Open: InosOnWire(open)})
	}
	if number != 0 {
		dirs = []lcfs.Ino{lcfs.WholeVolume}
		done = func(_, open []lcfs.Ino) { s.sendLeaseReturn(&wire.Returned{Number: number, Open: InosOnWire(open)}) }
	}
	over := make(chan struct{})
	flush := s.cfg.Events.Recalled(dirs, hold, done)
	if flush == nil {
		close(over)
		return over
	}
	s.returns.Go(func() {
		defer close(over)
		s.returning.Add(1)
		defer s.returning.Add(-1)
		flush()
	})
	return over
}

// sendLeaseReturn tells the masters that leases are returned. Messages queued earlier are sent
// first.
func (s *Session) sendLeaseReturn(r *wire.Returned) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease == r.Number {
		s.lease = 0
	}
	s.sendInBackground(&call{up: &wire.Up{Body: &wire.Up_Returned{Returned: r}}})
}

// flushAndConfirm flushes the changes of programs, and confirms that on the stream that asked. A
// later stream knows nothing of the request.
func (s *Session) flushAndConfirm(st *stream, request *wire.Flush) {
	r := &wire.Flushed{Number: request.Number}
	if err := s.cfg.Flush(st.Context(), request.Brief); err != nil {
		r.Error = err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == st {
		s.sendInBackground(&call{up: &wire.Up{Body: &wire.Up_Flushed{Flushed: r}}})
	}
}

func toInodes(list []uint64) []lcfs.Ino {
	out := make([]lcfs.Ino, len(list))
	for i, n := range list {
		out[i] = lcfs.Ino(n)
	}
	return out
}
