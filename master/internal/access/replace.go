package access

import (
	"context"
	"strings"
	"time"

	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	progressEvery = time.Second      // between two checks of the members' certificates
	reconnectTime = 10 * time.Second // for members that have lost their connection for a moment
)

// ReplaceAuthority gives the cluster a new authority without an outage. Afterwards no certificate
// of the old authority is valid, so a stolen disk of a master is of no use. If the call is
// interrupted, the next call continues the work.
//
// First the leader puts the new secrets into the log. From then on, a certificate of the old
// authority counts only if the leader has seen it before, so a thief can issue none. The masters
// show each client the authority that the client knows. Every process asks for its next certificate
// within a minute (client.KeepRenewed), gets one of the new authority, and then trusts only that.
// When all have done so, the leader drops the old authority from the state.
//
// Kinds: Busy; Invalid if a member would be left out and r.Force is false.
func (i *Issuer) ReplaceAuthority(ctx context.Context, r *wire.ReplaceAuthorityRequest,
	send func(*wire.ReplaceAuthorityProgress) error) error {
	const op = "replace authority"
	if !i.replacing.TryLock() {
		return lcfs.Errorf(op, lcfs.Busy, "another 'lcfs authority replace' is running")
	}
	defer i.replacing.Unlock()
	if len(r.Old) == 0 {
		return lcfs.Errorf(op, lcfs.Unavailable, "the master that was asked has yet to hear from the others")
	}
	s := i.Term.Secrets()
	if fingerprint := s.CA.Fingerprint(); !s.Replacing() && string(r.Old) != string(fingerprint[:]) {
		// an earlier leader has finished the work, but could not answer
		return send(&wire.ReplaceAuthorityProgress{Done: true})
	}
	if !s.Replacing() {
		if err := i.proposeNewAuthority(r.Force); err != nil {
			return err
		}
	}
	// The leader sees one of a machine's processes. The other processes have renewed their
	// certificates when another period has passed.
	every := client.RenewEvery(i.Self.Dir.Identity.Current().Life()) * 5 / 4
	began, since := time.Now(), time.Now()
	for {
		i.WakeMounts()
		without := i.listUnrenewedMembers()
		if len(without) > 0 {
			since = time.Now()
		}
		if time.Since(since) > every || r.Force && time.Since(began) > 3*every {
			if err := i.PutSecrets(i.Term.Secrets().WithoutFormer()); err != nil {
				return err
			}
			i.Term.Log.Warn("the cluster's old authority counts no longer", "left out", without)
			return send(&wire.ReplaceAuthorityProgress{Without: without, Done: true})
		}
		if err := send(&wire.ReplaceAuthorityProgress{Without: without}); err != nil {
			return err
		}
		select {
		case <-time.After(progressEvery):
		case <-ctx.Done():
			return lcfs.E(op, lcfs.Interrupted, ctx.Err())
		case <-i.Term.Done():
			return lcfs.Errorf(op, lcfs.Unavailable, "%s leads no longer", i.Term.ID)
		}
	}
}

// proposeNewAuthority puts the secrets of a new authority into the log.
func (i *Issuer) proposeNewAuthority(force bool) error {
	const op = "replace authority"
	i.issuing.Lock() // a certificate issued from here on would be missing from the list
	defer i.issuing.Unlock()
	known, away := i.KnownCertificates()
	for end := time.Now().Add(reconnectTime); len(away) > 0 && time.Now().Before(end) && !i.Term.Over(); {
		time.Sleep(progressEvery)
		known, away = i.KnownCertificates()
	}
	if len(away) > 0 && !force {
		return lcfs.Errorf(op, lcfs.Invalid, "%s cannot be reached, and would have to join again with a new token",
			strings.Join(away, ", "))
	}
	if _, err := i.RevokeTokens(); err != nil {
		return err
	}
	next, err := i.Term.Secrets().Succeed(known, i.Term.Now())
	if err != nil {
		return err
	}
	i.Term.Log.Warn("replacing the cluster's authority", "away", away)
	return i.PutSecrets(next)
}

// KnownCertificates returns pki.Former.Known for the certificates of all connected members, and the
// names of the absent members.
func (i *Issuer) KnownCertificates() (known map[[32]byte]bool, away []string) {
	known = map[[32]byte]bool{}
	for _, h := range i.Holders() {
		if h.Leaf == nil {
			away = append(away, h.Name)
			continue
		}
		known[pki.Fingerprint(h.Leaf)], known[pki.Holder(h.Leaf)] = true, true
		for _, fingerprint := range h.Fingerprints {
			known[fingerprint] = true
		}
	}
	return known, away
}

// listUnrenewedMembers names the members that have shown no certificate of the new authority.
func (i *Issuer) listUnrenewedMembers() (names []string) {
	ca := i.Term.Secrets().CA
	for _, h := range i.Holders() {
		if h.Leaf == nil || !ca.Issued(h.Leaf) {
			names = append(names, h.Name)
		}
	}
	return names
}

// PutSecrets replaces the secrets on all masters.
func (i *Issuer) PutSecrets(s *secrets.Secrets) error {
	if _, err := i.Term.Propose(&state.PutSecrets{Secrets: s.Seal(i.Self.Dir.Key)}); err != nil {
		return err
	}
	if err := i.Authority.RenewOwn(time.Now()); err != nil {
		return err
	}
	i.TellMasters() // the chunkservers need the new gossip key
	return nil
}
