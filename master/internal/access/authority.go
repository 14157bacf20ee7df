package access

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/local"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
)

const renewEvery = time.Second

// Authority holds the secrets that all masters share, opened with this master's key. It is safe for
// concurrent use.
type Authority struct {
	self    *local.Master
	gate    *Gate
	life    time.Duration // of the certificates that this master issues; 0: pki.DefaultLife
	mu      sync.Mutex    // held while the secrets or this master's certificate change
	secrets atomic.Pointer[secrets.Secrets]
}

// NewAuthority returns an Authority that has not read the secrets yet. Its certificates last for
// life.
func NewAuthority(self *local.Master, gate *Gate, life time.Duration) *Authority {
	return &Authority{self: self, gate: gate, life: life}
}

// Secrets returns the secrets as of the last ReadSecrets, or nil if the state had none.
func (a *Authority) Secrets() *secrets.Secrets { return a.secrets.Load() }

// ReadSecrets opens the secrets in the state, if they have changed.
func (a *Authority) ReadSecrets() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	var c state.Cluster
	a.self.State.View(func(v *state.View) { c, _ = v.Cluster() })
	if old := a.secrets.Load(); len(c.Secrets) == 0 || old != nil && bytes.Equal(old.Sealed(), c.Secrets) {
		return nil
	}
	s, err := secrets.Open(a.self.Dir.Key, c.Secrets)
	if err != nil {
		return err
	}
	s.CA = s.CA.WithLife(a.life)
	a.secrets.Store(s)
	return nil
}

// KeepRenewed calls RenewOwn every second until ctx ends.
func (a *Authority) KeepRenewed(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(renewEvery)
	defer tick.Stop()
	logged := ""
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := a.RenewOwn(time.Now()); err != nil && err.Error() != logged {
			logged = err.Error()
			a.self.Log.Warn("own certificate not renewed", "err", err)
		}
	}
}

// RenewOwn reads the secrets, and gives this master a new certificate if it needs one. Each master
// holds the authority, so it needs no other master and no token, even if the cluster was off until
// all certificates had expired.
//
// The master keeps its private key as long as the authority stays the same. If the others replace
// the authority while this master is away, they still recognise it by that key.
func (a *Authority) RenewOwn(now time.Time) error {
	if err := a.ReadSecrets(); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s, own := a.secrets.Load(), a.self.Dir.Identity.Current()
	if s == nil || a.gate.CheckMember(lcfs.RoleMaster, string(a.self.ID)) != nil {
		return nil // this master has no state yet, or has left
	}
	if s.CA.Issued(own.Cert.Leaf) && !pki.Due(own.Cert.Leaf, now) && s.Replacing() == (own.Former != nil) {
		return nil
	}
	next, err := s.CA.Renewed(own, now)
	if err != nil {
		return err
	}
	if s.Replacing() {
		next.Former = &pki.Former{CA: s.Former.CA, Known: s.Former.Known}
		if own.Former != nil {
			next.Former.Own = own.Former.Own
		} else if own.CA.Equal(s.Former.CA) {
			next.Former.Own = &own.Cert
		}
	}
	if err := a.self.Dir.Identity.Adopt(next, now); err != nil {
		return err
	}
	a.self.Log.Info("own certificate renewed", "until", next.Cert.Leaf.NotAfter)
	if next.Former != nil && next.Former.Own != nil {
		return nil // not saved: the next start needs the old certificate, and issues a new one
	}
	return next.Save(a.self.Dir.Path)
}
