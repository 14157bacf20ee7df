package master

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const drainNews = time.Second // between two looks at what a server still has to give away

// Drain takes a server out for good. A chunkserver first gets no new chunks, and its chunks are
// copied elsewhere. If the call ends before that, nothing has happened but more copies, and the
// server takes part as before. When another master comes to lead, the one on the caller's
// machine has it go on there.
func (a admin) Drain(r *wire.DrainRequest, stream grpc.ServerStreamingServer[wire.DrainProgress]) error {
	s := &startedStream[wire.DrainProgress]{ServerStreamingServer: stream}
	for {
		err := relay(a, s, func(l *leader) error { return l.drain(stream.Context(), lcfs.ServerID(r.Server), s.Send) },
			func(ctx context.Context, c wire.AdminClient) (grpc.ServerStreamingClient[wire.DrainProgress], error) {
				return c.Drain(ctx, r)
			})
		switch kind := lcfs.KindOf(wire.FromStatus(err)); {
		case err == nil || !a.local || !s.yes:
			return err
		case kind == lcfs.NotFound, // the last leader has finished, and could not say so any more
			kind == lcfs.Unauthenticated && r.Server == string(a.m.id):
			// this master is out, and the others refuse it
			return s.Send(&wire.DrainProgress{Done: true})
		case kind != lcfs.Unavailable && kind != lcfs.Unknown:
			return err
		}
		select {
		case <-time.After(drainNews):
		case <-stream.Context().Done():
			return err
		}
	}
}

// startedStream notes whether something was sent.
type startedStream[P any] struct {
	grpc.ServerStreamingServer[P]
	yes bool
}

func (b *startedStream[P]) Send(p *P) error {
	b.yes = true
	return b.ServerStreamingServer.Send(p)
}

// drain empties a server and takes it out. Kinds: NotFound, Invalid if the others are too few, Busy
// if somebody else is at it, Unavailable if it leads: then the next leader has to do it.
func (l *leader) drain(ctx context.Context, id lcfs.ServerID, send func(*wire.DrainProgress) error) error {
	const op = "drain server"
	var row state.Server
	l.term.View(func(v *state.View) { row, _ = v.Server(id) })
	switch {
	case row.ID == "" || row.State == state.ServerLeft && !l.m.isMember(id):
		// an earlier call may have been cut off before a master was out
		return lcfs.Errorf(op, lcfs.NotFound, "there is no server %q; 'lcfs status' names them", state.Text(string(id)))
	case id == l.term.ID && len(l.term.Node.Members()) == 1:
		return lcfs.Errorf(op, lcfs.Invalid,
			"%s is the only master, and without it all files are lost; add another one first", id)
	case id == l.term.ID:
		if err := send(&wire.DrainProgress{}); err != nil {
			return err
		}
		l.term.Node.StepDown()
		return lcfs.Errorf(op, lcfs.Unavailable, "%s leads the masters, and another one has to take it out", id)
	case row.Role == lcfs.RoleChunkserver && row.State != state.ServerEnrolled:
		if err := l.replicas.DrainServer(ctx, id, send); err != nil {
			return err
		}
	case row.Role == lcfs.RoleMaster:
		if err := l.checkMajority(ctx, id); err != nil {
			return err
		}
		if err := send(&wire.DrainProgress{}); err != nil {
			// has Drain go on if another one comes to lead
			return err
		}
	}
	if err := l.takeOut(ctx, id); err != nil {
		return err
	}
	return send(&wire.DrainProgress{Done: true})
}

// takeOut has the log say that a server has left, tells the others, and takes a master out of the
// consensus. If that fails, addMembers repeats it.
func (l *leader) takeOut(ctx context.Context, id lcfs.ServerID) error {
	var row state.Server
	l.term.View(func(v *state.View) { row, _ = v.Server(id) })
	if row.State != state.ServerLeft {
		row.State = state.ServerLeft
		if _, err := l.term.Propose(&state.PutServer{Server: row}); err != nil {
			return err
		}
		l.log.Info("server has left for good", "server", id)
	}
	l.m.gossip.rekey(l.m)
	l.tellMasters() // and chunkservers the new key of the gossip
	l.servers.TellServers()
	l.term.Wake()
	if row.Role == lcfs.RoleMaster {
		return l.term.Node.Remove(ctx, id)
	}
	return nil
}

// checkMajority refuses to let a master go if those that stay could not decide anything.
func (l *leader) checkMajority(ctx context.Context, id lcfs.ServerID) error {
	var rows []state.Server
	l.term.View(func(v *state.View) { rows = v.Servers() })
	stay, run := 0, 0
	for _, m := range l.m.masterStatus(ctx, l.term.ID, rows) {
		if m.ID == id || !m.Votes {
			continue
		}
		if stay++; m.Alive {
			run++
		}
	}
	if run <= stay/2 {
		return lcfs.Errorf("drain server", lcfs.Invalid,
			"without %s only %d of %d masters would run, and nothing works unless more than half do; "+
				"start the others first, or drain those that are dead", id, run, stay)
	}
	return nil
}
