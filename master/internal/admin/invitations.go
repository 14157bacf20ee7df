package admin

import (
	"context"

	"lcfs/master/internal/access"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// OpenInvitation gives the volume's creator the token for an invitation.
func (s *Service) OpenInvitation(ctx context.Context, r *wire.InviterRequest) (*wire.InviterReply, error) {
	return answerClient(ctx, s, func(i *access.Issuer, client string) (*wire.InviterReply, error) {
		token, err := i.OpenInvitation(client, r)
		return &wire.InviterReply{Token: token, TimeLimit: r.TimeLimit}, err
	})
}

// AwaitGuest gives the inviter the next answer to its invitation, if one comes soon.
func (s *Service) AwaitGuest(ctx context.Context, r *wire.InviterRequest) (*wire.InviterReply, error) {
	return answerClient(ctx, s, func(i *access.Issuer, client string) (*wire.InviterReply, error) {
		guest, err := i.AwaitGuest(ctx, client, r)
		return &wire.InviterReply{Guest: guest}, err
	})
}

// CloseInvitation ends an invitation.
func (s *Service) CloseInvitation(ctx context.Context, r *wire.InviterRequest) (*wire.InviterReply, error) {
	return answerClient(ctx, s, func(i *access.Issuer, client string) (*wire.InviterReply, error) {
		return &wire.InviterReply{}, i.CloseInvitation(client, r)
	})
}

// AnswerInvitation passes a guest's keys to the inviter.
func (s *Service) AnswerInvitation(ctx context.Context, r *wire.GuestRequest) (*wire.GuestReply, error) {
	return answerClient(ctx, s, func(i *access.Issuer, client string) (*wire.GuestReply, error) {
		return i.AnswerInvitation(client, r)
	})
}

// answerClient answers a call whose result depends on the client's name. A forwarded call would
// lose that name, so a master that does not lead answers with Kind Unavailable.
func answerClient[R any](ctx context.Context, s *Service,
	answer func(i *access.Issuer, client string) (*R, error)) (*R, error) {
	role, client, err := wire.Peer(ctx)
	if err != nil || role != lcfs.RoleClient {
		return nil, wire.ToStatus(lcfs.Errorf("invite", lcfs.AccessDenied, "the caller is no client"))
	}
	l, err := s.Leader()
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	r, err := answer(l.Issuer, client)
	return r, wire.ToStatus(err)
}
