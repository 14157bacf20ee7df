package master

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

const year = 365 * 24 * time.Hour

// agedIdentity returns somebody's identity as it was made years ago.
func agedIdentity(t *testing.T, m *Master, role lcfs.Role, id string, years time.Duration) *pki.Identity {
	t.Helper()
	i, err := m.authority.Secrets().CA.NewIdentity(role, id, time.Now().Add(-years*year))
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// renew asks once, as client.KeepRenewed does. nil: the certificate is good for long.
func renew(t *testing.T, m *Master, i *pki.Identity) ([]byte, error) {
	t.Helper()
	conn, err := memnet.Of(t).DialMaster(m.Addr(), i)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, csr, err := pki.NewKeyAndCSR()
	if err != nil {
		t.Fatal(err)
	}
	r, err := wire.NewEnrolmentClient(conn).Renew(t.Context(), &wire.RenewRequest{Csr: csr})
	return r.GetCertificate(), wire.FromStatus(err)
}

// TestRenew renews what is due, for whoever still belongs to the cluster.
func TestRenew(t *testing.T) { inVirtualTime(t, testRenew) }

func testRenew(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	for id, role := range map[string]lcfs.Role{join(t, m, lcfs.RoleChunkserver, "").ID: lcfs.RoleChunkserver,
		join(t, m, lcfs.RoleClient, "").ID: lcfs.RoleClient} {
		if got, err := renew(t, m, agedIdentity(t, m, role, id, 0)); err != nil || got != nil {
			t.Errorf("%s, new: %d bytes, %v", id, len(got), err)
		}
		old := agedIdentity(t, m, role, id, 2)
		for range 2 { // the first answer may have been lost
			if got, err := renew(t, m, old); err != nil || got == nil {
				t.Errorf("%s, two years old: %d bytes, %v", id, len(got), err)
			}
		}
		if _, err := m.leading.Load().admin.Remove(t.Context(), lcfs.ServerID(id), true); err != nil {
			t.Fatal(err)
		}
		if got, err := renew(t, m, old); got != nil || !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("%s, shut out: %d bytes, %v", id, len(got), err)
		}
	}
	join(t, m, lcfs.RoleMaster, "master-9")
	if got, err := renew(t, m, agedIdentity(t, m, lcfs.RoleMaster, "master-9", 2)); got != nil ||
		!errors.Is(err, lcfs.Invalid) {
		t.Errorf("a master: %d bytes, %v", len(got), err)
	}
}

// TestReturn has machines come back whose certificates have ended while they were off. With a token
// they get their names again.
func TestReturn(t *testing.T) { inVirtualTime(t, testReturn) }

func testReturn(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	id := join(t, m, lcfs.RoleChunkserver, "").ID
	token := func() pki.Token {
		text, err := m.CreateToken(lcfs.RoleChunkserver, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		token, err := pki.ParseToken(text)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	old, first := agedIdentity(t, m, lcfs.RoleChunkserver, id, 11), token()
	if _, err := renew(t, m, old); err == nil {
		t.Error("it is renewed without a token")
	}
	back, _, err := memnet.Of(t).Rejoin(t.Context(), first, old)
	if err != nil || back.ID != id {
		t.Fatalf("it comes back as %+v, %v", back, err)
	}
	if got, err := renew(t, m, back); got != nil || err != nil {
		t.Errorf("with the new certificate: %v", err)
	}
	if _, _, err := memnet.Of(t).Rejoin(t.Context(), first, old); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("with a used token: %v", err)
	}
	markLeft(t, m.leading.Load(), lcfs.ServerID(id))
	_, _, err = memnet.Of(t).Rejoin(t.Context(), token(), old)
	wantOut(t, "it has left", err)
}

// TestChunkserverReturns does so with a chunkserver that has chunks on its disk: it says what is to
// be done, and then goes on with them.
func TestChunkserverReturns(t *testing.T) { inVirtualTime(t, testChunkserverReturns) }

func testChunkserverReturns(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	c := chunkserver.Default()
	c.Disks, c.Listen, c.Gossip, c.HTTP = []string{t.TempDir()}, "127.0.0.1:0", "", ""
	c.Network, c.Log = memnet.Of(t), nil
	join := func() error {
		token, err := m.CreateToken(lcfs.RoleChunkserver, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		return chunkserver.Join(t.Context(), c, token)
	}
	if err := join(); err != nil {
		t.Fatal(err)
	}
	if err := join(); !errors.Is(err, lcfs.Exist) {
		t.Errorf("it joins twice: %v", err)
	}
	if err := agedIdentity(t, m, lcfs.RoleChunkserver, "chunkserver-1", 11).Save(c.Disks[0]); err != nil {
		t.Fatal(err)
	}
	if err := chunkserver.Run(t.Context(), c, nil); !errors.Is(err, pki.ErrEnded) {
		t.Errorf("it runs: %v", err)
	}
	if err := join(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	name := make(chan lcfs.ServerID, 1)
	if err := chunkserver.Run(ctx, c, func(s *chunkserver.Server) { name <- s.ID(); cancel() }); err != nil ||
		<-name != "chunkserver-1" {
		t.Errorf("it does not come back as it was: %v", err)
	}
}

// TestOwnCertificate starts the only master of a cluster that was off until its certificate had
// ended.
func TestOwnCertificate(t *testing.T) { inVirtualTime(t, testOwnCertificate) }

func testOwnCertificate(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	old := agedIdentity(t, m, lcfs.RoleMaster, string(m.self.ID), 11)
	stop()
	if err := old.Save(c.Dir); err != nil {
		t.Fatal(err)
	}
	m, _ = start(t, c)
	if got, err := renew(t, m, join(t, m, lcfs.RoleClient, "")); got != nil || err != nil {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if kept, err := pki.Load(c.Dir); err != nil || kept.Usable(time.Now()) != nil {
		t.Errorf("it keeps %+v, %v", kept, err)
	}
}

// TestLateCertificates has those named in the status whose certificates are near their
// end, until they show others.
func TestLateCertificates(t *testing.T) { inVirtualTime(t, testLateCertificates) }

func testLateCertificates(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	server, mount := prepareServer(t, m, "cs-1"), newMount(t, m)
	server.identity, mount.identity = agedIdentity(t, m, lcfs.RoleChunkserver, "cs-1", 9),
		agedIdentity(t, m, lcfs.RoleClient, mount.identity.ID, 9)
	server.attach(m, 1)
	mount.connect(&wire.Hello{})
	named := func() (names []string) {
		b, err := m.askStatus(t.Context())
		var s status.Cluster
		if err = errors.Join(err, json.Unmarshal(b, &s)); err != nil {
			t.Fatal(err)
		}
		for _, r := range s.Reasons {
			if _, what, is := strings.Cut(r.What, "the certificate of "); is {
				names = append(names, strings.Fields(what)[0])
			}
		}
		if s.Masters[0].Ends == nil || s.Chunkservers[0].Ends == nil || s.Mounts[0].Ends == nil {
			t.Errorf("it does not say when they end: %s", b)
		}
		return names
	}
	if got := named(); !slices.Equal(got, []string{"cs-1", "the"}) { // mount
		t.Errorf("named are %q", got)
	}
	if _, err := renew(t, m, agedIdentity(t, m, lcfs.RoleChunkserver, "cs-1", 0)); err != nil {
		t.Fatal(err)
	}
	if got := named(); !slices.Equal(got, []string{"the"}) {
		t.Errorf("once a server shows a new one, named are %q", got)
	}
}
