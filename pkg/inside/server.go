package inside

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Config configures a Server. Its values should match those of the gRPC server on the network.
type Config struct {
	TLS         *tls.Config // demands a certificate, and issues no tickets
	Addr        net.Addr    // the peer address that handlers see
	MaxMessage  int         // bytes
	Interceptor grpc.StreamServerInterceptor
}

// Server serves streams from its own process. Server is safe for concurrent use once services are
// registered.
type Server struct {
	cfg     Config
	methods map[string]method
	ctx     context.Context // of all handlers
	stop    func()          // ends ctx

	mu      sync.Mutex
	ended   bool           // no new handler starts
	running sync.WaitGroup // handlers
}

type method struct {
	serve   grpc.StreamHandler
	service any
}

// NewServer returns a server without services.
func NewServer(cfg Config) *Server {
	s := &Server{cfg: cfg, methods: map[string]method{}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// RegisterService adds the streams of a service. Its other calls need a network.
func (s *Server) RegisterService(d *grpc.ServiceDesc, service any) {
	for _, m := range d.Streams {
		s.methods["/"+d.ServiceName+"/"+m.StreamName] = method{m.Handler, service}
	}
}

// Stop ends the contexts of all handlers.
func (s *Server) Stop() { s.stop() }

// GracefulStop refuses new streams, and waits until all handlers have returned.
func (s *Server) GracefulStop() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.running.Wait()
}

// NewStream opens a stream to the named method, and authenticates with the TLS configuration
// caller. The stream ends with ctx.
func (s *Server) NewStream(ctx context.Context, caller *tls.Config, name string) (grpc.ClientStream, error) {
	m, ok := s.methods[name]
	if !ok {
		return nil, status.Errorf(codes.Unimplemented, "there is no stream %s", name)
	}
	who, err := handshakeInMemory(ctx, caller, s.cfg.TLS)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil, status.Error(codes.Unavailable, "the server has ended")
	}
	serving, cancel := context.WithCancel(peer.NewContext(s.ctx, &peer.Peer{Addr: s.cfg.Addr, AuthInfo: who}))
	up, down := newQueue(s.cfg.MaxMessage), newQueue(s.cfg.MaxMessage)
	forget := context.AfterFunc(ctx, func() {
		down.abort(status.FromContextError(ctx.Err()).Err())
		cancel()
	})
	context.AfterFunc(serving, func() { up.abort(status.FromContextError(serving.Err()).Err()) })
	s.running.Go(func() {
		defer forget()
		defer cancel()
		down.end(errorForCaller(s.cfg.Interceptor(m.service, newStreamEnd(serving, up, down),
			&grpc.StreamServerInfo{FullMethod: name, IsClientStream: true, IsServerStream: true}, m.serve)))
	})
	return newStreamEnd(ctx, down, up), nil
}

// errorForCaller returns the error that the caller receives after a handler has returned err.
func errorForCaller(err error) error {
	if err == nil {
		return io.EOF
	}
	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(err)
	}
	return s.Err()
}

// handshakeInMemory runs a TLS handshake in memory, so both ends check each other's certificates.
// The error is a gRPC status.
func handshakeInMemory(ctx context.Context, caller, server *tls.Config) (who credentials.TLSInfo, err error) {
	here, there := net.Pipe()
	answering, refused := tls.Server(there, server), make(chan error, 1)
	go func() { refused <- answering.HandshakeContext(ctx) }()
	err = tls.Client(here, caller).HandshakeContext(ctx)
	here.Close() // the server has read everything, unless the handshake failed
	no := <-refused
	there.Close()
	switch why, ours := err.(*lcfs.Error); {
	case ours: // the caller refuses the server
		return who, wire.ToStatus(why)
	case err == nil:
		err = no
	}
	if err != nil {
		return who, status.Errorf(codes.Unavailable, "connect: %v", err)
	}
	return credentials.TLSInfo{State: answering.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}
