package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

func newTestCA(t testing.TB) *CA {
	t.Helper()
	ca, err := NewCA(lcfs.NewClusterID())
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func newIdentity(t testing.TB, ca *CA, role lcfs.Role, id string) *Identity {
	t.Helper()
	i, err := ca.NewIdentity(role, id, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// handshake connects the two over loopback and gives what each end says about it.
func handshake(t *testing.T, server, client *tls.Config) (serverState, clientState tls.ConnectionState, serverErr,
	clientErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		conn, err := l.Accept()
		if err != nil {
			serverErr = err
			return
		}
		defer conn.Close()
		s := tls.Server(conn, server)
		if serverErr = s.Handshake(); serverErr == nil {
			serverState = s.ConnectionState()
			s.Write([]byte("welcome"))
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := (&tls.Dialer{Config: client}).DialContext(ctx, "tcp", l.Addr().String())
	if clientErr = err; err == nil {
		// With TLS 1.3 a client learns that it is refused when it first reads.
		_, clientErr = conn.Read(make([]byte, 7))
		clientState = conn.(*tls.Conn).ConnectionState()
		conn.Close()
	}
	<-done
	return serverState, clientState, serverErr, clientErr
}

func TestTLSBothEnds(t *testing.T) {
	ca, foreign := newTestCA(t), newTestCA(t)
	// A stranger with the right names, and one whom the right CA has certified for another cluster.
	twin, err := NewCA(ca.CID())
	if err != nil {
		t.Fatal(err)
	}
	moved := *ca
	moved.cid = foreign.cid
	key, csr, _ := NewKeyAndCSR()
	der, err := moved.Issue(csr, lcfs.RoleMaster, "m-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	misnamed := newIdentity(t, ca, lcfs.RoleMaster, "m-1")
	misnamed.Cert = tls.Certificate{Certificate: [][]byte{der, ca.cert.Raw}, PrivateKey: key}

	master := newIdentity(t, ca, lcfs.RoleMaster, "m-1")
	cs := newIdentity(t, ca, lcfs.RoleChunkserver, "cs-1")
	client := newIdentity(t, ca, lcfs.RoleClient, "alice-1")
	none := cs.ClientTLS(lcfs.RoleMaster, "")
	none.GetClientCertificate = nil
	// Each end has to refuse by itself what the other one would refuse.
	trusting := func(cfg *tls.Config) *tls.Config {
		cfg.VerifyConnection = nil
		return cfg
	}
	expired, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now().Add(-2*DefaultLife))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what           string
		server, client *tls.Config
		ok             bool
	}{
		{"role and id", master.ServerTLS(lcfs.RoleChunkserver), cs.ClientTLS(lcfs.RoleMaster, "m-1"), true},
		{"any role, any id", master.ServerTLS(), client.ClientTLS(lcfs.RoleMaster, ""), true},
		{"client has wrong role", master.ServerTLS(lcfs.RoleMaster, lcfs.RoleChunkserver),
			client.ClientTLS(lcfs.RoleMaster, ""), false},
		{"client of another cluster", master.ServerTLS(),
			newIdentity(t, foreign, lcfs.RoleMaster, "m-1").ClientTLS(lcfs.RoleMaster, ""), false},
		{"client of a twin cluster", master.ServerTLS(),
			newIdentity(t, twin, lcfs.RoleMaster, "m-1").ClientTLS(lcfs.RoleMaster, ""), false},
		{"client of a twin cluster, which trusts everybody", master.ServerTLS(),
			trusting(newIdentity(t, twin, lcfs.RoleMaster, "m-1").ClientTLS(lcfs.RoleMaster, "")), false},
		{"server of a twin cluster, which trusts everybody",
			trusting(newIdentity(t, twin, lcfs.RoleMaster, "m-1").ServerTLS()), cs.ClientTLS(lcfs.RoleMaster, ""), false},
		{"client expired", master.ServerTLS(), expired.ClientTLS(lcfs.RoleMaster, ""), false},
		{"client without certificate", master.ServerTLS(), none, false},
		{"client certified for another cluster", master.ServerTLS(), misnamed.ClientTLS(lcfs.RoleMaster, ""), false},
		{"server has wrong role", cs.ServerTLS(), client.ClientTLS(lcfs.RoleMaster, ""), false},
		{"server has wrong id", master.ServerTLS(), cs.ClientTLS(lcfs.RoleMaster, "m-2"), false},
		{"client poses as server", client.ServerTLS(), cs.ClientTLS(lcfs.RoleClient, ""), false},
		{"server certified for another cluster", misnamed.ServerTLS(), cs.ClientTLS(lcfs.RoleMaster, ""), false},
		{"enrolment: by token", master.ServerTLSEnrol(), EnrolTLS(ca.Fingerprint()), true},
		{"enrolment: by certificate", master.ServerTLSEnrol(lcfs.RoleClient), client.ClientTLS(lcfs.RoleMaster, ""),
			true},
		{"enrolment: wrong role", master.ServerTLSEnrol(lcfs.RoleClient), cs.ClientTLS(lcfs.RoleMaster, ""), false},
		{"enrolment: foreign certificate", master.ServerTLSEnrol(),
			newIdentity(t, twin, lcfs.RoleClient, "x").ClientTLS(lcfs.RoleMaster, ""), false},
		{"enrolment: at another cluster", master.ServerTLSEnrol(), EnrolTLS(foreign.Fingerprint()), false},
		{"enrolment: at a chunkserver", cs.ServerTLSEnrol(), EnrolTLS(ca.Fingerprint()), false},
	} {
		_, _, serverErr, clientErr := handshake(t, c.server, c.client)
		if c.ok != (serverErr == nil && clientErr == nil) {
			t.Errorf("%s: server %v, client %v", c.what, serverErr, clientErr)
		}
	}
}

func TestPeer(t *testing.T) {
	ca := newTestCA(t)
	master, client := newIdentity(t, ca, lcfs.RoleMaster, "m-1"), newIdentity(t, ca, lcfs.RoleClient, "alice-1")
	serverCfg, clientCfg := master.ServerTLSEnrol(), client.ClientTLS(lcfs.RoleMaster, "m-1")
	s, c, serverErr, clientErr := handshake(t, serverCfg, clientCfg)
	if serverErr != nil || clientErr != nil {
		t.Fatal(serverErr, clientErr)
	}
	if role, id, err := Peer(s); role != lcfs.RoleClient || id != "alice-1" || err != nil {
		t.Errorf("server sees %v %q %v", role, id, err)
	}
	if role, id, err := Peer(c); role != lcfs.RoleMaster || id != "m-1" || err != nil {
		t.Errorf("client sees %v %q %v", role, id, err)
	}
	s, _, _, _ = handshake(t, serverCfg, EnrolTLS(ca.Fingerprint()))
	_, _, err := Peer(s)
	wantRefused(t, "no certificate", err)
}

func TestIssueRefuses(t *testing.T) {
	ca := newTestCA(t)
	_, csr, err := NewKeyAndCSR()
	if err != nil {
		t.Fatal(err)
	}
	damaged := append([]byte(nil), csr...)
	damaged[len(damaged)-1]++
	for what, f := range map[string]func() ([]byte, error){
		"role":      func() ([]byte, error) { return ca.Issue(csr, 9, "a", time.Now()) },
		"id":        func() ([]byte, error) { return ca.Issue(csr, lcfs.RoleClient, "a/../b", time.Now()) },
		"signature": func() ([]byte, error) { return ca.Issue(damaged, lcfs.RoleClient, "a", time.Now()) },
		"request":   func() ([]byte, error) { return ca.Issue([]byte("x"), lcfs.RoleClient, "a", time.Now()) },
	} {
		if _, err := f(); !errors.Is(err, lcfs.Invalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestNewIdentityRefuses(t *testing.T) {
	ca, foreign := newTestCA(t), newTestCA(t)
	key, csr, _ := NewKeyAndCSR()
	der, err := ca.Issue(csr, lcfs.RoleClient, "a", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if i, err := NewIdentity(key, der, ca.Cert().Raw); err != nil || i.ID != "a" || i.Role != lcfs.RoleClient ||
		i.CID != ca.CID() {
		t.Fatalf("%+v, %v", i, err)
	}
	other, _, _ := NewKeyAndCSR()
	_, err = NewIdentity(other, der, ca.Cert().Raw)
	wantRefused(t, "another key", err)
	_, err = NewIdentity(key, der, foreign.Cert().Raw)
	wantRefused(t, "another CA", err)
	if _, err = NewIdentity(key, der, der); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("no CA: %v", err)
	}
}

func TestCASurvivesMarshal(t *testing.T) {
	ca := newTestCA(t)
	again, err := ParseCA(ca.Marshal())
	if err != nil || again.CID() != ca.CID() || again.Fingerprint() != ca.Fingerprint() {
		t.Fatal(again, err)
	}
	old, new := newIdentity(t, ca, lcfs.RoleMaster, "m-1"), newIdentity(t, again, lcfs.RoleMaster, "m-2")
	if _, _, serverErr, clientErr := handshake(t, old.ServerTLS(),
		new.ClientTLS(lcfs.RoleMaster, "m-1")); serverErr != nil || clientErr != nil {
		t.Error(serverErr, clientErr)
	}
	mixed := append(ca.Marshal()[:len(ca.Marshal())-32], newTestCA(t).key.Seed()...)
	if _, err := ParseCA(mixed); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("another CA's key: %v", err)
	}
}

func TestSaveLoad(t *testing.T) {
	dir := t.TempDir()
	if _, err := Load(dir); !errors.Is(err, lcfs.NotFound) {
		t.Errorf("empty directory: %v", err)
	}
	ca := newTestCA(t)
	newIdentity(t, ca, lcfs.RoleClient, "before").Save(dir)
	want := newIdentity(t, ca, lcfs.RoleChunkserver, "cs-1")
	if err := want.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := Load(dir)
	if err != nil || got.ID != "cs-1" || got.Role != want.Role || got.CID != want.CID || !got.CA.Equal(want.CA) {
		t.Fatalf("%+v, %v", got, err)
	}
	if _, _, serverErr, clientErr := handshake(t, got.ServerTLS(),
		want.ClientTLS(lcfs.RoleChunkserver, "cs-1")); serverErr != nil || clientErr != nil {
		t.Error(serverErr, clientErr)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("files left: %v", left)
	}
	path := filepath.Join(dir, IdentityFile)
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	os.Chmod(path, 0o644)
	if _, err := Load(dir); !errors.Is(err, lcfs.AccessDenied) {
		t.Errorf("readable by all: %v", err)
	}
	os.Chmod(path, 0o600)
	b, _ := os.ReadFile(path)
	os.WriteFile(path, b[:len(b)-100], 0o600)
	if _, err := Load(dir); !errors.Is(err, lcfs.Corrupt) || !strings.Contains(err.Error(), path) {
		t.Errorf("cut off: %v", err)
	}
}

func FuzzStoredSecrets(f *testing.F) {
	ca := newTestCA(f)
	dir := f.TempDir()
	if err := newIdentity(f, ca, lcfs.RoleMaster, "m").Save(dir); err != nil {
		f.Fatal(err)
	}
	file, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(file)
	f.Add(ca.Marshal())
	f.Fuzz(func(t *testing.T, b []byte) {
		if i, err := parseIdentity(b); err == nil && !lcfs.ServerID(i.ID).Valid() {
			t.Errorf("%q", i.ID)
		}
		if ca, err := ParseCA(b); err == nil {
			if again, err := ParseCA(ca.Marshal()); err != nil || again.Fingerprint() != ca.Fingerprint() {
				t.Error(again, err)
			}
		}
	})
}

// TestTrustEnds: that a certificate was found good before does not help it when it has ended.
func TestTrustEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t)
		server, client := newIdentity(t, ca, lcfs.RoleMaster, "m-1"), newIdentity(t, ca, lcfs.RoleClient, "x")
		for range 2 {
			if err := server.Trusts(client.Cert.Leaf, x509.ExtKeyUsageClientAuth); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Until(client.Cert.Leaf.NotAfter) + time.Second)
		err := server.Trusts(client.Cert.Leaf, x509.ExtKeyUsageClientAuth)
		if lcfs.KindOf(err) != lcfs.Unauthenticated {
			t.Errorf("its certificate has ended, and it gets %v", err)
		}
	})
}
