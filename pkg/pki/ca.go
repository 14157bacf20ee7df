package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/url"
	"time"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

const (
	caVersion = 1
	backdated = 24 * time.Hour // of the authority's own certificate, as clocks differ
)

// noExpiry is the date that RFC 5280, 4.1.2.5 gives for "no well-defined expiration date". A
// cluster's authority must never expire.
var noExpiry = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)

// CA is a cluster's certificate authority with its private key (Ed25519). It is immutable
// and safe for concurrent use.
type CA struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
	cid  lcfs.ClusterID
	life time.Duration // of the certificates that it issues
}

// NewCA makes the authority of a new cluster.
func NewCA(cid lcfs.ClusterID) (*CA, error) { return newAuthority(cid, time.Now().Add(-backdated)) }

func newAuthority(cid lcfs.ClusterID, from time.Time) (*CA, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, lcfs.E("create CA", lcfs.Other, err)
	}
	template := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{CommonName: "lcfs cluster " + cid.String()},
		URIs:                  []*url.URL{{Scheme: scheme, Host: cid.String()}},
		NotBefore:             from,
		NotAfter:              noExpiry,
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, lcfs.E("create CA", lcfs.Other, err)
	}
	return newCA(der, key)
}

func newCA(der []byte, key ed25519.PrivateKey) (*CA, error) {
	cert, cid, err := parseCACert(der)
	if err != nil {
		return nil, err
	}
	if !key.Public().(ed25519.PublicKey).Equal(cert.PublicKey) {
		return nil, lcfs.Errorf("read CA", lcfs.Corrupt, "key and certificate do not belong together")
	}
	return &CA{cert: cert, key: key, cid: cid, life: DefaultLife}, nil
}

// parseCACert reads a CA's certificate and the cluster that it names.
func parseCACert(der []byte) (*x509.Certificate, lcfs.ClusterID, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, lcfs.ClusterID{}, lcfs.E("read CA", lcfs.Corrupt, err)
	}
	cid, err := caClusterID(cert)
	return cert, cid, err
}

func caClusterID(cert *x509.Certificate) (cid lcfs.ClusterID, err error) {
	if !cert.IsCA || len(cert.URIs) != 1 || cert.URIs[0].Scheme != scheme {
		return cid, lcfs.Errorf("read CA", lcfs.Corrupt, "not the certificate of an lcfs cluster")
	}
	if cid, err = lcfs.ParseClusterID(cert.URIs[0].Host); err != nil {
		return cid, lcfs.E("read CA", lcfs.Corrupt, err)
	}
	return cid, nil
}

// WithLife returns a copy of the authority that issues certificates with the given lifetime; 0
// means DefaultLife.
func (ca *CA) WithLife(life time.Duration) *CA {
	other := *ca
	other.life = cmp.Or(life, DefaultLife)
	return &other
}

// CID returns the id of the authority's cluster.
func (ca *CA) CID() lcfs.ClusterID { return ca.cid }

// Cert returns the public certificate. An enrolled machine gets its Raw bytes with its own
// certificate. The caller must not change the result.
func (ca *CA) Cert() *x509.Certificate { return ca.cert }

// PEM returns the public certificate as text.
func (ca *CA) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: ca.cert.Raw})
}

// Fingerprint returns the hash of the authority's certificate, which a Token pins.
func (ca *CA) Fingerprint() [32]byte { return Fingerprint(ca.cert) }

// Fingerprint returns the SHA-256 of a certificate.
func Fingerprint(cert *x509.Certificate) [32]byte { return sha256.Sum256(cert.Raw) }

// Marshal encodes the certificate and the private key. The result is secret: the masters store it
// only sealed.
func (ca *CA) Marshal() []byte {
	b := fields.AppendBytes([]byte{caVersion}, ca.cert.Raw)
	return append(b, ca.key.Seed()...)
}

// ParseCA decodes the output of Marshal. It does not keep b.
func ParseCA(b []byte) (*CA, error) {
	r := fields.Read(b)
	if v := r.U8(); !r.Failed() && v != caVersion {
		return nil, versionError("read CA", v, caVersion)
	}
	der := r.Bytes()
	seed := r.Take(ed25519.SeedSize)
	if !r.Done() {
		return nil, lcfs.Errorf("read CA", lcfs.Corrupt, "%d bytes that are no CA", len(b))
	}
	return newCA(bytes.Clone(der), ed25519.NewKeyFromSeed(seed))
}

// Issue signs a certificate for the key in csr (DER, from NewKeyAndCSR), and ignores the rest of
// csr. id is a server's name, or the name that the master chose for a client; both have the form of
// lcfs.ServerID. Issue never blocks. Kind Invalid: csr, role or id is malformed.
func (ca *CA) Issue(csr []byte, role lcfs.Role, id string, now time.Time) (certDER []byte, err error) {
	const op = "issue certificate"
	if !validRole(role) || !lcfs.ServerID(id).Valid() {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%s %q: want a role and a name of 1 to 63 of a-z, 0-9 and '-'", role,
			id)
	}
	req, err := x509.ParseCertificateRequest(csr)
	if err != nil {
		return nil, lcfs.E(op, lcfs.Invalid, err)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, lcfs.E(op, lcfs.Invalid, err)
	}
	if _, ok := req.PublicKey.(ed25519.PublicKey); !ok {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "key is %s, want Ed25519", req.PublicKeyAlgorithm)
	}
	usage := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if role != lcfs.RoleClient {
		usage = append(usage, x509.ExtKeyUsageServerAuth)
	}
	template := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{CommonName: id},
		URIs:                  []*url.URL{peerURI(ca.cid, role, id)},
		NotBefore:             now.Add(-ca.life),
		NotAfter:              now.Add(ca.life),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usage,
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, req.PublicKey, ca.key)
	if err != nil {
		return nil, lcfs.E(op, lcfs.Other, err)
	}
	return der, nil
}

// NewIdentity makes key and certificate in one go, for the first master and for
// servers in the same process.
func (ca *CA) NewIdentity(role lcfs.Role, id string, now time.Time) (*Identity, error) {
	key, _, err := NewKeyAndCSR()
	if err != nil {
		return nil, err
	}
	return ca.issueIdentity(key, role, id, now)
}

// Renewed returns i with a new certificate. The key stays the same if this authority issued i.
// Otherwise the key is new, because the old key may be compromised, too.
func (ca *CA) Renewed(i *Identity, now time.Time) (*Identity, error) {
	if key, ok := i.Cert.PrivateKey.(crypto.Signer); ok && ca.Issued(i.Cert.Leaf) {
		return ca.issueIdentity(key, i.Role, i.ID, now)
	}
	return ca.NewIdentity(i.Role, i.ID, now)
}

func (ca *CA) issueIdentity(key crypto.Signer, role lcfs.Role, id string, now time.Time) (*Identity, error) {
	csr, err := newCSR(key)
	if err != nil {
		return nil, err
	}
	der, err := ca.Issue(csr, role, id, now)
	if err != nil {
		return nil, err
	}
	return NewIdentity(key, der, ca.cert.Raw)
}

// newSerial returns a random positive number of at most 16 bytes.
func newSerial() *big.Int {
	var b [16]byte
	rand.Read(b[:])
	b[0] = b[0]&0x7f | 0x40
	return new(big.Int).SetBytes(b[:])
}
