package master

import (
	"strings"
	"testing"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

func TestInvitations(t *testing.T) { inVirtualTime(t, testInvitations) }

func testInvitations(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, _ := inviteMember(t, m, k, owner)
	ctx, own := t.Context(), newMount(t, m).identity
	inviter, other := dialAdminAs(t, m, own), dialAdminAs(t, m, newMount(t, m).identity)
	sign := func(id *keys.Identity, token pki.Token) *wire.InviterRequest {
		_, proof := id.Sign(keys.Claim{CID: own.CID, Machine: own.ID})
		return &wire.InviterRequest{Proof: proof, Ttl: int64(time.Hour), Secret: token.Secret[:]}
	}
	open := func() pki.Token {
		r, err := inviter.OpenInvitation(ctx, sign(owner, pki.Token{}))
		token, bad := pki.ParseToken(r.GetToken())
		if bad != nil || token.Role != lcfs.RoleClient {
			t.Fatal(err, bad, token.Role)
		}
		return token
	}
	kindOf := func(_ any, err error) lcfs.Kind { return lcfs.KindOf(wire.FromStatus(err)) }
	answer := func(token pki.Token, host string) bool {
		r, _ := other.AnswerInvitation(ctx, &wire.GuestRequest{Secret: token.Secret[:], Guest: &wire.Guest{Host: host}})
		return r.GetAwaited()
	}
	token := open()
	wrong := map[wire.AdminClient]*wire.InviterRequest{inviter: sign(member, token), other: sign(owner, token)}
	for c, q := range wrong {
		for i, kind := range []lcfs.Kind{kindOf(c.OpenInvitation(ctx, q)), kindOf(c.AwaitGuest(ctx, q)),
			kindOf(c.CloseInvitation(ctx, q))} {
			if kind != lcfs.NotPermitted {
				t.Errorf("call %d of another member, or with another machine's proof: %v", i, kind)
			}
		}
	}
	token = open() // again, because a mailbox does not wait long for its inviter
	if answer(pki.Token{}, "stranger") || answer(token, strings.Repeat("x", 2000)) || !answer(token, "laptop") {
		t.Error("the leader passes the wrong answers on")
	}
	if r, err := inviter.AwaitGuest(ctx, sign(owner, token)); r.GetGuest().GetHost() != "laptop" {
		t.Errorf("the inviter gets %v, %v", r, err)
	}

	closed := open()
	if _, err := inviter.CloseInvitation(ctx, sign(owner, closed)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := memnet.Of(t).Enrol(ctx, closed, lcfs.RoleClient, "", "", ""); err == nil || answer(closed, "late") {
		t.Error("a closed invitation works")
	}
	guest, _, err := memnet.Of(t).Enrol(ctx, token, lcfs.RoleClient, "", "", "") // the invitation stays open
	if err != nil {
		t.Fatal(err)
	}
	keyless := newMountAs(t, m, guest)
	if d := keyless.helloAs(mustGet(keys.NewIdentity())); d.Kind != uint32(lcfs.Unauthenticated) {
		t.Errorf("the token alone gives a session: %v", d)
	}
	if n, err := m.leading.Load().issuer.RevokeTokens(); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	open() // deletes the rows of revoked tokens
	if answer(token, "late") || kindOf(inviter.AwaitGuest(ctx, sign(owner, token))) != lcfs.Unauthenticated {
		t.Error("a revoked invitation works")
	}
	for range 20 {
		_, _ = inviter.OpenInvitation(ctx, sign(owner, token))
	}
	if n := len(m.leading.Load().issuer.ListTokens()); n != 16 {
		t.Errorf("%d invitations are open", n)
	}
}
