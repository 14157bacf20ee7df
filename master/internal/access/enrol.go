package access

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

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
	// WakeMounts wakes the resting mounts, which ask for a certificate only when theirs is due.
	WakeMounts func()

	enrolling wait.Mutex // held while tokens and seats change
	replacing sync.Mutex // held by ReplaceAuthority
	issuing   wait.Mutex // held by Renew, and while proposeNewAuthority lists the valid certificates

	inviting    wait.Mutex // held while invitations are counted, and one is added; and by ShutOut
	invitations mailboxes
}

// Enrol uses a token and returns a certificate for it. Kinds: Unauthenticated, Invalid, Exist,
// VersionMismatch; Limit if a token of lcfs.RoleMachine admits no further master; Busy if the
// token's volume is suspended.
func (i *Issuer) Enrol(r *wire.EnrolRequest) (*wire.EnrolReply, error) {
	const op = "enrol"
	role := lcfs.Role(r.Role)
	if r.Role > uint32(lcfs.RoleClient) {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "role %d", r.Role)
	}
	if !r.Volumes { // it would use the token up, and file the certificate under the wrong volume
		return nil, version.Refuse(op, "this machine", version.Unreported)
	}
	i.enrolling.Lock()
	defer i.enrolling.Unlock()
	t, err := findAdmission(i.Self, r.Secret, r.Seat) // before anything is signed
	if err == nil {
		err = cmp.Or(t.checkRole(role), i.refuseSuspended(op, t.Volume))
	}
	if err != nil {
		return nil, err
	}
	id, err := i.chooseName(t, r)
	if err != nil {
		return nil, err
	}
	ca := i.Term.Secrets().CA
	certificate, err := ca.Issue(r.Csr, role, id, time.Now())
	if err != nil {
		return nil, err
	}
	if err := i.recordEnrolment(t, r, id); err != nil {
		return nil, err
	}
	cid := i.Term.CID
	reply := &wire.EnrolReply{Id: id, Certificate: certificate, Ca: ca.Cert().Raw, Cid: cid[:],
		Masters: i.Term.Masters(), VolumeName: t.volumeName}
	if role == lcfs.RoleMaster {
		reply.Secrets = i.Self.Dir.Key[:]
	}
	return reply, nil
}

// recordEnrolment puts an enrolment and the use of its token into the log.
func (i *Issuer) recordEnrolment(t *admission, r *wire.EnrolRequest, id string) error {
	role := lcfs.Role(r.Role)
	row := state.Server{Role: role}
	if role != lcfs.RoleClient {
		row.ID, row.Addr = lcfs.ServerID(id), state.CleanText(r.Addr)
	}
	if !t.isShared() {
		if len(r.Ended) > 0 { // the server has a row already
			return i.expireToken(t.Token)
		}
		_, err := i.Term.Propose(&state.Enrol{Token: t.Hash, Server: row})
		return err
	}
	// The seat comes last: it must never name a server that another machine could still become.
	if role != lcfs.RoleClient && len(r.Ended) == 0 && t.seat.Names[role] == "" {
		if err := i.AddServer(row); err != nil {
			return err
		}
		if role == lcfs.RoleMaster && t.Role == lcfs.RoleMachine {
			record := &state.SetOption{Name: state.PairPrefix + string(row.ID), Value: "1"}
			if _, err := i.Term.Propose(record); err != nil {
				return err
			}
		}
	}
	takeSeat := t.takeSeat(role, id)
	client := t.seat.Names[lcfs.RoleClient]
	for _, with := range []lcfs.Role{lcfs.RoleMaster, lcfs.RoleChunkserver} { // in whichever order they have joined
		if server := t.seat.Names[with]; server != "" && client != "" {
			record := &state.SetOption{Name: state.ClientOfPrefix + server, Value: client}
			if _, err := i.Term.Propose(record); err != nil {
				return err
			}
		}
	}
	_, err := i.Term.Propose(takeSeat)
	return err
}

// ClientOf returns the name of the client that has joined together with a server, or "".
func ClientOf(v *state.View, server lcfs.ServerID) lcfs.ServerID {
	return lcfs.ServerID(v.Option(state.ClientOfPrefix + string(server)))
}

// chooseName chooses the name of a machine that enrols. A machine keeps its name if its certificate
// has expired, or if it repeats the request.
func (i *Issuer) chooseName(t *admission, r *wire.EnrolRequest) (string, error) {
	const op = "enrol"
	role, id := lcfs.Role(r.Role), r.Id
	switch {
	case len(r.Ended) > 0:
		was, id, err := i.Term.Secrets().CA.VerifyEnded(r.Ended, r.Csr)
		if err == nil && was != role {
			err = lcfs.Errorf(op, lcfs.Unauthenticated, "%s is a %s", id, was)
		}
		if err == nil {
			err = cmp.Or(t.checkVolumeOf(id), i.Gate.CheckMember(role, id))
		}
		return id, err
	case t.seat.Names[role] != "":
		return t.seat.Names[role], i.checkRepeatedEnrolment(role, t.seat.Names[role])
	case role == lcfs.RoleClient:
		return t.newClientName(), nil
	case id == "":
		i.Term.View(func(v *state.View) { id = FreeName(v, role) })
	}
	if !lcfs.ServerID(id).Valid() {
		return "", lcfs.Errorf(op, lcfs.Invalid, "id %q: want 1 to 63 of a-z, 0-9 and '-'", state.CleanText(id))
	}
	if strings.HasPrefix(id, ClientPrefix) { // a client is shut out by a row of its name
		return "", lcfs.Errorf(op, lcfs.Invalid, "id %q: only the names of clients begin with %q", id, ClientPrefix)
	}
	return id, i.checkNameIsFree(lcfs.ServerID(id))
}

func (a *admission) newClientName() string {
	prefix := ClientPrefix
	if a.Volume != lcfs.FirstVolume {
		prefix = a.Volume.ClientPrefix()
	} else if a.Role == lcfs.RoleMachine || a.invitation {
		prefix = pki.MachinePrefix
	}
	var n [8]byte
	rand.Read(n[:])
	return prefix + hex.EncodeToString(n[:])
}

// IsClientName reports whether enrolment could have given a client this name.
func IsClientName(name string) bool {
	prefix := ClientPrefix
	if n := lcfs.VolumeOfClient(name); n != lcfs.FirstVolume {
		prefix = n.ClientPrefix()
	} else if strings.HasPrefix(name, pki.MachinePrefix) {
		prefix = pki.MachinePrefix
	}
	number, is := strings.CutPrefix(name, prefix)
	_, err := hex.DecodeString(number)
	return is && err == nil && len(number) == 16
}

// checkRepeatedEnrolment allows a machine to get another certificate for a name from its own seat,
// since the first answer may have been lost. A server that has served has got that answer, and so
// has a client that has mounted.
func (i *Issuer) checkRepeatedEnrolment(role lcfs.Role, id string) error {
	row, _ := i.Self.Server(lcfs.ServerID(id))
	answered := row.ID == "" || row.State != state.ServerEnrolled
	if role == lcfs.RoleClient {
		if err := i.Gate.CheckMember(role, id); err != nil {
			return err
		}
		i.Term.View(func(v *state.View) { answered = HasSession(v, id) || MountedLast(v, id) })
	}
	if answered {
		return lcfs.Errorf("enrol", lcfs.Exist, "this machine has joined as %s already", id)
	}
	return nil
}

// checkNameIsFree refuses the name of a present or former server, since a certificate for it may
// still exist. The state itself would reuse the name of a former server, as it does in all
// versions.
func (i *Issuer) checkNameIsFree(id lcfs.ServerID) error {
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
