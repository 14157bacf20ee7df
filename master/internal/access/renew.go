package access

import (
	"crypto/x509"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// Renew returns the next certificate for the holder of cert, if cert is due or comes from a former
// authority. Otherwise the reply is empty. A repeated call returns another certificate; each one is
// valid until it expires or its holder is shut out.
func (i *Issuer) Renew(cert *x509.Certificate, role lcfs.Role, id string, csr []byte) (*wire.RenewReply, error) {
	i.issuing.Lock()
	defer i.issuing.Unlock()
	ca, now := i.Term.Secrets().CA, time.Now()
	i.Gate.noteShownCert(cert)
	if !pki.Due(cert, now) && ca.Issued(cert) {
		return &wire.RenewReply{}, nil
	}
	next, err := ca.Issue(csr, role, id, now)
	if err != nil {
		return nil, err
	}
	i.Gate.noteIssuedCert(cert, next)
	i.Term.Log.Info("certificate renewed", "role", role, "name", id)
	return &wire.RenewReply{Certificate: next, Ca: ca.Cert().Raw}, nil
}
