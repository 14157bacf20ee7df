package servercmd

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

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
