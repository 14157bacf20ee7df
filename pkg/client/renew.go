package client

import (
	"context"
	"log/slog"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// RenewEvery returns how often a process asks the masters for a new certificate, if certificates
// last for life. The masters decide whether it needs one, and learn which certificate it has.
func RenewEvery(life time.Duration) time.Duration { return min(time.Minute, life/20) }

// KeepRenewed renews the certificate of id long before it expires, and saves each new one in dir,
// until ctx ends. masters returns the masters' addresses. KeepRenewed keeps asking if the masters
// are unreachable. While the wait.Loops of ctx rest, it asks only for a renewal that is due.
func (n Network) KeepRenewed(ctx context.Context, id *pki.Identity, dir string, masters func() []string,
	log *slog.Logger) {
	n.KeepRenewedWith(ctx, id, identityDir(dir), masters, log)
}

// IdentityKeeper stores an identity for the next start.
type IdentityKeeper interface {
	Load() (*pki.Identity, error)
	Save(*pki.Identity) error
}

type identityDir string

func (dir identityDir) Load() (*pki.Identity, error) { return pki.Load(string(dir)) }
func (dir identityDir) Save(id *pki.Identity) error  { return id.Save(string(dir)) }

// KeepRenewedWith is KeepRenewed for an identity that does not lie in a single directory.
func (n Network) KeepRenewedWith(ctx context.Context, id *pki.Identity, keeper IdentityKeeper,
	masters func() []string, log *slog.Logger) {
	said := ""
	for ctx.Err() == nil {
		if kept, err := keeper.Load(); err == nil && kept.Cert.Leaf.NotAfter.After(id.Current().Cert.Leaf.NotAfter) {
			// Another process of this machine has renewed the certificate. If Adopt refuses that
			// one, this process gets its own.
			_ = id.Adopt(kept, time.Now())
		}
		next, err := n.fetchRenewedIdentity(ctx, id, masters())
		if err == nil && next != nil {
			if err = id.Adopt(next, time.Now()); err == nil {
				err = keeper.Save(next) // if this fails, the next start uses the old certificate
			}
			if err == nil {
				log.Info("certificate renewed", "until", next.Cert.Leaf.NotAfter)
				continue // show the new certificate to the masters at once
			}
		}
		isRefused := err != nil && lcfs.KindOf(err) != lcfs.Unavailable
		if isRefused && err.Error() != said && ctx.Err() == nil {
			said = err.Error()
			log.Warn("certificate not renewed", "until", id.Current().Cert.Leaf.NotAfter, "err", err)
		}
		awaitNextRenewal(ctx, id)
	}
}

// awaitNextRenewal returns when it is time to ask the masters again, or ctx has ended.
func awaitNextRenewal(ctx context.Context, id *pki.Identity) {
	loops := wait.LoopsOf(ctx)
	for loops.Sleep(ctx, RenewEvery(id.Current().Life())) == nil {
		if !loops.IsResting() || pki.Due(id.Current().Cert.Leaf, time.Now()) {
			return
		}
	}
}

// fetchRenewedIdentity asks one master after another until the leader answers. It returns nil if
// the present certificate needs no renewal yet.
func (n Network) fetchRenewedIdentity(ctx context.Context, id *pki.Identity, masters []string) (*pki.Identity, error) {
	key, csr, err := pki.NewKeyAndCSR()
	if err != nil {
		return nil, err
	}
	err = lcfs.Errorf("renew certificate", lcfs.Unavailable, "no master is known")
	for _, addr := range masters {
		reply, e := n.renewAt(ctx, addr, id, csr)
		switch {
		case e == nil && len(reply.Certificate) == 0:
			return nil, nil
		case e == nil:
			return pki.NewIdentity(key, reply.Certificate, reply.Ca)
		case lcfs.KindOf(err) == lcfs.Unavailable:
			// prefer the leader's error
			err = e
		}
	}
	return nil, err
}

func (n Network) renewAt(ctx context.Context, addr string, id *pki.Identity, csr []byte) (*wire.RenewReply, error) {
	conn, err := n.dialMaster(addr, id, patientHandshake)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, enrolTimeout)
	defer cancel()
	reply, err := wire.NewEnrolmentClient(conn).Renew(ctx, &wire.RenewRequest{Csr: csr})
	return reply, wire.FromStatus(err)
}
