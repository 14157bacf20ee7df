package access

import (
	"context"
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
	maxInvitations = 16
	maxAnswers     = 8    // that wait for one inviter
	maxAnswerSize  = 1024 // bytes
	awaitFor       = 2 * time.Second
	abandonAfter   = 15 * time.Second // without a call of the inviter
)

// mailbox passes the answers to one invitation on.
type mailbox struct {
	answers chan *wire.Guest
	asked   time.Time // by the inviter
	revoked bool
}

// mailboxes has a mailbox for each open invitation, by the hash of its token.
type mailboxes struct {
	mu sync.Mutex
	of map[[32]byte]*mailbox
}

var errRevoked = lcfs.Errorf("invite", lcfs.Unauthenticated, "the invitation has expired, or was revoked").
	WithRemedy("run 'lcfs key invite' again")

// open returns the answers to an invitation, and notes that its inviter waits. Kinds: Limit,
// Unauthenticated.
func (m *mailboxes) open(hash [32]byte) (<-chan *wire.Guest, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil {
		m.of = map[[32]byte]*mailbox{}
	}
	if m.of[hash] == nil {
		if len(m.of) >= maxInvitations {
			return nil, lcfs.Errorf("invite", lcfs.Limit, "%d invitations are open", len(m.of)).
				WithRemedy("end one with Ctrl-C")
		}
		m.of[hash] = &mailbox{answers: make(chan *wire.Guest, maxAnswers)}
	}
	box := m.of[hash]
	if box.revoked {
		return nil, errRevoked
	}
	box.asked = time.Now()
	return box.answers, nil
}

// deliver passes an answer on, and reports whether an inviter waits for it.
func (m *mailboxes) deliver(hash [32]byte, g *wire.Guest) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	box := m.of[hash]
	if box == nil || box.revoked || time.Since(box.asked) > abandonAfter {
		return false
	}
	select {
	case box.answers <- g:
	default: // the guest repeats its answer
	}
	return true
}

// revoke ends the invitations that match. The token alone does not do that, because a machine that
// has a certificate needs no token.
func (m *mailboxes) revoke(matches func(hash [32]byte) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for hash, box := range m.of {
		box.revoked = box.revoked || matches(hash)
	}
}

func (m *mailboxes) has(hash [32]byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.of[hash] != nil
}

func (m *mailboxes) remove(hash [32]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.of, hash)
}

// takeAbandoned makes room if all mailboxes are in use. It removes those of silent inviters, and
// returns their hashes.
func (m *mailboxes) takeAbandoned() (hashes [][32]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for hash, box := range m.of {
		if len(m.of) >= maxInvitations && time.Since(box.asked) > abandonAfter {
			hashes = append(hashes, hash)
			delete(m.of, hash)
		}
	}
	return hashes
}

// OpenInvitation makes the token of an invitation. Kinds: NotPermitted, Invalid, Limit.
func (i *Issuer) OpenInvitation(client string, r *wire.InviterRequest) (string, error) {
	if err := i.checkCreator(client, r); err != nil {
		return "", err
	}
	for _, hash := range i.invitations.takeAbandoned() {
		if _, err := i.RevokeToken(hexHash(hash)); err != nil {
			return "", err
		}
	}
	secret := pki.NewTokenSecret()
	if _, err := i.invitations.open(pki.TokenHash(secret)); err != nil {
		return "", err
	}
	token, err := i.createToken(secret, lcfs.RoleClient, time.Duration(r.Ttl), 1)
	if err != nil {
		i.invitations.remove(pki.TokenHash(secret))
	}
	return token, err
}

// AwaitGuest returns the next answer to an invitation, or nil after a short wait. Kinds:
// NotPermitted, Invalid, Limit; Unauthenticated if the invitation is over.
func (i *Issuer) AwaitGuest(ctx context.Context, client string, r *wire.InviterRequest) (*wire.Guest, error) {
	hash, err := i.findInvitation(client, r)
	if err != nil {
		return nil, err
	}
	i.Term.View(func(v *state.View) { // an earlier leader may have revoked the token
		for _, t := range v.Tokens() {
			if t.Hash == hash && t.Expiry <= time.Now().UnixNano() {
				err = errRevoked
			}
		}
	})
	if err != nil {
		return nil, err
	}
	answers, err := i.invitations.open(hash)
	if err != nil {
		return nil, err
	}
	select {
	case g := <-answers:
		return g, nil
	case <-time.After(awaitFor):
	case <-ctx.Done():
	case <-i.Term.Done():
	}
	return nil, nil
}

// CloseInvitation ends an invitation, and revokes its token if the guest has not used it.
func (i *Issuer) CloseInvitation(client string, r *wire.InviterRequest) error {
	hash, err := i.findInvitation(client, r)
	if err == nil {
		_, err = i.RevokeToken(hexHash(hash))
	}
	if err == nil {
		i.invitations.remove(hash)
	}
	return err
}

// AnswerInvitation passes a guest's keys to the inviter. Kind Invalid.
func (i *Issuer) AnswerInvitation(r *wire.GuestRequest) (*wire.GuestReply, error) {
	if len(r.Secret) != 16 || r.Guest == nil || proto.Size(r.Guest) > maxAnswerSize {
		return nil, lcfs.Errorf("answer an invitation", lcfs.Invalid, "the answer is malformed")
	}
	awaited := i.invitations.deliver(pki.TokenHash([16]byte(r.Secret)), r.Guest)
	return &wire.GuestReply{Awaited: awaited, Admitted: isMember(i.readKeyring(), r.Guest.Member)}, nil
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
	if k := i.readKeyring(); k != nil && len(k.Slots()) > 0 {
		creator := k.Slots()[0].Member()
		if (keys.Claim{CID: i.Term.CID, Machine: client}).SignedBy(creator[:], r.Proof) {
			return nil
		}
	}
	return lcfs.Errorf("invite", lcfs.NotPermitted, "only the key that made the volume can invite").
		WithRemedy("run this on the machine that made the volume")
}

// readKeyring returns the keyring, or nil if there is no volume.
func (i *Issuer) readKeyring() *keys.Keyring {
	var row state.Keyring
	i.Term.View(func(v *state.View) { row, _ = v.Keyring() })
	k, err := keys.ParseKeyring(row.Data)
	if err != nil {
		return nil
	}
	return k
}
