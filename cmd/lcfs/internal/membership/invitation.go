package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
	"lcfs/internal/election"
	"lcfs/internal/status"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// invitedFile tells an invited machine from one that has joined with a token for machines. Their
// certificates look alike.
const invitedFile = "invited"

const (
	accepting   = "accept the invitation"
	inviteAgain = "get a new one with 'lcfs key invite' on the machine that made the volume, and let that command run"
)

// AcceptInvitation joins the cluster unless this machine has joined it, and returns when the
// inviter has added this machine's key. It stores the command's maps of owners. It can be repeated
// after an interruption. It calls slow once if the inviter does not answer soon.
func AcceptInvitation(ctx context.Context, stateDir, volume string, i pki.Invitation, maps fs.Owners,
	slow func()) (*Membership, error) {
	if err := precheckVolume(ctx, i.Token, volume); err != nil {
		return nil, err
	}
	m, err := joinAsGuest(ctx, filepath.Join(stateDir, i.Token.CID.String()), volume, i.Token)
	if err != nil {
		return nil, err
	}
	if m.Keys.Volume == (lcfs.VolumeID{}) { // the machine has joined before there was a volume
		key, err := keys.LoadIdentity(m.KeyPath())
		if err == nil {
			key.Volume = i.Token.VID
			err = m.SaveKeys(key)
		}
		if err != nil {
			return nil, cli.Fail("save the key", err, "")
		}
	}
	if err := disk.Replace(filepath.Join(m.Dir, invitedFile), nil); err != nil {
		return nil, cli.Fail("keep identity", err, "")
	}
	if err := m.MarkJoined(); err != nil {
		return nil, err
	}
	if err := m.replaceLostClusters(ctx); err != nil {
		return nil, cli.Fail("keep identity", err, "")
	}
	defer time.AfterFunc(3*time.Second, slow).Stop()
	return m, m.admitWithOwners(ctx, i, maps)
}

func joinAsGuest(ctx context.Context, dir, volume string, t pki.Token) (*Membership, error) {
	old, _ := keys.ReadFile(filepath.Join(dir, KeyFile)) // Load and Enrol report a damaged file
	isOther := old != nil && old.Volume != t.VID && old.Volume != (lcfs.VolumeID{})
	if isOther && volume == "" {
		return nil, cli.Fail(accepting, fmt.Errorf("%s has the key of another volume", dir), "choose another --state-dir")
	}
	if !isOther && hasJoined(ctx, dir, t) {
		m, err := Load(dir)
		if err == nil {
			m.Masters = t.Masters
		}
		return m, err
	}
	m, err := enrol(ctx, dir, volume, t, (*Membership).makeKey)
	if lcfs.KindOf(err) == lcfs.Unauthenticated {
		return nil, cli.Fail(accepting, fmt.Errorf("it is used, withdrawn or expired (%s)", cli.Reason(err)), inviteAgain)
	}
	if err == nil && old != nil && m.aside == "" && !old.HasRoot() {
		err = cli.Fail(accepting, m.replaceRemovedKey(ctx), "")
	}
	return m, err
}

// replaceRemovedKey gives this machine a new key if its old one no longer opens the volume. That
// key may have been removed because it has leaked. It is put aside, not deleted.
func (m *Membership) replaceRemovedKey(ctx context.Context) error {
	if isAdmitted, _ := m.isAdmitted(ctx); isAdmitted { // in doubt, a new key is safer
		return nil
	}
	fresh, err := keys.NewIdentity()
	if err != nil {
		return err
	}
	fresh.Volume = m.Keys.Volume
	if m.Keys, err = keys.NewFile(fresh, ""); err == nil {
		_, err = ReplaceKey(m.KeyPath(), m.Keys)
	}
	return err
}

// isAdmitted asks the masters whether the keyring has this machine's key.
func (m *Membership) isAdmitted(ctx context.Context) (bool, error) {
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	var r *wire.GuestReply
	err := election.RepeatCall(ctx, func() (err error) {
		r, err = CallLeader(ctx, m, wire.AdminClient.AnswerInvitation, // without a secret, this only asks
			&wire.GuestRequest{Secret: make([]byte, 16), Guest: &wire.Guest{Member: m.Keys.MemberKey()}})
		return err
	})
	if lcfs.KindOf(err) == lcfs.Unauthenticated { // the answer for any other key
		return false, nil
	}
	return r.GetAdmitted(), err
}

// ReplaceKey saves a key at path. If another key is there, ReplaceKey puts it aside, and says
// where.
func ReplaceKey(path string, key *keys.File) (aside string, err error) {
	if err = key.Save(path); lcfs.KindOf(err) != lcfs.Exist {
		return "", err
	}
	aside = fmt.Sprintf("%s.%d", path, time.Now().Unix())
	if err := os.Rename(path, aside); err != nil {
		return "", err
	}
	return aside, key.Save(path)
}

// HasSeenOwnSlot reports whether the last keyring that this machine saw has its key.
func (m *Membership) HasSeenOwnSlot() bool {
	k, _ := keys.LastSeen(filepath.Join(m.Dir, KeyringFile), m.Keys.Volume)
	return k != nil &&
		slices.ContainsFunc(k.Slots(), func(s keys.Slot) bool { return s.MemberKey() == m.Keys.MemberKey() })
}

// awaitAdmission repeats this machine's answer until the keyring has its key. With needsInviter,
// the answer must also reach the inviter.
func (m *Membership) awaitAdmission(ctx context.Context, i pki.Invitation, needsInviter bool) error {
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
		case r.GetAdmitted() && (r.Awaited || !needsInviter):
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
