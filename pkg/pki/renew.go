package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"time"

	"lcfs/pkg/lcfs"
)

// DefaultLife is the lifetime of a certificate. A certificate is renewed after a tenth of it, so a
// machine can be off for years, and an lcfs that is too old to renew keeps working. The masters
// shut a member out by name, not by expiry.
const DefaultLife = 10 * 365 * 24 * time.Hour

// lifeLeftFraction returns the remaining fraction of a certificate's life: from 1 to 0, and
// negative once it has expired. A certificate is valid as long before its issue as after, so that a
// machine whose clock is wrong by years can still connect.
func lifeLeftFraction(cert *x509.Certificate, now time.Time) float64 {
	return float64(cert.NotAfter.Sub(now)) / float64(cert.NotAfter.Sub(cert.NotBefore)/2)
}

// Due reports whether a certificate should be renewed. Certificates of older releases, which are
// valid from the day before their issue, are always due.
func Due(cert *x509.Certificate, now time.Time) bool {
	return lifeLeftFraction(cert, now) < 0.9 || now.Before(cert.NotBefore) ||
		cert.NotAfter.Sub(cert.NotBefore) == DefaultLife+backdated
}

// Late reports whether a certificate is so close to expiry that renewal must have failed for long.
func Late(cert *x509.Certificate, now time.Time) bool { return lifeLeftFraction(cert, now) < 0.25 }

// ErrEnded matches the error of Usable with errors.Is.
var ErrEnded = errors.New("the certificate has ended")

// Usable returns an error if the identity's certificate has expired. Kind Unauthenticated.
func (i *Identity) Usable(now time.Time) error {
	if end := i.Current().Cert.Leaf.NotAfter; now.After(end) {
		return lcfs.E("use identity", lcfs.Unauthenticated, endedError{i.ID, end, now})
	}
	return nil
}

type endedError struct {
	id       string
	end, now time.Time
}

func (e endedError) Error() string {
	return "the certificate of " + e.id + " ended on " + e.end.Format(time.DateOnly) +
		", and this machine's clock says " + e.now.Format(time.DateOnly)
}

func (endedError) Is(target error) bool { return target == ErrEnded }

// Life returns how long i's certificate lasts.
func (i *Identity) Life() time.Duration { return i.Cert.Leaf.NotAfter.Sub(i.Cert.Leaf.NotBefore) / 2 }

// Current returns i with the newest certificate that was passed to Adopt.
func (i *Identity) Current() *Identity {
	if next := i.adopted.Load(); next != nil {
		return next
	}
	return i
}

// Adopt makes i show the certificate of next on new connections, also through existing TLS
// configurations. Kind Unauthenticated: next has another cluster, role or name, or is not valid by
// this machine's clock.
func (i *Identity) Adopt(next *Identity, now time.Time) error {
	const op = "renew certificate"
	if next.CID != i.CID || next.Role != i.Role || next.ID != i.ID {
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the new certificate is for %s %s, not for %s %s", next.Role, next.ID, i.Role, i.ID)
	}
	if leaf := next.Cert.Leaf; now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return lcfs.Errorf(op, lcfs.Unauthenticated,
			"the new certificate is valid from %s to %s, and this machine's clock says %s: one of the clocks is wrong",
			leaf.NotBefore.Format(time.DateOnly), leaf.NotAfter.Format(time.DateOnly), now.Format(time.DateOnly))
	}
	i.adopted.Store(next)
	return nil
}

// VerifyEnded verifies a certificate that may have expired, and returns its owner. csr must be
// signed with the certificate's key, which proves that the owner sent it. Kind Unauthenticated.
func (ca *CA) VerifyEnded(certDER, csr []byte) (role lcfs.Role, id string, err error) {
	const op = "check ended certificate"
	cert, err := x509.ParseCertificate(certDER)
	if err != nil {
		return 0, "", lcfs.E(op, lcfs.Unauthenticated, err)
	}
	if err := cert.CheckSignatureFrom(ca.cert); err != nil {
		return 0, "", lcfs.E(op, lcfs.Unauthenticated, err)
	}
	req, err := x509.ParseCertificateRequest(csr)
	if err == nil {
		err = req.CheckSignature()
	}
	if err != nil {
		return 0, "", lcfs.E(op, lcfs.Unauthenticated, err)
	}
	was, ok := cert.PublicKey.(ed25519.PublicKey)
	is, same := req.PublicKey.(ed25519.PublicKey)
	if !ok || !same || !bytes.Equal(was, is) {
		return 0, "", lcfs.Errorf(op, lcfs.Unauthenticated, "the request comes with another key")
	}
	return peerName(cert, ca.cid)
}
