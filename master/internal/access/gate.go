package access

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	checkEvery    = time.Second // between two rounds of Watch
	checkAllEvery = 30          // rounds after which Watch checks all connections, changed or not
)

// Gate admits members of the cluster and keeps a list of their connections. It is safe for
// concurrent use.
type Gate struct {
	self  *local.Master
	leads func() bool

	mu    sync.Mutex
	all   map[*connection]struct{}
	shown map[string]*memberCerts // by the path of the URI in the certificate
}

type connection struct {
	cert     *x509.Certificate
	admitted func() error // returns why the connection must end, or nil
	always   bool         // admitted depends on more than the rows of servers and the authority
	end      func(error)
}

// memberCerts has the certificates of a connected member.
type memberCerts struct {
	cert        *x509.Certificate // the last one
	all         map[[32]byte]bool // pki.Fingerprint of each one that the member has shown or received
	connections int
}

// NewGate returns a gate without connections. leads reports whether this master leads.
func NewGate(self *local.Master, leads func() bool) *Gate {
	return &Gate{self: self, leads: leads, all: map[*connection]struct{}{}, shown: map[string]*memberCerts{}}
}

// CheckMember refuses the holder of a certificate if it has left the cluster, or if its volume is
// gone. Kind Unauthenticated; Unavailable if only the leader can tell.
//
// A name without a row passes, and the service decides what it may do. After a restore, a server
// may have joined later than the backup; and a new master knows no server yet.
func (g *Gate) CheckMember(role lcfs.Role, id string) error {
	const op = "identify peer"
	s, known := g.self.Server(lcfs.ServerID(id))
	if role == lcfs.RoleClient { // a client has a row only if it was shut out
		if known && s.State == state.ServerLeft {
			return lcfs.Errorf(op, lcfs.Unauthenticated, "this machine was taken out of the volume (%s)", id)
		}
		return g.checkVolume(id)
	}
	if known && (s.State == state.ServerLeft || s.Role != role) { // older releases reused names across roles
		return lcfs.Errorf(op, lcfs.Unauthenticated, "%s has left the cluster for good", id).
			WithRemedy("if its whole machine is out, 'sudo lcfs cluster leave' there lets it start over; " +
				"otherwise see 'Replace one server' in docs/12-repair.md")
	}
	return nil
}

// newAdmissionCheck returns a function that says whether a connection with cert may stay. The
// function verifies cert again whenever this master's identity has changed, so that a connection of
// a former authority ends. Then it calls check.
func (g *Gate) newAdmissionCheck(cert *x509.Certificate, check func() error) func() error {
	var verifiedBy atomic.Pointer[pki.Identity]
	return func() error {
		if now := g.self.Dir.Identity.Current(); verifiedBy.Load() != now {
			if now.Trusts(cert, x509.ExtKeyUsageClientAuth) != nil {
				return lcfs.Errorf("identify peer", lcfs.Unavailable,
					"the caller's certificate counts no longer: connect again with the new one")
			}
			verifiedBy.Store(now)
		}
		return check()
	}
}

// InterceptCall is a gRPC interceptor that refuses calls of former members. A former master may
// still ask for the lineage, as it learns in no other way that a restore has replaced it.
func (g *Gate) InterceptCall(ctx context.Context, q any, info *grpc.UnaryServerInfo,
	answer grpc.UnaryHandler) (any, error) {
	role, id, err := wire.Peer(ctx)
	isOpenToFormer := role == lcfs.RoleMaster && info.FullMethod == wire.Admin_GetLineage_FullMethodName
	if err == nil && !isOpenToFormer {
		admitted := g.newAdmissionCheck(wire.PeerCertificate(ctx), func() error { return g.CheckMember(role, id) })
		if err := admitted(); err != nil {
			return nil, wire.ToStatus(err)
		}
	}
	return answer(ctx, q) // each service refuses callers without a certificate
}

