package chunkservers

import (
	"cmp"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// refusalLife is how long the status names a refusal. A server that runs repeats its attempt within
// a few seconds.
const refusalLife = 30 * time.Second

// refusal says why a server and the leader have last failed to accept each other.
type refusal struct {
	status.Refusal
	at time.Time // by Term.RunningClock
}

// Introduce asks a chunkserver whether it would obey this leader, and waits for the answer. Call it
// before Serve. a is the server's first message.
func (all *Servers) Introduce(stream grpc.BidiStreamingServer[wire.Report, wire.Order], id lcfs.ServerID,
	a *wire.Attach) error {
	const op = "attach chunkserver"
	if !a.AnswersIntroduction {
		return nil
	}
	first := &wire.Order{Body: &wire.Order_Introduction{Introduction: &wire.Introduction{}}}
	all.signOrder(first)
	_ = stream.Send(first) // if Send fails, Recv returns the reason
	r, err := stream.Recv()
	switch {
	case err != nil:
		return lcfs.E(op, lcfs.Unavailable, err)
	case r.GetIntroduction() == nil:
		return lcfs.Errorf(op, lcfs.Invalid, "%s has not answered the introduction", id)
	case r.Kind == 0:
		return nil
	}
	shown := status.Refusal{Why: "refuses the leader: " + state.CleanText(r.Error)}
	shown.NeedsAddr = lcfs.Kind(r.Kind) == lcfs.Fenced
	all.noteRefusal(id, shown)
	return lcfs.Errorf(op, lcfs.Unavailable, "%s %s", id, shown.Why)
}

// NoteRefused records for the status that the leader refuses a server. It ignores an error of kind
// Unavailable, which passes by itself.
func (all *Servers) NoteRefused(id lcfs.ServerID, err error) {
	if lcfs.KindOf(err) != lcfs.Unavailable {
		why, remedy := wire.Explain(err)
		all.noteRefusal(id, status.Refusal{Why: "is refused by the leader: " + state.CleanText(why), Remedy: remedy})
	}
}

func (all *Servers) noteRefusal(id lcfs.ServerID, shown status.Refusal) {
	shown.Remedy = cmp.Or(shown.Remedy, "fix that, and restart the chunkserver; its log may say more")
	all.mu.Lock()
	s := all.ensureRecord(id)
	isNews := s.refusal.Refusal != shown
	s.refusal = refusal{shown, all.term.RunningClock()}
	all.mu.Unlock()
	if isNews {
		all.log.Warn("a chunkserver does not attach", "server", id, "why", shown.Why)
	}
}

// findRefusal returns the refusal that keeps a server out, or nil. Servers.mu is held.
func (all *Servers) findRefusal(s *server) *status.Refusal {
	if s.stream != nil || s.refusal.at.IsZero() || all.term.RunningClock().Sub(s.refusal.at) > refusalLife {
		return nil
	}
	return new(s.refusal.Refusal)
}
