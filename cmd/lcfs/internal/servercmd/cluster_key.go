package servercmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// This file gives the creator's key a passphrase. The key is saved three times: when the machine
// enrols, when it gets the root key, and when the volume is complete. Free blocks of the disk keep
// each version, so the command needs the passphrase before the first one.

const aboutPassphrase = `
The volume's key stays on this machine. A passphrase keeps it from a thief of the disk.
The same passphrase locks a recovery copy of the key, which must then leave this machine.
Each mount on this machine will ask for the passphrase, also a mount at boot.
If you forget the passphrase, neither the key nor the copy opens.`

// askNewPassphrase asks a person at the terminal, if this run makes the creator's key.
func (p *machinePlan) askNewPassphrase(ctx context.Context) error {
	if !p.roles[lcfs.RoleClient] || p.keepVolume || !cli.CanAsk() {
		return nil
	}
	p.say(aboutPassphrase)
	text, err := cli.AskAtTerminal(ctx, "New passphrase (empty for none): ", "The same again: ")
	if errors.Is(err, cli.ErrEmptyPassphrase) {
		p.say("The key gets no passphrase; 'lcfs key protect' adds one later.")
		return nil
	} else if err != nil {
		return err
	}
	p.passphrase = text
	return cli.CheckNewPassphrase(p.cmd, text, "key", true)
}

// makeOwnToken returns the token with which this machine enrols. If an earlier run has made the
// master, only that master knows whether the volume is missing, and so the question comes here.
func (p *machinePlan) makeOwnToken(ctx context.Context, hasAsked bool) (pki.Token, error) {
	const life = 10 * time.Minute
	t, err := p.makeToken(ctx, life, 1)
	if err != nil || hasAsked {
		return t, err
	}
	_, noKey := os.Lstat(filepath.Join(p.memberDir(t.CID), membership.KeyFile))
	if noKey == nil || t.VID != (lcfs.VolumeID{}) {
		return t, nil
	}
	if err := p.askNewPassphrase(ctx); err != nil || time.Until(t.Expiry) > life/2 {
		return t, err
	}
	return p.makeToken(ctx, life, 1) // the person has taken long
}

// openUnfinishedKey opens the key for a volume that is yet to be made. If an interrupted run has
// protected that key, it asks for the passphrase.
func (p *machinePlan) openUnfinishedKey(ctx context.Context, m *membership.Membership) (*keys.Identity, error) {
	if m.Keys.IsProtected() && p.passphrase == "" {
		if !cli.CanAsk() {
			return nil, cli.Fail("make the volume", errors.New("an earlier run has given the key a passphrase"),
				"run this again at a terminal")
		}
		p.say("An earlier run has given the key a passphrase. If you have forgotten it, start over with %s.",
			p.quoteLeaveCommand())
	}
	return m.OpenUnfinishedKey(ctx, p.passphrase)
}

// adviseOnRecovery tells the creator to keep a copy of the key elsewhere.
func (p *machinePlan) adviseOnRecovery(m *membership.Membership) {
	if _, err := os.Stat(m.RecoveryPath()); err != nil {
		p.say("Without the key nobody can read them. Keep a copy elsewhere: sudo lcfs key recovery > lcfs-recovery.txt")
		return
	}
	p.say("Without the key nobody can read them. Move its recovery copy off this machine now:\n  %s", m.RecoveryPath())
}
