package wire

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// ServerCreds returns the credentials of a gRPC server whose listener comes from pki.Split: TLS is
// already up, so they only pass the verified certificate on. Clients use credentials.NewTLS with a
// config from pki.
func ServerCreds() credentials.TransportCredentials { return serverCreds{} }

type serverCreds struct{}

func (serverCreds) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := conn.(*tls.Conn)
	if !ok || !c.ConnectionState().HandshakeComplete {
		return nil, nil, lcfs.Errorf("accept", lcfs.Unauthenticated, "a connection without TLS")
	}
	return c, credentials.TLSInfo{
		State:          c.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

func (serverCreds) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, lcfs.Errorf("connect", lcfs.Unsupported, "these credentials are a server's")
}

func (serverCreds) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (c serverCreds) Clone() credentials.TransportCredentials { return c }

func (serverCreds) OverrideServerName(string) error { return nil }

// Peer returns the role and id of the caller of ctx's RPC. Kind Unauthenticated: the caller has no
// certificate of the cluster, and may only enrol.
func Peer(ctx context.Context) (role lcfs.Role, id string, err error) {
	s, err := tlsStateOf(ctx)
	if err != nil {
		return 0, "", err
	}
	return pki.Peer(s)
}

// PeerCertificate returns the certificate of the RPC's caller, nil if there is none.
func PeerCertificate(ctx context.Context) *x509.Certificate {
	if s, err := tlsStateOf(ctx); err == nil && len(s.PeerCertificates) > 0 {
		return s.PeerCertificates[0]
	}
	return nil
}

func tlsStateOf(ctx context.Context) (s tls.ConnectionState, err error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return s, lcfs.Errorf("identify peer", lcfs.Unauthenticated, "not in an RPC")
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return s, lcfs.Errorf("identify peer", lcfs.Unauthenticated, "a connection without TLS")
	}
	return info.State, nil
}
