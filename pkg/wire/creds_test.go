package wire_test

import (
	"context"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// An RPC over pki.Split knows its caller, and a caller without a certificate is unauthenticated.
func TestPeerOverSplit(t *testing.T) { memnet.Run(t, testPeerOverSplit) }

func testPeerOverSplit(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	if err != nil {
		t.Fatal(err)
	}
	master, err := ca.NewIdentity(lcfs.RoleMaster, "m-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	alice, err := ca.NewIdentity(lcfs.RoleClient, "alice", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	forGRPC, forRaft := pki.Split(l, master.ServerTLSEnrol())
	defer forRaft.Close()
	server := grpc.NewServer(grpc.Creds(wire.ServerCreds()),
		grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
			role, id, err := wire.Peer(s.Context())
			if err != nil {
				return status.Error(codes.Unauthenticated, err.Error())
			}
			if err := s.RecvMsg(new(emptypb.Empty)); err != nil {
				return err
			}
			return status.Error(codes.Aborted, role.String()+" "+id)
		}))
	go server.Serve(forGRPC)
	defer server.Stop()

	call := func(creds credentials.TransportCredentials) *status.Status {
		conn, err := grpc.NewClient("passthrough:"+l.Addr().String(), grpc.WithTransportCredentials(creds),
			grpc.WithContextDialer(memnet.Of(t).Dial))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return status.Convert(conn.Invoke(ctx, "/test/Who", new(emptypb.Empty), new(emptypb.Empty)))
	}
	if s := call(credentials.NewTLS(alice.ClientTLS(lcfs.RoleMaster, "m-1"))); s.Code() != codes.Aborted ||
		s.Message() != "client alice" {
		t.Errorf("with a certificate: %v", s)
	}
	if s := call(credentials.NewTLS(pki.EnrolTLS(ca.Fingerprint()))); s.Code() != codes.Unauthenticated {
		t.Errorf("without: %v", s)
	}
	if s := call(credentials.NewTLS(alice.ClientTLS(lcfs.RoleMaster, "m-2"))); s.Code() != codes.Unavailable {
		t.Errorf("at the wrong master: %v", s)
	}
}

func TestServerCredsWantTLS(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	if _, _, err := wire.ServerCreds().ServerHandshake(a); err == nil {
		t.Error("a plain connection is taken")
	}
}
