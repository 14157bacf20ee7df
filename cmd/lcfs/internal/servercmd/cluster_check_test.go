package servercmd

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestJoinBesideRemovedServer: a machine whose chunkserver was taken out must delete the old data
// to join as a chunkserver, but not to join as a client.
func TestJoinBesideRemovedServer(t *testing.T) {
	ca, err := pki.NewCA(lcfs.ClusterID{1})
	if err != nil {
		t.Fatal(err)
	}
	p := &machinePlan{stateDir: t.TempDir()}
	p.master.Dir, p.chunks.Disks = t.TempDir(), []string{t.TempDir()}
	leader, err1 := ca.NewIdentity(lcfs.RoleMaster, "master-1", time.Now())
	removed, err2 := ca.NewIdentity(lcfs.RoleChunkserver, "chunkserver-4", time.Now())
	l, err3 := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err1, err2, err3, removed.Save(p.chunks.Disks[0])); err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(grpc.Creds(credentials.NewTLS(leader.ServerTLS(lcfs.RoleChunkserver))),
		grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return wire.ToStatus(lcfs.Unauthenticated) }))
	go func() { _ = s.Serve(l) }() // until Stop
	defer s.Stop()
	joinAs := func(role lcfs.Role) error {
		p.roles = map[lcfs.Role]bool{role: true}
		return p.checkRemovedIdentities(t.Context(),
			pki.Token{CID: ca.CID(), CAFingerprint: ca.Fingerprint(), Masters: []string{l.Addr().String()}})
	}
	harness.Await(t, "the refusal of the chunkserver", func() bool { // a late answer counts as no refusal
		err := joinAs(lcfs.RoleChunkserver)
		return err != nil && strings.Contains(err.Error(), "chunkserver-4")
	})
	if err := joinAs(lcfs.RoleClient); err != nil {
		t.Errorf("as a client: %v", err)
	}
}

// TestJoinBesideReplacedMaster: the successor has the old master's name, and so refuses no call.
// The remedy must spare the chunkserver.
func TestJoinBesideReplacedMaster(t *testing.T) {
	ca, addr := startRefusingMaster(t, lcfs.AccessDenied)
	p := &machinePlan{stateDir: t.TempDir(), roles: map[lcfs.Role]bool{lcfs.RoleMaster: true}}
	p.master.Dir, p.chunks.Disks = t.TempDir(), []string{t.TempDir()}
	old, err := ca.NewIdentity(lcfs.RoleMaster, "master-1", time.Now())
	if err == nil {
		err = errors.Join(old.Save(p.master.Dir), os.WriteFile(filepath.Join(p.master.Dir, "replaced"), nil, 0o600))
	}
	kept, err2 := ca.NewIdentity(lcfs.RoleChunkserver, "chunkserver-1", time.Now())
	if err = errors.Join(err, err2); err == nil {
		err = kept.Save(p.chunks.Disks[0])
	}
	if err != nil {
		t.Fatal(err)
	}
	err = p.checkRemovedIdentities(t.Context(),
		pki.Token{CID: ca.CID(), CAFingerprint: ca.Fingerprint(), Masters: []string{addr}})
	if err == nil || !strings.Contains(err.Error(), "master-1") ||
		!strings.Contains(err.Error(), "empty only "+p.master.Dir+",") {
		t.Errorf("the machine joins with %v", err)
	}
}

// startRefusingMaster starts the master of a new cluster, which answers each call with this kind.
func startRefusingMaster(t *testing.T, kind lcfs.Kind) (ca *pki.CA, addr string) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	if err != nil {
		t.Fatal(err)
	}
	master, err1 := ca.NewIdentity(lcfs.RoleMaster, "master-1", time.Now())
	l, err2 := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(grpc.Creds(credentials.NewTLS(master.ServerTLSEnrol())),
		grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return wire.ToStatus(kind) }))
	go func() { _ = s.Serve(l) }() // until Stop
	t.Cleanup(s.Stop)
	return ca, l.Addr().String()
}

// TestWrongServerRefusesNobody: a master of another cluster has one of the known addresses, and
// this cluster has no leader.
func TestWrongServerRefusesNobody(t *testing.T) {
	ctx := t.Context()
	_, stranger := startRefusingMaster(t, lcfs.Unavailable)
	ca, own := startRefusingMaster(t, lcfs.Unavailable)
	dir := &host.ServerDir{}
	dir.Path, dir.Cluster, dir.Server = t.TempDir(), ca.CID(), "chunkserver-1"
	identity, err := ca.NewIdentity(lcfs.RoleChunkserver, dir.Server, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := identity.Save(dir.Path); err != nil {
		t.Fatal(err)
	}
	m := &membership.Membership{Identity: identity}
	check := func(want lcfs.Kind, masters ...string) {
		if word := askForStanding(ctx, dir, masters); word != unanswered {
			t.Errorf("%v: the server's standing is %d", masters, word)
		}
		harness.Await(t, "the kind "+want.Error(), func() bool { // a late answer counts as none
			called := m.CallMasters(ctx, masters, func(ctx context.Context, c wire.AdminClient) error {
				_, err := membership.FetchStatus(ctx, c, true)
				return err
			})
			token := pki.Token{CAFingerprint: ca.Fingerprint(), Masters: masters}
			_, checked := client.Network{}.Precheck(ctx, token, nil)
			kindsFit := lcfs.KindOf(called) == want && lcfs.KindOf(checked) == want
			return kindsFit && m.IsAcceptedBy(ctx, masters) == (want == lcfs.Unavailable)
		})
	}
	check(lcfs.Unauthenticated, stranger)
	check(lcfs.Unavailable, stranger, own)
	check(lcfs.Unavailable, own, stranger)
}
