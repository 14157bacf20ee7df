package admin

import (
	"context"

	"lcfs/master/internal/access"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// ShareNote passes notes between the watchers of 'lcfs notify'; see report.Reporter.ShareNote.
func (s *Service) ShareNote(ctx context.Context, r *wire.ShareNoteRequest) (*wire.ShareNoteReply, error) {
	if role, _, _ := wire.Peer(ctx); role != lcfs.RoleMaster || r.Server == nil {
		r.Server = new(string(s.findCallersServer(ctx)))
	}
	return askLeader(ctx, s, wire.AdminClient.ShareNote, r, func(l *Leader) (*wire.ShareNoteReply, error) {
		return l.Reporter.ShareNote(r), nil
	})
}

// findCallersServer returns the server on the caller's machine, or "". A client counts as the
// chunkserver that has joined with it, but never as a master.
func (s *Service) findCallersServer(ctx context.Context) (server lcfs.ServerID) {
	role, id, _ := wire.Peer(ctx) // checkRight refuses callers without a certificate
	switch {
	case s.Local:
		return s.Self.ID
	case role != lcfs.RoleClient:
		return lcfs.ServerID(id)
	}
	s.Self.State.View(func(v *state.View) {
		for _, row := range v.Servers() {
			if row.Role == lcfs.RoleChunkserver && row.State != state.ServerLeft &&
				access.ClientOf(v, row.ID) == lcfs.ServerID(id) {
				server = row.ID
			}
		}
	})
	return server
}
