package access

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	maxInvitations = 16   // of one volume
	maxAnswers     = 8    // that wait for one inviter
	maxAnswerSize  = 1024 // bytes
	awaitFor       = 2 * time.Second
	abandonAfter   = 15 * time.Second // without a call of the inviter
)

// mailbox passes the answers to one invitation on.
type mailbox struct {
	answers chan *wire.Guest
	asked   time.Time // by the inviter
}

// mailboxes has a mailbox for each open invitation, by the hash of its token.
type mailboxes struct {
	mu sync.Mutex
	of map[[32]byte]*mailbox
}

// open returns the answers to an invitation, and notes that its inviter waits.
func (m *mailboxes) open(hash [32]byte) <-chan *wire.Guest {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil {
		m.of = map[[32]byte]*mailbox{}
	}
	maps.DeleteFunc(m.of, func(_ [32]byte, box *mailbox) bool { return time.Since(box.asked) > abandonAfter })
	if m.of[hash] == nil {
		m.of[hash] = &mailbox{answers: make(chan *wire.Guest, maxAnswers)}
	}
	m.of[hash].asked = time.Now()
	return m.of[hash].answers
}

// deliver passes an answer on, and reports whether an inviter waits for it.
func (m *mailboxes) deliver(hash [32]byte, g *wire.Guest) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	box := m.of[hash]
	if box == nil || time.Since(box.asked) > abandonAfter {
		return false
	}
	select {
	case box.answers <- g:
	default: // the guest repeats its answer
	}
	return true
}

// isInvitation reports whether t belongs to an invitation. No other token for one client is shared.
func isInvitation(v *state.View, t state.Token) bool {
	return t.Role == lcfs.RoleClient && v.Option(state.UsesPrefix+hexHash(t.Hash)) == "1"
}

// listInvitations returns the tokens of the open invitations to a client's volume, by hexHash.
func (i *Issuer) listInvitations(client string) (open map[string]state.Token) {
	i.Term.View(func(v *state.View) {
		open = liveTokens(v)
		maps.DeleteFunc(open, func(_ string, t state.Token) bool {
			return t.Volume != lcfs.VolumeOfClient(client) || !isInvitation(v, t)
		})
	})
	return open
}

// checkOpen refuses an invitation that is over, or is not for the client's volume. Kind
// Unauthenticated.
func (i *Issuer) checkOpen(client string, hash [32]byte) error {
	if _, open := i.listInvitations(client)[hexHash(hash)]; open {
		return nil
	}
	return lcfs.Errorf("invite", lcfs.Unauthenticated, "the invitation is used, withdrawn or expired").
		WithRemedy("get a new one with 'lcfs key invite'")
}

// OpenInvitation makes the token of an invitation. Kinds: NotPermitted, Invalid, Limit.
func (i *Issuer) OpenInvitation(client string, r *wire.InviterRequest) (string, error) {
	if err := i.checkCreator(client, r); err != nil {
		return "", err
	}
	i.inviting.Lock()
	defer i.inviting.Unlock()
	if err := cmp.Or(i.Gate.CheckMember(lcfs.RoleClient, client), // ShutOut may have run meanwhile
		i.refuseSuspended("invite", lcfs.VolumeOfClient(client))); err != nil {
		return "", err
	}
	if len(i.listInvitations(client)) >= maxInvitations {
		return "", lcfs.Errorf("invite", lcfs.Limit, "%d invitations are open", maxInvitations).
			WithRemedy("end one with Ctrl-C, or with 'lcfs token revoke ID' on a master")
	}
	t, err := i.createToken(lcfs.VolumeOfClient(client), lcfs.RoleClient, time.Duration(r.Ttl), 1, true)
	if err == nil {
		_, err = i.Term.Propose(&state.SetOption{Name: state.InviterPrefix + hexHash(t.Hash()), Value: client})
	}
	if err != nil {
		return "", err
	}
	i.invitations.open(t.Hash())
	return t.String(), nil
}

