package membership

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	accepting   = "accept the invitation"
	inviteAgain = "get a new one with 'lcfs key invite' on the machine that made the volume, and let that command run"
)

// AcceptInvitation joins the cluster unless this machine has joined it, and returns when the
// inviter has added this machine's key. It can be repeated after an interruption. It calls slow
// once if the inviter does not answer soon.
func AcceptInvitation(ctx context.Context, stateDir string, i pki.Invitation, slow func()) (*Membership, error) {
	m, err := joinAsGuest(ctx, filepath.Join(stateDir, i.Token.CID.String()), i.Token)
	if err != nil {
		return nil, err
	}
	if m.Keys.Volume == (lcfs.VolumeID{}) { // the machine has joined before there was a volume
		m.Keys.Volume = i.Token.VID
		if err := m.SaveKeys(m.Keys); err != nil {
			return nil, cli.Fail("save the key", err, "")
		}
	}
	if m.Keys.Volume != i.Token.VID {
		return nil, cli.Fail(accepting, fmt.Errorf("%s has the key of another volume", m.Dir),
			"move that directory away, or choose another --state-dir")
	}
	if err := m.MarkJoined(); err != nil {
		return nil, err
	}
	defer time.AfterFunc(3*time.Second, slow).Stop()
	return m, m.awaitAdmission(ctx, i)
}

func joinAsGuest(ctx context.Context, dir string, t pki.Token) (*Membership, error) {
	if hasJoined(ctx, dir, t) {
		m, err := Load(dir)
		if err == nil {
			m.Masters = t.Masters
		}
		return m, err
	}
	m, err := Enrol(ctx, dir, t)
	if lcfs.KindOf(err) == lcfs.Unauthenticated {
		return nil, cli.Fail(accepting, fmt.Errorf("it is used, withdrawn or expired (%s)", cli.Reason(err)), inviteAgain)
	}
	return m, err
}

// awaitAdmission repeats this machine's answer until the keyring has its key.
func (m *Membership) awaitAdmission(ctx context.Context, i pki.Invitation) error {
	const (
		pause      = 200 * time.Millisecond
		forInviter = 20 * time.Second // in which the inviter finds a new leader
		inAll      = time.Minute
	)
	g := &wire.Guest{Recipient: m.Keys.Recipient(), Member: m.Keys.MemberKey(), Host: status.ThisHost()}
	g.Proof = i.ProveGuest(g.Recipient, g.Member, g.Host)
	q := &wire.GuestRequest{Secret: i.Token.Secret[:], Guest: g}
	for began, hoped := time.Now(), time.Now(); ; {
		r, err := CallLeader(ctx, m, wire.AdminClient.AnswerInvitation, q)
		switch late := time.Since(began) > inAll; {
		case r.GetAdmitted():
			return nil
		case err != nil && (late || lcfs.KindOf(err) != lcfs.Unavailable):
			return cli.Fail(accepting, err, "")
		case late || time.Since(hoped) > forInviter:
			return cli.Fail(accepting, errors.New("the inviter does not answer"), inviteAgain)
		case err != nil || r.Awaited:
			hoped = time.Now()
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return cli.Fail(accepting, err, "")
		}
	}
}
