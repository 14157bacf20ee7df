package membership

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// TestAdoptKeyDir checks what a state directory keeps between two mounts with --keys-from.
func TestAdoptKeyDir(t *testing.T) {
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	ca, err := pki.NewCA(lcfs.ClusterID{1})
	check(err)
	issue := func(id string, age time.Duration) *pki.Identity {
		identity, err := ca.NewIdentity(lcfs.RoleClient, id, time.Now().Add(-age))
		check(err)
		return identity
	}
	state, secret := filepath.Join(t.TempDir(), "state"), t.TempDir()
	adopt := func(identity *pki.Identity) *Membership {
		key, err := keys.NewIdentity()
		check(os.RemoveAll(filepath.Join(secret, KeyFile)))
		given := &Membership{Dir: secret, Identity: identity, Masters: []string{"a:1"}}
		check(err, given.SaveKeys(key))
		m, err := AdoptKeyDir(given, state)
		check(err)
		if info, err := os.Lstat(filepath.Join(state, KeyFile)); err != nil || info.Mode().IsRegular() {
			t.Errorf("the key is on the disk: %v", err)
		}
		if m.Keys.MemberKey() != key.MemberKey() {
			t.Error("the membership has an earlier key")
		}
		return m
	}

	first, renewed := issue("client-1", time.Minute), issue("client-1", 0)
	check(adopt(first).SaveMasters([]string{"b:1"}), renewed.Save(state))
	m := adopt(first)
	if !m.Identity.Cert.Leaf.Equal(renewed.Cert.Leaf) {
		t.Error("the renewed certificate is lost")
	}
	if !slices.Equal(m.Masters, []string{"b:1", "a:1"}) {
		t.Errorf("the masters are %q", m.Masters)
	}
	if m := adopt(issue("client-2", time.Minute)); m.Identity.ID != "client-2" {
		t.Errorf("the certificate of %s stays", m.Identity.ID)
	}
	// A mount may be using the first directory, and its next worker reads the state again.
	if _, err := AdoptKeyDir(&Membership{Dir: t.TempDir(), Identity: first}, state); err == nil {
		t.Error("a second key directory has taken the state of the first")
	}
	if m, err := Load(state); err != nil || m.Identity.ID != "client-2" {
		t.Errorf("the refused directory has changed the state: %v", err)
	}
}
