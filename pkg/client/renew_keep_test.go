package client_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// masters is one master, which renews nothing until it is new.
type masters struct {
	wire.UnimplementedEnrolmentServer
	ca    *pki.CA
	new   atomic.Bool
	asked chan *pki.Identity // the saved identity at each request
	dir   string
}

func (m *masters) Renew(ctx context.Context, r *wire.RenewRequest) (*wire.RenewReply, error) {
	kept, err := pki.Load(m.dir)
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	m.asked <- kept
	if !m.new.Load() {
		return m.UnimplementedEnrolmentServer.Renew(ctx, r)
	}
	if !pki.Due(wire.PeerCertificate(ctx), time.Now()) {
		return &wire.RenewReply{}, nil
	}
	role, id, err := wire.Peer(ctx)
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	cert, err := m.ca.Issue(r.Csr, role, id, time.Now())
	return &wire.RenewReply{Certificate: cert, Ca: m.ca.Cert().Raw}, wire.ToStatus(err)
}

// TestKeepRenewed asks a master that is too old to renew, as during an upgrade, until it is new.
// Then it shows what it got, and has kept it.
func TestKeepRenewed(t *testing.T) { memnet.Run(t, testKeepRenewed) }

func testKeepRenewed(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	own, err := ca.NewIdentity(lcfs.RoleMaster, "m-1", time.Now())
	check(t, err)
	m := &masters{ca: ca.WithLife(time.Hour), asked: make(chan *pki.Identity, 100), dir: t.TempDir()}
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	check(t, err)
	forGRPC, forRaft := pki.Split(l, own.ServerTLS())
	defer forRaft.Close()
	server := grpc.NewServer(grpc.Creds(wire.ServerCreds()))
	wire.RegisterEnrolmentServer(server, m)
	go func() { _ = server.Serve(forGRPC) }() // ends with Stop
	defer server.Stop()

	const life = time.Minute // so it asks every three seconds
	id, err := ca.WithLife(life).NewIdentity(lcfs.RoleClient, "alice-1", time.Now().Add(-life/6))
	check(t, err)
	check(t, id.Save(m.dir))
	second, err := pki.Load(m.dir)
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		addrs := []string{"127.0.0.1:1", l.Addr().String()} // nobody listens at the first
		memnet.Of(t).KeepRenewed(ctx, id, m.dir, func() []string { return addrs }, slog.New(slog.DiscardHandler))
	}()
	if kept := <-m.asked; !kept.Cert.Leaf.Equal(id.Cert.Leaf) || id.Current() != id {
		t.Error("renewed by an old master")
	}
	m.new.Store(true)
	for (<-m.asked).Cert.Leaf.Equal(id.Cert.Leaf) {
	}
	cancel()
	<-ended
	if kept, err := pki.Load(m.dir); err != nil || !kept.Cert.Leaf.Equal(id.Current().Cert.Leaf) {
		t.Errorf("another certificate is kept than shown: %v", err)
	}

	// A second process of the machine takes it over, without a master.
	ctx, cancel = context.WithCancel(t.Context())
	defer cancel()
	go memnet.Of(t).KeepRenewed(ctx, second, m.dir, func() []string { return nil }, slog.New(slog.DiscardHandler))
	harness.Await(t, "the new certificate", func() bool { return second.Current().Cert.Leaf.Equal(id.Current().Cert.Leaf) })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
