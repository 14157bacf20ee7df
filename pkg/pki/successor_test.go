package pki

import (
	"crypto"
	"errors"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// TestSuccessor connects machines that know the old authority, the new one or both, while one is
// being replaced by the other.
func TestSuccessor(t *testing.T) {
	old := newTestCA(t)
	next, err := old.Successor()
	if err != nil {
		t.Fatal(err)
	}
	if next.CID() != old.CID() || next.Fingerprint() == old.Fingerprint() {
		t.Error("it is no other authority of the same cluster")
	}
	known, renewed := newIdentity(t, old, lcfs.RoleClient, "alice-1"), newIdentity(t, next, lcfs.RoleClient, "alice-1")
	posing := forgeMasterIdentity(t, old, known)
	late, first := newIdentity(t, old, lcfs.RoleMaster, "m-2"), newIdentity(t, old, lcfs.RoleMaster, "m-1")
	master := func(id string, own *Identity) *Identity {
		return newInformedMaster(t, old, next, id, own, known, late, first)
	}
	during, after := master("m-1", first), newIdentity(t, next, lcfs.RoleMaster, "m-1")
	ended, err := old.NewIdentity(lcfs.RoleMaster, "m-1", time.Now().Add(-2*DefaultLife))
	if err != nil {
		t.Fatal(err)
	}
	again, err := old.Renewed(late, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	oldRelease := known.ClientTLS(lcfs.RoleMaster, "m-1")
	oldRelease.ServerName = "host.example"
	for _, c := range []struct {
		what           string
		server, client *Identity
		want           lcfs.Kind // of the client's error, if it finds one; Other: there is none
	}{
		{"who has yet to renew", during, known, lcfs.Other},
		{"who has renewed", during, renewed, lcfs.Other},
		{"a master that has yet to hear of it", during, late, lcfs.Other},
		{"one that has renewed its own certificate since", during, again, lcfs.Other},
		{"a master calls that one", again, during, lcfs.Other},
		{"a master calls one that has yet to hear of it", late, during, lcfs.Other},
		{"masters that have heard of it", during, master("m-2", late), lcfs.Other},
		{"masters whose old certificates have ended meanwhile", during, master("m-1", ended), lcfs.Other},
		{"who has renewed, at a master that has yet to hear of it", late, renewed, lcfs.Unavailable},
		{"who was left out, at the end", after, known, lcfs.Unauthenticated},
	} {
		_, _, serverErr, clientErr := handshake(t, c.server.ServerTLS(), c.client.ClientTLS(lcfs.RoleMaster, ""))
		fine := c.want == lcfs.Other && serverErr == nil && clientErr == nil
		if !fine && (c.want == lcfs.Other || !errors.Is(clientErr, c.want)) {
			t.Errorf("%s: server %v, client %v", c.what, serverErr, clientErr)
		}
	}
	_, _, serverErr, clientErr := handshake(t, during.ServerTLS(), oldRelease)
	if serverErr != nil || clientErr != nil {
		t.Errorf("an older release: server %v, client %v", serverErr, clientErr)
	}
	for _, forged := range []*Identity{newIdentity(t, old, lcfs.RoleClient, "alice-1"), posing} {
		_, _, serverErr, _ := handshake(t, during.ServerTLS(), forged.ClientTLS(lcfs.RoleMaster, ""))
		if serverErr == nil {
			t.Errorf("%s %s gets in with what a thief has made with the old authority", forged.Role, forged.ID)
		}
	}
	_, _, serverErr, clientErr = handshake(t, during.ServerTLSEnrol(), EnrolTLS(next.Fingerprint()))
	if serverErr != nil || clientErr != nil {
		t.Errorf("somebody joins: server %v, client %v", serverErr, clientErr)
	}
	if again, err := next.Successor(); err != nil || !again.Cert().NotBefore.After(next.Cert().NotBefore) ||
		again.Cert().NotBefore.After(time.Now()) {
		t.Errorf("it does not show which one is newer, %v", err)
	}
}

// newInformedMaster returns a master that has heard of the new authority, and knows some
// certificates of the old one.
func newInformedMaster(t *testing.T, old, next *CA, id string, own *Identity, known ...*Identity) *Identity {
	t.Helper()
	i := newIdentity(t, next, lcfs.RoleMaster, id)
	i.Former = &Former{CA: old.Cert(), Own: &own.Cert, Known: map[[32]byte]bool{}}
	for _, k := range known {
		i.Former.Known[Fingerprint(k.Cert.Leaf)], i.Former.Known[Holder(k.Cert.Leaf)] = true, true
	}
	return i
}

// forgeMasterIdentity is a member of the cluster that a thief of the authority's key has made a
// master.
func forgeMasterIdentity(t *testing.T, ca *CA, who *Identity) *Identity {
	t.Helper()
	csr, err := who.CSR()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Issue(csr, lcfs.RoleMaster, "m-9", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	i, err := NewIdentity(who.Cert.PrivateKey.(crypto.Signer), cert, ca.Cert().Raw)
	if err != nil {
		t.Fatal(err)
	}
	return i
}
