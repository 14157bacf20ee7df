package admin

import (
	"cmp"
	"context"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Drain takes a server out for good. A chunkserver first gets no new chunks, and the leader copies
// its replicas elsewhere. If the call ends before that, the server takes part as before.
//
// Kinds: NotFound; Invalid if too few servers would stay; Busy if another drain is under way;
// Unavailable if the server is the leader, which steps down so that the next leader can take it
// out.
func (l *Leader) Drain(ctx context.Context, id lcfs.ServerID, send func(*wire.DrainProgress) error) error {
	return l.AnswerDrain(ctx, &wire.DrainRequest{Server: string(id)}, send)
}

// AnswerDrain is Drain with the options of a request.
func (l *Leader) AnswerDrain(ctx context.Context, q *wire.DrainRequest, send func(*wire.DrainProgress) error) error {
	const op = "drain server"
	id := lcfs.ServerID(q.Server)
	row, _ := l.Self.Server(id)
	switch {
	// After an interrupted call, a master may have left and still be a member: then go on.
	case row.ID == "" || row.State == state.ServerLeft && !l.Self.IsMember(id):
		return lcfs.Errorf(op, lcfs.NotFound, "there is no server %q", state.CleanText(string(id))).
			WithRemedy("'lcfs status' names them")
	case id == l.Term.ID && len(l.Term.Node.Members()) == 1:
		return lcfs.Errorf(op, lcfs.Invalid, "%s is the only master, and without it all files are lost", id).
			WithRemedy("add another one first")
	case id == l.Term.ID:
		if err := l.promoteSuccessor(ctx); err != nil {
			return err
		}
		if err := send(&wire.DrainProgress{}); err != nil {
			return err
		}
		l.Term.Node.StepDown()
		return lcfs.Errorf(op, lcfs.Unavailable, "%s leads the masters, and another one has to take it out", id)
	case row.Role == lcfs.RoleChunkserver && row.State != state.ServerEnrolled:
		if err := l.Replicas.DrainServer(ctx, id, q.Fewer, send); err != nil {
			return err
		}
	case row.Role == lcfs.RoleMaster:
		if err := l.CheckMajority(ctx, id); err != nil {
			return err
		}
		// After this message, relayAcrossTerms repeats the call with the next leader.
		if err := send(&wire.DrainProgress{}); err != nil {
			return err
		}
	}
	if err := l.removeServer(ctx, id, true); err != nil {
		return err
	}
	return send(&wire.DrainProgress{Done: true})
}

// promoteSuccessor gives a vote to a master that awaits a third, since only a voter can take the
// lead.
func (l *Leader) promoteSuccessor(ctx context.Context) (err error) {
	for _, m := range l.Self.ProbeMasters(ctx, l.Term.ID, l.Self.Servers()) {
		row, _ := l.Self.Server(m.ID)
		if m.AwaitsThird && m.Alive && row.RaftID != "" {
			return l.Term.Node.Add(ctx, row.RaftID, func() bool {
				now, _ := l.Self.Server(m.ID)
				return now == row
			})
		}
		if m.AwaitsThird {
			err = lcfs.Errorf("drain server", lcfs.Invalid, "%s has to take the lead, and does not run", m.ID).
				WithRemedy("start it first")
		}
	}
	return err
}

// removeServer records that a server has left, tells all members, and removes a master from the
// consensus. If that last step fails, the leader repeats it later (master/members.go).
//
// The server's machine loses its tokens and its keyless client first: once the server has left, an
// interrupted command cannot be repeated. See shutOutKeylessClient for drained.
func (l *Leader) removeServer(ctx context.Context, id lcfs.ServerID, drained bool) error {
	if err := cmp.Or(l.Issuer.RevokeSharedTokens(lcfs.FirstVolume), l.shutOutKeylessClient(id, drained)); err != nil {
		return err
	}
	row, _ := l.Self.Server(id)
	if row.State != state.ServerLeft {
		row.State = state.ServerLeft
		if _, err := l.Term.Propose(&state.PutServer{Server: row}); err != nil {
			return err
		}
		l.Term.Log.Info("server has left for good", "server", id)
	}
	l.ServerLeft()
	l.Term.Wake()
	if row.Role == lcfs.RoleMaster {
		return l.Term.Node.Remove(ctx, id)
	}
	return nil
}

// CheckMajority refuses to let a master go if the remaining masters would have no live majority.
// Kind Invalid.
func (l *Leader) CheckMajority(ctx context.Context, id lcfs.ServerID) error {
	stay, run := 0, 0
	for _, m := range l.Self.ProbeMasters(ctx, l.Term.ID, l.Self.Servers()) {
		if m.ID == id || !m.Votes {
			continue
		}
		if stay++; m.Alive {
			run++
		}
	}
	if run <= stay/2 {
		return lcfs.Errorf("drain server", lcfs.Invalid,
			"without %s only %d of %d masters would run, and nothing works unless more than half do", id, run, stay).
			WithRemedy("start the dead masters first, or drain them")
	}
	return nil
}