// ShutOut makes the cluster refuse a client. It first ends the ways by which the machine could come
// back: its volume's shared tokens, its own invitations, and those whose inviter is unknown. The
// client gets the row of a master that has left, as the state has no rows for clients.
func (i *Issuer) ShutOut(client lcfs.ServerID) error {
	volume := lcfs.VolumeOfClient(string(client))
	i.inviting.Lock()
	defer i.inviting.Unlock()
	_, err := i.expireTokens(func(v *state.View, t state.Token) bool {
		inviter := v.Option(state.InviterPrefix + hexHash(t.Hash))
		return t.Volume == volume && v.Option(state.UsesPrefix+hexHash(t.Hash)) != "" &&
			(inviter == "" || inviter == string(client))
	})
	row := state.Server{ID: client, Role: lcfs.RoleMaster}
	if err == nil {
		err = i.AddServer(row)
	}
	if row.State = state.ServerLeft; err == nil {
		_, err = i.Term.Propose(&state.PutServer{Server: row})
	}
	return err
}

// AwaitGuest returns the next answer to an invitation, or nil after a short wait. Kinds:
// NotPermitted, Invalid; Unauthenticated if the invitation is over.
func (i *Issuer) AwaitGuest(ctx context.Context, client string, r *wire.InviterRequest) (*wire.Guest, error) {
	hash, err := i.findInvitation(client, r)
	if err == nil {
		err = i.checkOpen(client, hash)
	}
	if err != nil {
		return nil, err
	}
	select {
	case g := <-i.invitations.open(hash):
		return g, nil
	case <-time.After(awaitFor):
	case <-ctx.Done():
	case <-i.Term.Done():
	}
	return nil, nil
}

// CloseInvitation ends an invitation.
func (i *Issuer) CloseInvitation(client string, r *wire.InviterRequest) error {
	hash, err := i.findInvitation(client, r)
	if err == nil {
		_, err = i.expireTokens(func(_ *state.View, t state.Token) bool {
			return t.Hash == hash && t.Volume == lcfs.VolumeOfClient(client)
		})
	}
	return err
}

// AnswerInvitation passes a guest's keys to the inviter. Kinds: Invalid; Unauthenticated if the
// invitation is over, and has not admitted this guest.
func (i *Issuer) AnswerInvitation(client string, r *wire.GuestRequest) (*wire.GuestReply, error) {
	if len(r.Secret) != 16 || r.Guest == nil || proto.Size(r.Guest) > maxAnswerSize {
		return nil, lcfs.Errorf("answer an invitation", lcfs.Invalid, "the answer is malformed")
	}
	hash := pki.TokenHash([16]byte(r.Secret))
	over := i.checkOpen(client, hash) // first, because the inviter closes after it has admitted
	admitted := isMember(i.readKeyring(client), r.Guest.Member)
	if over != nil && !admitted {
		return nil, over
	}
	return &wire.GuestReply{Awaited: over == nil && i.invitations.deliver(hash, r.Guest), Admitted: admitted}, nil
}

// findInvitation returns the hash of the token that an inviter names.
func (i *Issuer) findInvitation(client string, r *wire.InviterRequest) ([32]byte, error) {
	if len(r.Secret) != 16 {
		return [32]byte{}, lcfs.Errorf("invite", lcfs.Invalid, "a secret of %d bytes", len(r.Secret))
	}
	return pki.TokenHash([16]byte(r.Secret)), i.checkCreator(client, r)
}

// checkCreator refuses a client that has not shown the member key of the keyring's first slot.
func (i *Issuer) checkCreator(client string, r *wire.InviterRequest) error {
	if k := i.readKeyring(client); k != nil && len(k.Slots()) > 0 {
		creator := k.Slots()[0].Member()
		if (keys.Claim{CID: i.Term.CID, Machine: client}).SignedBy(creator[:], r.Proof) {
			return nil
		}
	}
	return lcfs.Errorf("invite", lcfs.NotPermitted, "only the key that made the volume can invite").
		WithRemedy("run this on the machine that made the volume; if that is gone, see 'The creator is gone' in docs/12-repair.md")
}

// readKeyring returns the keyring of a client's volume, or nil if it has none.
func (i *Issuer) readKeyring(client string) *keys.Keyring {
	var row state.Keyring
	i.Term.View(func(v *state.View) { row, _ = v.In(lcfs.VolumeOfClient(client)).Keyring() })
	k, err := keys.ParseKeyring(row.Data)
	if err != nil {
		return nil
	}
	return k
}
