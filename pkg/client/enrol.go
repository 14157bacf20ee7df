package client

import (
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	maxMessage   = 16 << 20 // of the control plane, in bytes
	enrolTimeout = 10 * time.Second
	// connectTimeout limits a connection attempt, or only its TCP part with patientHandshake.
	connectTimeout = 3 * time.Second
	electionTime   = 5 * time.Second // reachable masters elect a leader within this time
)

func masterDialOptions(creds credentials.TransportCredentials, n Network) []grpc.DialOption {
	return append(explainingDialOptions(creds, n),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		connectBackoffOption(connectTimeout, 100*time.Millisecond, 2*time.Second),
		// Ping idle connections, too: a spare connection must work when it is needed. The master
		// pings after 10 s, so only one side does as long as the link works.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 11 * time.Second, Timeout: 5 * time.Second,
			PermitWithoutStream: true}),
		grpc.WithInitialWindowSize(4<<20), grpc.WithInitialConnWindowSize(8<<20),
	)
}

// connectBackoffOption sets the time limit of a connection attempt, and the first and the longest
// pause after a failed attempt.
func connectBackoffOption(limit, first, later time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: limit,
		Backoff: backoff.Config{BaseDelay: first, Multiplier: 1.6, Jitter: 0.2, MaxDelay: later}})
}

// patientHandshake lets the handshake take long, as the master may be busy or the line slow. The
// deadline of each call still holds. Retries cannot replace this: each one begins a new handshake.
var patientHandshake = connectBackoffOption(time.Minute, spareEvery, spareEvery)

// DialMaster returns a connection to the master at addr (HOST:PORT). It connects on first use, and
// again after a failure. The master must show a certificate of id's cluster. The caller closes the
// connection. Streams to a master in this process bypass the network.
func (n Network) DialMaster(addr string, id *pki.Identity) (*grpc.ClientConn, error) {
	return n.dialMaster(addr, id)
}

// IsConnected reports whether conn is up, so that its server has shown the right certificate.
func IsConnected(conn *grpc.ClientConn) bool { return conn.GetState() == connectivity.Ready }

// Master returns the dial function for NewMasters. It differs from DialMaster in two ways. The
// handshake may take long, as thousands of processes may connect at once. And it retries slowly:
// Search replaces a failed connection anyway, and a spare connection is in no hurry.
func (n Network) Master(id *pki.Identity) func(addr string) (Conn, error) {
	return func(addr string) (Conn, error) {
		conn, err := n.dialMaster(addr, id, patientHandshake)
		if err == nil && n.Inside[addr] != nil {
			return ownConn{conn}, nil
		}
		return conn, err
	}
}

// Lane returns a function that connects a lane (package lane) to a master. For a master in this
// process, which needs no lane, the function fails with kind Unsupported.
func (n Network) Lane(id *pki.Identity) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if n.Inside[addr] != nil {
			return nil, lcfs.Errorf("open lane", lcfs.Unsupported, "the master is in this process")
		}
		raw, err := n.Dial(ctx, addr)
		if err != nil {
			return nil, lcfs.E("open lane", lcfs.Unavailable, err)
		}
		cfg := id.ClientTLS(lcfs.RoleMaster, "", pki.ProtoLane)
		cfg.DynamicRecordSizingDisabled = true // else a commit takes several writes at first
		conn := tls.Client(raw, cfg)
		if err := conn.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, lcfs.E("open lane", lcfs.Unavailable, err)
		}
		return conn, nil
	}
}

func (n Network) dialMaster(addr string, id *pki.Identity, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	config := func() *tls.Config { return id.ClientTLS(lcfs.RoleMaster, "") }
	opts := append(masterDialOptions(newTLS(config), n), more...)
	if master := n.Inside[addr]; master != nil {
		opts = append(opts, grpc.WithStreamInterceptor(func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn,
			method string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
			return master.NewStream(ctx, config(), method)
		}))
	}
	conn, err := grpc.NewClient("passthrough:///"+addr, opts...)
	if err != nil {
		return nil, lcfs.E("connect to master", lcfs.Invalid, err)
	}
	return conn, nil
}

// freshTLS gets its configuration anew for each connection, because certificates and the trusted
// authority change. It takes the server name from that configuration, not from the address.
type freshTLS struct {
	credentials.TransportCredentials
	config func() *tls.Config
}

func newTLS(config func() *tls.Config) freshTLS { return freshTLS{credentials.NewTLS(nil), config} }

func (f freshTLS) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	cfg := f.config()
	return credentials.NewTLS(cfg).ClientHandshake(ctx, cfg.ServerName, raw)
}

func (f freshTLS) Clone() credentials.TransportCredentials { return f }

// Enrol joins the cluster that made the token, with a fresh key. It tries the token's masters in
// turn, for up to 10 s each, and repeats that if none was ready. id is the wanted server id, "" for
// a client. addr and raftID are for masters only (wire.EnrolRequest). Enrol saves nothing: see
// pki.Identity.Save.
//
// Kinds: Unauthenticated, or the kind of the master's refusal (wrong role, token used or expired);
// Unavailable if no master answered, and then the token may still be good.
func (n Network) Enrol(ctx context.Context, t pki.Token, role lcfs.Role, id, addr, raftID string) (*pki.Identity,
	*wire.EnrolReply, error) {
	key, csr, err := pki.NewKeyAndCSR()
	if err != nil {
		return nil, nil, err
	}
	return n.join(ctx, t, key, &wire.EnrolRequest{Role: uint32(role), Id: id, Csr: csr, Addr: addr, RaftId: raftID})
}

