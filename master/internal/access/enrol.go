package access

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const maxTokenLife = 30 * 24 * time.Hour

// ClientPrefix begins every name that enrolment gives to a client.
const ClientPrefix = "client-"

// Issuer issues tokens and certificates during one term of the leader. It is safe for concurrent
// use once its fields are set.
type Issuer struct {
	Term      *term.Term
	Self      *local.Master
	Gate      *Gate
	Authority *Authority
	// Holders lists all members with the certificates that they have shown.
	Holders func() []status.Holder
	// TellMasters sends the masters' addresses to all members, and the gossip key to the
	// chunkservers.
	TellMasters func()

	replacing sync.Mutex   // held by ReplaceAuthority
	issuing   sync.RWMutex // locked while newAuthority lists the certificates that stay valid
}

// CreateToken makes a token with which one machine can join in a role, once, within ttl. The token
// is a secret. Kind Invalid.
func (i *Issuer) CreateToken(role lcfs.Role, ttl time.Duration) (string, error) {
	const op = "create token"
	if role < lcfs.RoleMaster || role > lcfs.RoleClient {
		return "", lcfs.Errorf(op, lcfs.Invalid, "role %d", role)
	}
	if ttl < time.Second || ttl > maxTokenLife {
		return "", lcfs.Errorf(op, lcfs.Invalid, "a token cannot last %v; give --ttl 1s to %v", ttl, maxTokenLife)
	}
	t := pki.Token{Role: role, Masters: i.Term.Masters(), CAFingerprint: i.Term.Secrets().CA.Fingerprint(),
		CID: i.Term.CID, Secret: pki.NewTokenSecret(), Expiry: time.Now().Add(ttl)}
	var ring state.Keyring
	var formatted bool
	i.Term.View(func(v *state.View) { ring, formatted = v.Keyring() })
	if formatted {
		k, err := keys.ParseKeyring(ring.Data)
		if err != nil {
			return "", err
		}
		t.VID = k.VID()
	}
	if _, err := i.Term.Propose(&state.CreateToken{Token: state.Token{Hash: t.Hash(), Role: role,
		Expiry: t.Expiry.UnixNano()}}); err != nil {
		return "", err
	}
	return t.String(), nil
}

// Enrol uses up a token and returns a certificate for it. Kinds: Unauthenticated, Invalid, Exist.
func (i *Issuer) Enrol(r *wire.EnrolRequest) (*wire.EnrolReply, error) {
	const op = "enrol"
	role := lcfs.Role(r.Role)
	if len(r.Secret) != 16 || r.Role > uint32(lcfs.RoleClient) {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "a secret of %d bytes for role %d", len(r.Secret), r.Role)
	}
	token := pki.TokenHash([16]byte(r.Secret))
	if err := i.checkToken(token, role); err != nil { // before anything is signed
		return nil, err
	}
	id, err := i.nameFor(role, r)
	if err != nil {
		return nil, err
	}
	ca := i.Term.Secrets().CA
	certificate, err := ca.Issue(r.Csr, role, id, time.Now())
	if err != nil {
		return nil, err
	}
	row := state.Server{Role: role}
	if role != lcfs.RoleClient {
		row.ID, row.Addr = lcfs.ServerID(id), state.Text(r.Addr)
	}
	var use state.Command = &state.Enrol{Token: token, Server: row}
	if len(r.Ended) > 0 { // the server has a row already: only use up the token, with an expiry in 1970
		use = &state.CreateToken{Token: state.Token{Hash: token, Role: role}}
	}
	if _, err := i.Term.Propose(use); err != nil {
		return nil, err
	}
	cid := i.Term.CID
	reply := &wire.EnrolReply{Id: id, Certificate: certificate, Ca: ca.Cert().Raw, Cid: cid[:],
		Masters: i.Term.Masters()}
	if role == lcfs.RoleMaster {
		reply.Secrets = i.Self.Dir.Key[:]
	}
	return reply, nil
}

// nameFor chooses the name of a machine that enrols. A machine whose certificate has expired keeps
// its name.
func (i *Issuer) nameFor(role lcfs.Role, r *wire.EnrolRequest) (string, error) {
	const op = "enrol"
	id := r.Id
	switch {
	case len(r.Ended) > 0:
		was, id, err := i.Term.Secrets().CA.VerifyEnded(r.Ended, r.Csr)
		if err == nil && was != role {
			err = lcfs.Errorf(op, lcfs.Unauthenticated, "%s is a %s", id, was)
		}
		if err == nil {
			err = i.Gate.CheckMember(role, id)
		}
		return id, err
	case role == lcfs.RoleClient:
		var n [8]byte
		rand.Read(n[:])
		return ClientPrefix + hex.EncodeToString(n[:]), nil
	case id == "":
		i.Term.View(func(v *state.View) { id = FreeName(v, role) })
	}
	if !lcfs.ServerID(id).Valid() {
		return "", lcfs.Errorf(op, lcfs.Invalid, "id %q: want 1 to 63 of a-z, 0-9 and '-'", state.Text(id))
	}
	return id, i.checkFree(lcfs.ServerID(id))
}

// checkToken refuses the tokens that the state would refuse, and gives the reason.
func (i *Issuer) checkToken(hash [32]byte, role lcfs.Role) error {
	const op = "enrol"
	var tokens []state.Token
	i.Term.View(func(v *state.View) { tokens = v.Tokens() })
	for _, t := range tokens {
		switch {
		case t.Hash != hash:
		case t.Role != role:
			return lcfs.Errorf(op, lcfs.Unauthenticated, "the token is for a %s, not for a %s", t.Role, role)
		case time.Now().UnixNano() >= t.Expiry:
			return lcfs.Errorf(op, lcfs.Unauthenticated, "the token has expired")
		default:
			return nil
		}
	}
	return lcfs.Errorf(op, lcfs.Unauthenticated, "the token is unknown, used or expired")
}

// checkFree refuses the name of a present or former server, since a certificate for it may still
// exist. The state itself would reuse the name of a former server, as it does in all versions.
func (i *Issuer) checkFree(id lcfs.ServerID) error {
	const op = "enrol"
	s, taken := i.Self.Server(id)
	switch {
	case taken && s.State == state.ServerLeft:
		return lcfs.Errorf(op, lcfs.Exist, "%s was the name of a server that has left, and is never given again", id)
	case taken:
		return lcfs.Errorf(op, lcfs.Exist, "another server is called %s", id)
	}
	return nil
}

// FreeName returns the first of ROLE-1, ROLE-2 … that no server has or had.
func FreeName(v *state.View, role lcfs.Role) string {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s-%d", role, n)
		if _, taken := v.Server(lcfs.ServerID(name)); !taken {
			return name
		}
	}
}

// AddServer gives the state a row for a server that needs no certificate. The state accepts a new
// row only with a token, so the leader makes one and uses it up.
func (i *Issuer) AddServer(s state.Server) error {
	token := state.Token{Hash: pki.TokenHash(pki.NewTokenSecret()), Role: s.Role,
		Expiry: time.Now().Add(time.Hour).UnixNano()}
	if _, err := i.Term.Propose(&state.CreateToken{Token: token}); err != nil {
		return err
	}
	_, err := i.Term.Propose(&state.Enrol{Token: token.Hash, Server: s})
	return err
}
