package master

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/master/internal/secrets"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// replaceAuthority runs the command on a master's machine, and gives who was left out. first is
// called after the first answer.
func replaceAuthority(t *testing.T, m *Master, force bool, first func()) (without []string, err error) {
	t.Helper()
	conn, err := memnet.Of(t).DialControlSocket(m.self.Dir.File(client.ControlSocket))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, err := wire.NewAdminClient(conn).ReplaceAuthority(t.Context(), &wire.ReplaceAuthorityRequest{Force: force})
	for err == nil {
		var p *wire.ReplaceAuthorityProgress
		if p, err = s.Recv(); p.GetDone() {
			return p.Without, nil
		}
		if first != nil && err == nil {
			first()
			first = nil
		}
	}
	return nil, wire.FromStatus(err)
}

// isServed reports whether a master answers somebody.
func isServed(t *testing.T, m *Master, i *pki.Identity) bool {
	t.Helper()
	conn, err := memnet.Of(t).DialMaster(m.Addr(), i)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = wire.NewAdminClient(conn).Status(t.Context(), &wire.StatusRequest{})
	return err == nil
}

// startChunkserver runs a real one until ctx ends.
func startChunkserver(ctx context.Context, t *testing.T, m *Master) (ended chan error) {
	t.Helper()
	c := chunkserver.Default()
	c.Disks, c.Listen, c.Gossip, c.HTTP = []string{t.TempDir()}, "127.0.0.1:0", "", ""
	c.Network, c.Log = memnet.Of(t), nil
	token, err := m.CreateToken(lcfs.RoleChunkserver, time.Minute)
	if err == nil {
		err = chunkserver.Join(ctx, c, token)
	}
	if err != nil {
		t.Fatal(err)
	}
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- chunkserver.Run(ctx, c, func(*chunkserver.Server) { close(ready) }) }()
	select {
	case <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	return ended
}

// TestReplaceAuthority has a thief with a master's disk, who can make any certificate, until the
// authority is replaced: from the first moment on he makes none that counts, and at the end nothing
// that he has does. The cluster's own go on with new ones.
func TestReplaceAuthority(t *testing.T) { inVirtualTime(t, testReplaceAuthority) }