// Rejoin is Enrol for a machine whose certificate has expired. The machine keeps its name.
func (n Network) Rejoin(ctx context.Context, t pki.Token, old *pki.Identity) (*pki.Identity, *wire.EnrolReply, error) {
	csr, err := old.CSR()
	if err != nil {
		return nil, nil, err
	}
	return n.join(ctx, t, old.Cert.PrivateKey.(crypto.Signer), &wire.EnrolRequest{Role: uint32(old.Role), Id: old.ID,
		Csr: csr, Ended: old.Cert.Leaf.Raw})
}

func (n Network) join(ctx context.Context, t pki.Token, key crypto.Signer, req *wire.EnrolRequest) (*pki.Identity,
	*wire.EnrolReply, error) {
	const op = "join"
	role := lcfs.Role(req.Role)
	req.Volumes = true
	if !pki.Admits(t.Role, role) {
		return nil, nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the token is for a %s, not for a %s", t.Role, role)
	}
	if time.Now().After(t.Expiry) {
		return nil, nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the token expired at %s",
			t.Expiry.Format(time.DateTime))
	}
	if t.Seat == [16]byte{} { // the repetitions below must not count as further uses
		t.Seat = pki.NewTokenSecret()
	}
	req.Secret, req.Seat = t.Secret[:], t.Seat[:]
	reply, err := askMasters(ctx, n, t, wire.EnrolmentClient.Enrol, req)
	if lcfs.KindOf(err) == lcfs.Unavailable { // the leader may have joined after the token was made
		if r, err := n.Precheck(ctx, t, nil); err == nil && len(r.Masters) > 0 {
			t.Masters = r.Masters
		}
	}
	for end := time.Now().Add(electionTime); lcfs.KindOf(err) == lcfs.Unavailable && ctx.Err() == nil &&
		time.Now().Before(end); {
		time.Sleep(electionTime / 20)
		reply, err = askMasters(ctx, n, t, wire.EnrolmentClient.Enrol, req)
	}
	if err != nil {
		return nil, nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	identity, err := pki.NewIdentity(key, reply.Certificate, reply.Ca)
	if err != nil {
		return nil, nil, err
	}
	if pki.Fingerprint(identity.CA) != t.CAFingerprint || identity.CID != t.CID || identity.Role != role {
		return nil, nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the certificate is not the one that the token promises")
	}
	return identity, reply, nil
}

// Precheck asks a master whether the token is good, and for the facts that a machine checks before
// it joins. The master tries to connect to the addresses in probe. The token stays unused. Kinds:
// as for Enrol.
func (n Network) Precheck(ctx context.Context, t pki.Token, probe []string) (*wire.PrecheckReply, error) {
	return askMasters(ctx, n, t, wire.EnrolmentClient.Precheck,
		&wire.PrecheckRequest{Secret: t.Secret[:], Seat: t.Seat[:], Probe: probe})
}

// enrolmentCall is a method of wire.EnrolmentClient.
type enrolmentCall[Q, R any] func(wire.EnrolmentClient, context.Context, Q, ...grpc.CallOption) (*R, error)

// askMasters asks each of the token's masters once, until one accepts or refuses the request. A
// wrong server at an address decides the error only if no master is reached.
func askMasters[Q, R any](ctx context.Context, n Network, t pki.Token, call enrolmentCall[Q, R], req Q) (*R, error) {
	var failures []error
	var stranger error
	anyReached := false
	for _, master := range t.Masters {
		reply, reached, err := askMaster(ctx, n, master, t.CAFingerprint, call, req)
		if err == nil {
			return reply, nil
		}
		if wire.IsWrongServer(err) {
			stranger = err
			continue
		}
		anyReached = anyReached || reached
		failures = append(failures, err)
		older := status.Code(err) == codes.Unimplemented
		isFinal := lcfs.KindOf(err) != lcfs.Unavailable && !older
		if isFinal || ctx.Err() != nil {
			break
		}
	}
	if stranger != nil && !anyReached {
		failures = append(failures, stranger)
	}
	if len(failures) == 0 {
		return nil, lcfs.Errorf("join", lcfs.Invalid, "the token names no master")
	}
	return nil, lcfs.E("join", lcfs.KindOf(failures[len(failures)-1]), errors.Join(failures...))
}

func askMaster[Q, R any](ctx context.Context, n Network, master string, ca [32]byte, call enrolmentCall[Q, R],
	req Q) (reply *R, reached bool, err error) {
	opts := masterDialOptions(newTLS(func() *tls.Config { return pki.EnrolTLS(ca) }), n)
	conn, err := grpc.NewClient("passthrough:///"+master, append(opts, patientHandshake)...)
	if err != nil {
		return nil, false, lcfs.E("connect to master", lcfs.Invalid, err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, enrolTimeout)
	defer cancel()
	reply, err = call(wire.NewEnrolmentClient(conn), ctx, req)
	return reply, IsConnected(conn), wire.FromStatus(err)
}

// ControlSocket is the name of a master's control socket in its data directory.
const ControlSocket = "control.sock"

// AdminCall is a method of wire.AdminClient, such as wire.AdminClient.Status.
type AdminCall[Q, R any] func(wire.AdminClient, context.Context, *Q, ...grpc.CallOption) (*R, error)

// DialLocal returns a connection to the control socket of a master on this machine. The socket's
// permissions are the only access check. The caller closes the connection.
func DialLocal(socket string) (*grpc.ClientConn, error) { return Network{}.DialControlSocket(socket) }

// DialControlSocket is DialLocal on this network.
func (n Network) DialControlSocket(socket string) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("unix:"+socket, masterDialOptions(insecure.NewCredentials(), n)...)
	if err != nil {
		return nil, lcfs.E("connect to master", lcfs.Invalid, err)
	}
	return conn, nil
}
