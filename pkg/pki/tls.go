package pki

import (
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
)

// The protocols that a client asks for in the handshake (ALPN). Split routes connections by them.
const (
	ProtoGRPC = "h2"
	ProtoRaft = "lcfs-raft"
	ProtoLane = "lcfs-lane"
)

// Sessions are not resumed: each connection shows the certificate that its end has now.

// ServerTLS returns the configuration of a listener that demands a certificate of this cluster with
// one of the roles (none given: any role). TLS 1.3 only; speaks the protocols above.
func (i *Identity) ServerTLS(roles ...lcfs.Role) *tls.Config {
	return i.serverTLS(tls.RequireAnyClientCert, roles)
}

// ServerTLSEnrol is ServerTLS that also admits clients without a certificate, for enrolment. Each
// service must then call Peer, which fails for such clients, and allow them nothing but the
// enrolment.
func (i *Identity) ServerTLSEnrol(roles ...lcfs.Role) *tls.Config {
	return i.serverTLS(tls.RequestClientCert, roles)
}

func (i *Identity) serverTLS(auth tls.ClientAuthType, roles []lcfs.Role) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate,
			error) {
			return i.Current().certificateForAuthority(h.ServerName), nil
		},
		SessionTicketsDisabled: true,
		NextProtos:             []string{ProtoGRPC, ProtoRaft, ProtoLane},
		ClientAuth:             auth,
		VerifyConnection: func(s tls.ConnectionState) error {
			// the standard check cannot follow a change of authority
			if len(s.PeerCertificates) == 0 {
				return nil // only with ServerTLSEnrol
			}
			if err := i.Current().Trusts(s.PeerCertificates[0], x509.ExtKeyUsageClientAuth); err != nil {
				return err
			}
			role, id, err := peerName(s.PeerCertificates[0], i.CID)
			if err == nil && len(roles) > 0 && !slices.Contains(roles, role) {
				err = lcfs.Errorf("accept connection", lcfs.Unauthenticated, "%s %s has no business here", role, id)
			}
			return err
		},
	}
}

// ClientTLS returns the configuration of one connection to a server of this cluster. The server
// must have that role and, unless id is "", that id. Host names are ignored. protos lists the
// protocols to offer; the default is ProtoGRPC.
func (i *Identity) ClientTLS(role lcfs.Role, id string, protos ...string) *tls.Config {
	var knows atomic.Value // the name of the authority that the server knows, a string
	cfg := clientTLS(func(chain []*x509.Certificate) error {
		now := i.Current()
		if err := now.Trusts(chain[0], x509.ExtKeyUsageServerAuth); err != nil {
			return now.explainOtherAuthority(chain, err)
		}
		name := ""
		if chain[0].CheckSignatureFrom(now.CA) == nil {
			name = authorityName(Fingerprint(now.CA))
		}
		knows.Store(name)
		return checkName(chain[0], i.CID, role, id)
	}, protos)
	cfg.ServerName = authorityName(Fingerprint(i.Current().CA))
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate,
		error) {
		name, _ := knows.Load().(string) // the server has shown its certificate first
		return i.Current().certificateForAuthority(name), nil
	}
	return cfg
}

// EnrolTLS returns the configuration for a machine that has only a token. It shows no certificate,
// and trusts only the masters of the cluster whose CA has that fingerprint.
func EnrolTLS(caFingerprint [32]byte) *tls.Config {
	cfg := clientTLS(func(chain []*x509.Certificate) error {
		for _, ca := range chain[1:] {
			got := Fingerprint(ca)
			if subtle.ConstantTimeCompare(got[:], caFingerprint[:]) != 1 {
				continue
			}
			cid, err := caClusterID(ca)
			if err != nil {
				return err
			}
			if err := verifyCertificate(chain[0], ca, x509.ExtKeyUsageServerAuth); err != nil {
				return err
			}
			return checkName(chain[0], cid, lcfs.RoleMaster, "")
		}
		return lcfs.Errorf("join", lcfs.Unauthenticated, "the server is not of the cluster that the token is for")
	}, nil)
	cfg.ServerName = authorityName(caFingerprint)
	return cfg
}

// clientTLS leaves all verification to check, which gets at least one certificate. The standard
// check is off because it insists on a host name; the handshake still proves that the server holds
// the first certificate's key.
func clientTLS(check func(chain []*x509.Certificate) error, protos []string) *tls.Config {
	if len(protos) == 0 {
		protos = []string{ProtoGRPC}
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         protos,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection checks more than the standard check would
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return lcfs.Errorf("connect", lcfs.Unauthenticated, "the server has no certificate")
			}
			return check(s.PeerCertificates)
		},
	}
}

func verifyCertificate(cert, ca *x509.Certificate, as x509.ExtKeyUsage) error {
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	if _, err := cert.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{as}}); err != nil {
		return lcfs.E("check certificate", lcfs.Unauthenticated, err)
	}
	return nil
}

const maxChecked = 16 << 10

// verifiedCerts caches verified certificates, as a peer shows its certificate again with each
// stream. The zero value is empty.
type verifiedCerts struct {
	mu   sync.Mutex
	good map[[33]byte]bool // by fingerprint and use; guarded by mu
}

// verify is the function verify with a cache. ca must be the same in each call.
func (c *verifiedCerts) verify(cert, ca *x509.Certificate, as x509.ExtKeyUsage) error {
	fingerprint := Fingerprint(cert)
	key := [33]byte(append(fingerprint[:], byte(as)))
	c.mu.Lock()
	good := c.good[key]
	c.mu.Unlock()
	if now := time.Now(); good && now.After(cert.NotBefore) && now.Before(cert.NotAfter) && now.Before(ca.NotAfter) {
		return nil
	}
	err := verifyCertificate(cert, ca, as)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.good == nil || len(c.good) == maxChecked {
			c.good = map[[33]byte]bool{}
		}
		c.good[key] = true
	}
	return err
}

func checkName(cert *x509.Certificate, cid lcfs.ClusterID, role lcfs.Role, id string) error {
	gotRole, gotID, err := peerName(cert, cid)
	if err == nil && (gotRole != role || id != "" && gotID != id) {
		err = lcfs.Errorf("check server", lcfs.Unauthenticated, "%s %s answers, want %s %s", gotRole, gotID, role, id)
	}
	return err
}

// Peer returns the role and id of the other end. s must come from a finished handshake with one of
// this package's configurations, which has verified the certificate. Kind Unauthenticated: the
// client has shown no certificate (ServerTLSEnrol).
func Peer(s tls.ConnectionState) (role lcfs.Role, id string, err error) {
	if len(s.PeerCertificates) == 0 {
		return 0, "", lcfs.Errorf("identify peer", lcfs.Unauthenticated, "the peer has shown no certificate")
	}
	cert := s.PeerCertificates[0]
	if len(cert.URIs) != 1 {
		return 0, "", lcfs.Errorf("identify peer", lcfs.Unauthenticated, "the peer's certificate is not an lcfs certificate")
	}
	cid, err := lcfs.ParseClusterID(cert.URIs[0].Host)
	if err != nil {
		return 0, "", lcfs.E("identify peer", lcfs.Unauthenticated, err)
	}
	return peerName(cert, cid)
}