// InterceptStream is a gRPC interceptor that refuses streams of former members. It also ends a
// stream when its caller leaves the cluster.
func (g *Gate) InterceptStream(service any, s grpc.ServerStream, _ *grpc.StreamServerInfo,
	serve grpc.StreamHandler) error {
	role, id, err := wire.Peer(s.Context())
	if err != nil {
		return serve(service, s)
	}
	ctx, cancel := context.WithCancelCause(s.Context())
	defer cancel(nil)
	cert := wire.PeerCertificate(s.Context())
	leave, err := g.addConnection(&connection{cert: cert,
		admitted: g.newAdmissionCheck(cert, func() error { return g.CheckMember(role, id) }), end: cancel})
	if err != nil {
		if lcfs.KindOf(err) == lcfs.Unauthenticated && g.leads() {
			wire.SayLeft(s)
		}
		return wire.ToStatus(err)
	}
	defer leave()
	err = serve(service, memberStream{s, ctx})
	if why, ok := context.Cause(ctx).(*lcfs.Error); ok {
		return wire.ToStatus(why)
	}
	return err
}

// memberStream has a context that ends when the peer is no longer admitted.
type memberStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s memberStream) Context() context.Context { return s.ctx }

func (s memberStream) SendMsg(m any) error {
	if s.ctx.Err() != nil {
		return wire.ToStatus(lcfs.E("send", lcfs.Interrupted, context.Cause(s.ctx)))
	}
	return s.ServerStream.SendMsg(m)
}

// AdmitConn admits a connection outside gRPC if check returns nil. Watch repeats check every
// second, and closes the connection when check fails. The caller must close the connection that
// AdmitConn returns.
func (g *Gate) AdmitConn(conn net.Conn, cert *x509.Certificate, check func() error) (net.Conn, error) {
	leave, err := g.addConnection(&connection{cert: cert, admitted: g.newAdmissionCheck(cert, check), always: true,
		end: func(error) { conn.Close() }})
	if err != nil {
		return nil, err
	}
	return memberConn{conn, leave}, nil
}

// memberConn leaves the gate's list when it is closed.
type memberConn struct {
	net.Conn
	leave func()
}

func (c memberConn) Close() error {
	c.leave()
	return c.Conn.Close()
}

// addConnection lists a connection until leave is called. It fails if the connection is not
// admitted.
func (g *Gate) addConnection(who *connection) (leave func(), err error) {
	name := who.cert.URIs[0].Path
	g.mu.Lock()
	// list the connection before checking it, or Watch could miss a change in between
	g.all[who] = struct{}{}
	if g.shown[name] == nil {
		g.shown[name] = &memberCerts{all: map[[32]byte]bool{}}
	}
	g.shown[name].connections++
	g.mu.Unlock()
	g.noteShownCert(who.cert)
	leave = sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.all, who)
		if g.shown[name].connections--; g.shown[name].connections == 0 {
			delete(g.shown, name)
		}
	})
	if err := who.admitted(); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// noteShownCert records a certificate of a member that may be connected already with an older one.
func (g *Gate) noteShownCert(cert *x509.Certificate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shown[cert.URIs[0].Path]; s != nil {
		s.cert, s.all[pki.Fingerprint(cert)] = cert, true
	}
}

// noteIssuedCert records the next certificate (DER) of a member, which has yet to show it.
func (g *Gate) noteIssuedCert(cert *x509.Certificate, next []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shown[cert.URIs[0].Path]; s != nil {
		s.all[sha256.Sum256(next)] = true
	}
}

// Certificate describes the certificates of a connected member. It returns the zero value for any
// other.
func (g *Gate) Certificate(role lcfs.Role, id string) status.Certificate {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shown["/"+role.String()+"/"+id]; s != nil && s.cert != nil {
		return status.NewCertificate(s.cert, slices.Collect(maps.Keys(s.all)))
	}
	return status.Certificate{}
}

// Watch ends the connections of members that have left the cluster, until ctx ends. There may be
// thousands of mounts and chunkservers, so Watch checks them only when the servers or the authority
// have changed, and every checkAllEvery rounds.
func (g *Gate) Watch(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(checkEvery)
	defer tick.Stop()
	var servers []state.Server // as of the last round; each change makes a new slice
	var own *pki.Identity
	for round := 0; ; round++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now, identity := g.self.Servers(), g.self.Dir.Identity.Current()
		changed := !sameSlice(now, servers) || own != identity || round%checkAllEvery == 0
		servers, own = now, identity
		g.mu.Lock()
		var some []*connection
		for who := range g.all {
			if changed || who.always {
				some = append(some, who)
			}
		}
		g.mu.Unlock()
		for _, who := range some {
			if err := who.admitted(); err != nil {
				who.end(err)
			}
		}
	}
}

func sameSlice(a, b []state.Server) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }
