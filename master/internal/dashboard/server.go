package dashboard

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"net"
	"net/http"
	"os"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const (
	strangers    = 64 // connections of browsers that have not logged in
	strangerLife = 10 * time.Second
	idle         = time.Minute
	ownName      = "the page of an lcfs master"
	ownLife      = 800 * 24 * time.Hour // some browsers refuse a longer life
)

// strangerKey is the context key of a connection's *pki.Stranger. A login ends its limits.
type strangerKey struct{}

// Server returns a TLS server of h for other machines. It reads the certificate for each
// connection, so that operators can replace the file. Browsers that have not logged in get only a
// few connections at a time, each for some seconds. That also limits how often an attacker can try
// a link.
func Server(h http.Handler, certificate *Certificate) *http.Server {
	places := pki.NewStrangers(strangers, strangerLife)
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	return &http.Server{
		Handler: h, Protocols: protocols, ReadHeaderTimeout: strangerLife, IdleTimeout: idle, MaxHeaderBytes: 16 << 10,
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS12,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate.load() }},
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, strangerKey{}, places.Enter(conn))
		},
	}
}

// Certificate names a PEM file with a certificate and its key. If the file is missing, the master
// makes a self-signed certificate: browsers warn, and the operator compares its fingerprint.
// Operators may replace the file with their own.
type Certificate struct {
	Path string
	Host string // name in a self-signed certificate
}

// Fingerprint returns the SHA-256 of the certificate that browsers get.
func (c *Certificate) Fingerprint() (sum [sha256.Size]byte, err error) {
	cert, err := c.load()
	if err == nil {
		sum = pki.Fingerprint(cert.Leaf)
	}
	return sum, err
}

func (c *Certificate) load() (*tls.Certificate, error) {
	cert, err := c.read()
	if errors.Is(err, fs.ErrNotExist) || err == nil && cert.Leaf.Subject.CommonName == ownName &&
		time.Until(cert.Leaf.NotAfter) < ownLife/10 {
		if err = c.generate(); err == nil {
			cert, err = c.read()
		}
	}
	if err != nil {
		return nil, lcfs.E("read the page's certificate", lcfs.KindOf(err), err)
	}
	return &cert, nil
}

func (c *Certificate) read() (cert tls.Certificate, err error) {
	b, err := os.ReadFile(c.Path)
	if err != nil {
		return cert, err
	}
	return tls.X509KeyPair(b, b)
}

func (c *Certificate) generate() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // browsers know no Ed25519
	if err != nil {
		return err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return err
	}
	template := &x509.Certificate{SerialNumber: serial, Subject: pkix.Name{CommonName: ownName},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(ownLife),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if ip := net.ParseIP(c.Host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{c.Host}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return disk.Replace(c.Path, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...))
}
