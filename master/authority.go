package master

import (
	"context"
	"crypto/x509"
	"strings"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// ReplaceAuthority makes the cluster another authority, without an outage, and has nothing count
// any more that the old one has made or that somebody could make who has a master's disk. If the
// call ends before that it can be repeated, and goes on.
//
// First the new secrets are put into the log. From then on a certificate of the old authority
// counts only if the leader has seen it before, so that a thief can make none. Masters show each
// client the one that it knows. Every process asks for its next certificate within a minute
// (client.KeepRenewed), and gets one of the new authority, with which it trusts only that. Once
// all have, the log says so.
func (a admin) ReplaceAuthority(r *wire.ReplaceAuthorityRequest,
	stream grpc.ServerStreamingServer[wire.ReplaceAuthorityProgress]) error {
	if err := a.m.readSecrets(); err != nil {
		return wire.ToStatus(err)
	}
	if s := a.m.secrets.Load(); a.local && s != nil {
		old := s.CA.Fingerprint()
		if s.Replacing() {
			old = pki.Fingerprint(s.Former.CA)
		}
		r.Old = old[:]
	}
	s := &startedStream[wire.ReplaceAuthorityProgress]{ServerStreamingServer: stream}
	for {
		err := relay(a, s, func(l *leader) error { return l.replaceAuthority(stream.Context(), r, s.Send) },
			func(ctx context.Context, c wire.AdminClient) (grpc.ServerStreamingClient[wire.ReplaceAuthorityProgress],
				error) {
				return c.ReplaceAuthority(ctx, r)
			})
		if kind := lcfs.KindOf(wire.FromStatus(err)); !a.local || !s.yes || kind != lcfs.Unavailable &&
			kind != lcfs.Unknown {
			return err
		}
		select { // another master leads now, or the connection was of the old authority
		case <-time.After(authorityNews):
		case <-stream.Context().Done():
			return err
		}
	}
}

const (
	authorityNews = time.Second      // between two looks at who has a new certificate
	comeWithin    = 10 * time.Second // those who have lost their connection for a moment
)

// replaceAuthority kinds: Busy, VersionMismatch if a master is older, Invalid if somebody would be
// left out and force is false.
func (l *leader) replaceAuthority(ctx context.Context, r *wire.ReplaceAuthorityRequest,
	send func(*wire.ReplaceAuthorityProgress) error) error {
	const op = "replace authority"
	if !l.replacing.TryLock() {
		return lcfs.Errorf(op, lcfs.Busy, "somebody else is at it")
	}
	defer l.replacing.Unlock()
	if len(r.Old) == 0 {
		return lcfs.Errorf(op, lcfs.Unavailable, "the master that was asked has yet to hear from the others")
	}
	s := l.term.Secrets()
	if fingerprint := s.CA.Fingerprint(); !s.Replacing() && string(r.Old) != string(fingerprint[:]) {
		// an earlier leader has finished, and could not say so any more
		return send(&wire.ReplaceAuthorityProgress{Done: true})
	}
	if !s.Replacing() {
		if err := l.newAuthority(r.Force); err != nil {
			return err
		}
	}
	// A machine may have several processes, of which one is seen. The others have asked too once as
	// much time has passed again.
	every := client.RenewEvery(l.m.dir.identity.Current().Life()) * 5 / 4
	began, since := time.Now(), time.Now()
	for {
		without := l.without()
		if len(without) > 0 {
			since = time.Now()
		}
		if time.Since(since) > every || r.Force && time.Since(began) > 3*every {
			if err := l.putSecrets(l.term.Secrets().WithoutFormer()); err != nil {
				return err
			}
			l.log.Warn("the cluster's old authority counts no longer", "left out", without)
			return send(&wire.ReplaceAuthorityProgress{Without: without, Done: true})
		}
		if err := send(&wire.ReplaceAuthorityProgress{Without: without}); err != nil {
			return err
		}
		select {
		case <-time.After(authorityNews):
		case <-ctx.Done():
			return lcfs.E(op, lcfs.Interrupted, ctx.Err())
		case <-l.term.Done():
			return lcfs.Errorf(op, lcfs.Unavailable, "%s leads no longer", l.term.ID)
		}
	}
}

// newAuthority begins to replace the old one.
func (l *leader) newAuthority(force bool) error {
	const op = "replace authority"
	if !l.supportsCommand(&state.PutSecrets{}) {
		return lcfs.Errorf(op, lcfs.VersionMismatch, "a master has an older lcfs, or does not answer")
	}
	l.issuing.Lock() // what is issued from here on would not be known
	defer l.issuing.Unlock()
	known, away := l.reachable()
	for end := time.Now().Add(comeWithin); len(away) > 0 && time.Now().Before(end) && !l.term.Over(); known,
		away = l.reachable() {
		time.Sleep(authorityNews)
	}
	if len(away) > 0 && !force {
		return lcfs.Errorf(op, lcfs.Invalid, "%s cannot be reached, and would have to join again with a new token",
			strings.Join(away, ", "))
	}
	next, err := l.term.Secrets().Succeed(known, l.term.Now())
	if err != nil {
		return err
	}
	l.log.Warn("replacing the cluster's authority", "away", away)
	return l.putSecrets(next)
}

// reachable returns pki.Former.Known for the certificates of all who are connected, and names the
// others.
func (l *leader) reachable() (known map[[32]byte]bool, away []string) {
	known = map[[32]byte]bool{}
	for _, h := range l.certified() {
		if h.cert == nil {
			away = append(away, h.name)
			continue
		}
		know(known, h.cert)
		for _, fingerprint := range h.all {
			known[fingerprint] = true
		}
	}
	return known, away
}

// know adds a certificate to pki.Former.Known.
func know(known map[[32]byte]bool, cert *x509.Certificate) {
	known[pki.Fingerprint(cert)], known[pki.Holder(cert)] = true, true
}

func (l *leader) certified() []holder {
	s := l.look()
	return (&facts{masters: s.Masters, servers: s.Chunkservers, mounts: s.Sessions}).certified()
}

// without names those who have shown no certificate of the new authority.
func (l *leader) without() (names []string) {
	ca := l.term.Secrets().CA
	for _, h := range l.certified() {
		if h.cert == nil || !ca.Issued(h.cert) {
			names = append(names, h.name)
		}
	}
	return names
}

// putSecrets has all masters go by other secrets.
func (l *leader) putSecrets(s *secrets.Secrets) error {
	if _, err := l.term.Propose(&state.PutSecrets{Secrets: s.Seal(l.m.dir.key)}); err != nil {
		return err
	}
	if err := l.m.renewOwn(time.Now()); err != nil {
		return err
	}
	l.tellMasters() // and chunkservers the new key of the gossip
	return nil
}
