package pki

import (
	"crypto/tls"
	"errors"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

func TestDue(t *testing.T) {
	const year = 365 * 24 * time.Hour
	now := time.Now()
	ca := newTestCA(t)
	for _, c := range []struct {
		what      string
		age       time.Duration
		due, late bool
	}{
		{"new", 0, false, false},
		{"a year old", year + 24*time.Hour, true, false},
		{"seven years old", 7 * year, true, false},
		{"eight years old", 8 * year, true, true},
		{"ended", 11 * year, true, true},
		{"of a clock that is two years ahead", -2 * year, false, false},
		{"of a clock that is twenty years ahead", -20 * year, true, false},
	} {
		cert := newIdentity(t, ca, lcfs.RoleClient, "a").Cert.Leaf
		cert.NotBefore, cert.NotAfter = cert.NotBefore.Add(-c.age), cert.NotAfter.Add(-c.age)
		if Due(cert, now) != c.due || Late(cert, now) != c.late {
			t.Errorf("%s: due %v, late %v", c.what, Due(cert, now), Late(cert, now))
		}
		cert.NotBefore = cert.NotAfter.Add(-DefaultLife - backdated) // as older releases had it
		if !Due(cert, now) {
			t.Errorf("%s, by an older release: it is not due", c.what)
		}
	}
}

// TestAdopt renews both ends: with the configurations that they have, the next connection
// shows the new certificates.
func TestAdopt(t *testing.T) {
	ca := newTestCA(t)
	master, client := newIdentity(t, ca, lcfs.RoleMaster, "m-1"), newIdentity(t, ca, lcfs.RoleClient, "alice-1")
	server, dialer := master.ServerTLS(), client.ClientTLS(lcfs.RoleMaster, "m-1")
	dialer.ServerName = "m-1" // that of a session, if there were any
	shown := func(s tls.ConnectionState) string { return s.PeerCertificates[0].SerialNumber.String() }
	for range 3 {
		s, c, serverErr, clientErr := handshake(t, server, dialer)
		if serverErr != nil || clientErr != nil {
			t.Fatal(serverErr, clientErr)
		}
		if shown(c) != master.Current().Cert.Leaf.SerialNumber.String() ||
			shown(s) != client.Current().Cert.Leaf.SerialNumber.String() {
			t.Error("an old certificate is shown")
		}
		for _, i := range []*Identity{master, client} {
			if err := i.Adopt(newIdentity(t, ca, i.Role, i.ID), time.Now()); err != nil {
				t.Fatal(err)
			}
		}
	}
	before := client.Current()
	wantRefused(t, "somebody else's", client.Adopt(newIdentity(t, ca, lcfs.RoleClient, "bob-1"), time.Now()))
	early, err := ca.NewIdentity(lcfs.RoleClient, "alice-1", time.Now().Add(2*DefaultLife))
	if err != nil {
		t.Fatal(err)
	}
	wantRefused(t, "one of a clock that is wrong", client.Adopt(early, time.Now()))
	if client.Current() != before {
		t.Error("what was refused is shown")
	}
}

func TestEnded(t *testing.T) {
	ca := newTestCA(t)
	old, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now().Add(-DefaultLife-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := old.Usable(time.Now()); !errors.Is(err, ErrEnded) || !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("it can be used: %v", err)
	}
	csr, err := old.CSR()
	if err != nil {
		t.Fatal(err)
	}
	if role, id, err := ca.VerifyEnded(old.Cert.Leaf.Raw, csr); err != nil || role != lcfs.RoleChunkserver || id != "cs-1" {
		t.Errorf("%v %q, %v", role, id, err)
	}
	_, foreign, err := NewKeyAndCSR()
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = ca.VerifyEnded(old.Cert.Leaf.Raw, foreign)
	wantRefused(t, "without its key", err)
	_, _, err = newTestCA(t).VerifyEnded(old.Cert.Leaf.Raw, csr)
	wantRefused(t, "of another cluster", err)
}