func testReplaceAuthority(t *testing.T) {
	m, _, masters := startThree(t, nil, func(c *Config) { c.CertificateLife = time.Minute })
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	addrs := []string{masters["master-2"].Addr(), m.Addr()}
	go memnet.Of(t).KeepRenewed(ctx, f.identity, dir, func() []string { return addrs },
		slog.New(slog.DiscardHandler))
	ended := startChunkserver(ctx, t, m)
	stolen := m.authority.Secrets()
	var disk []*pki.Identity
	for _, m := range masters {
		i, err := pki.Load(m.self.Dir.Path)
		if err != nil {
			t.Fatal(err)
		}
		disk = append(disk, i)
	}
	forged := func() *pki.Identity {
		i, err := stolen.CA.NewIdentity(lcfs.RoleClient, f.identity.ID, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return i
	}
	if !isServed(t, m, forged()) {
		t.Fatal("the thief has no certificates")
	}
	without, err := replaceAuthority(t, masters["master-3"], false, func() {
		if isServed(t, m, forged()) {
			t.Error("the thief makes certificates while the authority is being replaced")
		}
		if _, err := replaceAuthority(t, m, false, nil); !errors.Is(err, lcfs.Busy) {
			t.Errorf("at the same time: %v", err)
		}
	})
	if err != nil || len(without) > 0 {
		t.Fatalf("without %q, %v", without, err)
	}
	for id, m := range masters {
		harness.Await(t, string(id)+" to hear of it", func() bool {
			return m.self.Dir.Identity.Current().Former == nil &&
				m.authority.Secrets().CA.CID() == m.CID()
		})
		for _, i := range append(disk, forged()) {
			if isServed(t, m, i) {
				t.Errorf("%s serves %s %s with the old authority's certificate", id, i.Role, i.ID)
			}
		}
		harness.Await(t, string(id)+" to have its new certificate on its disk", func() bool {
			kept, err := pki.Load(m.self.Dir.Path)
			return err == nil && m.authority.Secrets().CA.Issued(kept.Cert.Leaf)
		})
		if !isServed(t, m, f.identity) {
			t.Errorf("%s does not serve the mount", id)
		}
	}
	compareKeys(t, stolen, m.authority.Secrets())
	f.connect(&wire.Hello{Acked: f.seq})
	f.newRange()
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// compareKeys finds keys that a thief of the old secrets still has.
func compareKeys(t *testing.T, stolen, now *secrets.Secrets) {
	t.Helper()
	hour := now.Former.From
	if bytes.Equal(now.GossipKey(nil, ""), stolen.GossipKey(nil, "")) ||
		now.TicketKey(hour) == stolen.TicketKey(hour) ||
		now.TicketKey(hour-1) != stolen.TicketKey(hour-1) {
		t.Error("the thief has a key that is still in use, or one has changed too early")
	}
}

// TestAuthorityLeavesOut refuses to shut out who is away, unless it is told to.
func TestAuthorityLeavesOut(t *testing.T) { inVirtualTime(t, testAuthorityLeavesOut) }

func testAuthorityLeavesOut(t *testing.T) {
	c := testConfig(t)
	c.CertificateLife = time.Minute
	m, _ := startNew(t, c)
	prepareServer(t, m, "cs-1")
	f := newMount(t, m) // which renews nothing
	f.connect(&wire.Hello{})
	before := m.authority.Secrets()
	if _, err := replaceAuthority(t, m, false, nil); !errors.Is(err, lcfs.Invalid) ||
		!strings.Contains(err.Error(), "cs-1") || m.authority.Secrets() != before {
		t.Errorf("with a server that is away: %v", err)
	}
	without, err := replaceAuthority(t, m, true, nil)
	if err != nil || len(without) != 2 || without[0] != "cs-1" || !strings.Contains(without[1], "/mnt/test") {
		t.Errorf("left out are %q, %v", without, err)
	}
	if isServed(t, m, f.identity) {
		t.Error("who was left out is served")
	}
	if !isServed(t, m, join(t, m, lcfs.RoleClient, "")) {
		t.Error("nobody can join any more")
	}
}

// TestAuthorityMissed has a master die as the authority begins to be replaced. It has yet to hear
// of that when it starts again, and its certificate is due: the one that it makes itself counts
// with the others. If nobody goes on with the replacing until the old certificates have ended, it
// comes back all the same.
func TestAuthorityMissed(t *testing.T) { inVirtualTime(t, testAuthorityMissed) }

func testAuthorityMissed(t *testing.T) {
	var c Config
	m, stop, masters := startThree(t, nil, func(of *Config) {
		if c.Dir == "" { // the first
			c = *of
		}
	})
	due := agedIdentity(t, m, lcfs.RoleMaster, string(m.self.ID), 2)
	ended := agedIdentity(t, m, lcfs.RoleMaster, string(m.self.ID), 11)
	stop()
	if err := due.Save(c.Dir); err != nil {
		t.Fatal(err)
	}
	l := nextLeader(t, masters).leading.Load()
	known, _ := l.issuer.KnownCertificates()
	known[pki.Holder(due.Cert.Leaf)] = true // the one that it makes itself has another fingerprint
	next, err := l.term.Secrets().Succeed(known, l.term.Now())
	if err == nil {
		err = l.issuer.PutSecrets(next)
	}
	if err != nil {
		t.Fatal(err)
	}
	m, stop = start(t, c)
	harness.Await(t, "it to hear of the new authority", func() bool { return m.self.Dir.Identity.Current().Former != nil })
	stop()
	if err := ended.Save(c.Dir); err != nil {
		t.Fatal(err)
	}
	start(t, c)
}

// TestAuthorityKnowsIssued has a certificate count that was made just before the authority is
// replaced, and was shown to nobody yet: its owner has no other any more.
func TestAuthorityKnowsIssued(t *testing.T) { inVirtualTime(t, testAuthorityKnowsIssued) }

func testAuthorityKnowsIssued(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.identity = agedIdentity(t, m, lcfs.RoleClient, f.identity.ID, 2)
	f.connect(&wire.Hello{})
	next, err := renew(t, m, f.identity)
	if err != nil || next == nil {
		t.Fatalf("%d bytes, %v", len(next), err)
	}
	if known, _ := m.leading.Load().issuer.KnownCertificates(); !known[sha256.Sum256(next)] {
		t.Error("its owner would be shut out")
	}
}
