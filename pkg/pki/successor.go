package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"time"

	"lcfs/pkg/lcfs"
)

const labelHolder = "lcfs/v1/certificate-holder"

// Former holds the old authority, which a master still accepts while the cluster's authority is
// being replaced.
type Former struct {
	CA *x509.Certificate // the old authority
	// Fingerprint and Holder of the old certificates that are still accepted. A thief of the old
	// authority's key could issue further ones.
	Known map[[32]byte]bool
	// this master's certificate from the old authority, for peers that know no other yet; nil if
	// the master joined later
	Own *tls.Certificate
}

// Successor makes another authority for the same cluster.
func (ca *CA) Successor() (*CA, error) {
	from := time.Now().Add(-backdated)
	if first := ca.cert.NotBefore.Add(time.Second); from.Before(first) {
		from = first // NotBefore shows which authority is newer
	}
	next, err := newAuthority(ca.cid, from)
	if err != nil {
		return nil, err
	}
	return next.WithLife(ca.life), nil
}

// Issued reports whether the authority has signed a certificate.
func (ca *CA) Issued(cert *x509.Certificate) bool { return cert.CheckSignatureFrom(ca.cert) == nil }

// Holder returns a hash of a certificate's name and public key. Both stay the same when a master
// renews its own certificate.
func Holder(cert *x509.Certificate) [32]byte {
	b := append([]byte(labelHolder), cert.RawSubjectPublicKeyInfo...) // DER, which encodes its own length
	// exactly one, or peerName refuses the certificate
	for _, uri := range cert.URIs {
		b = append(b, uri.String()...)
	}
	return sha256.Sum256(b)
}

func (f *Former) knows(cert *x509.Certificate) bool {
	return f.Known[Fingerprint(cert)] || f.Known[Holder(cert)]
}

// Trusts returns an error unless i accepts the certificate for this use. Kind Unauthenticated.
func (i *Identity) Trusts(cert *x509.Certificate, as x509.ExtKeyUsage) error {
	if b := i.Former; b != nil && b.knows(cert) && verifyCertificate(cert, b.CA, as) == nil {
		return nil
	}
	return i.checked.verify(cert, i.CA, as)
}

// authorityName returns the server name that clients send in the handshake to say which authority
// they know.
func authorityName(fingerprint [32]byte) string { return "ca-" + hex.EncodeToString(fingerprint[:8]) }

// certificateForAuthority returns the certificate to show to a peer that knows the authority with
// this name.
func (i *Identity) certificateForAuthority(name string) *tls.Certificate {
	if b := i.Former; b != nil && b.Own != nil && name != authorityName(Fingerprint(i.CA)) {
		return b.Own
	}
	return &i.Cert
}

// explainOtherAuthority returns a clearer error for a server that claims the same cluster but has
// another authority. The server is refused either way.
func (i *Identity) explainOtherAuthority(chain []*x509.Certificate, err error) error {
	const op = "check server"
	if len(chain) < 2 {
		return err
	}
	ca := chain[1]
	switch cid, e := caClusterID(ca); {
	case e != nil || cid != i.CID || ca.Equal(i.CA):
		return err
	case ca.NotBefore.Before(i.CA.NotBefore):
		return lcfs.Errorf(op, lcfs.Unavailable, "the server has yet to hear of the cluster's new authority")
	}
	return lcfs.E(op, lcfs.Unauthenticated, ErrAuthorityReplaced)
}

// ErrAuthorityReplaced is the cause of a failed handshake with a server that names this cluster,
// and has a newer authority.
var ErrAuthorityReplaced = errors.New(
	"the cluster's authority was replaced while this machine was away: join again with a new token")
