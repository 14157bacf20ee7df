package csi

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
)

// maxCalls limits the requests in progress. They pile up while the mount waits for its masters.
const maxCalls = 1024

// Config describes a driver.
type Config struct {
	Dir     string // absolute; its parent exists
	Name    string
	Version string

	Controller bool   // serve the controller's requests
	NodeID     string // "": serve no requests of a node

	// These concern a node.
	GroupPolicy GroupPolicy // of a volume that names none; an existing directory has Never
	Allowed     Allowed

	// ParseRules reads the parameters of a new volume. It sets no quota of bytes.
	ParseRules func(parameters map[string]string) (fs.ProjectChange, error)
	Log        *slog.Logger
	Fault      *fault.Set
}

// ErrServed means that another process answers at the socket.
var ErrServed = errors.New("another process answers there")

// Listen creates a socket that only this user can reach, in place of that of a dead driver. It sets
// the umask of the process to 0, as copies need.
func Listen(socket string) (net.Listener, error) {
	if info, err := os.Lstat(socket); err == nil {
		if info.Mode().Type() != os.ModeSocket {
			return nil, errors.New("a file that is no socket has this name")
		}
		if c, err := net.DialTimeout("unix", socket, time.Second); err == nil {
			c.Close()
			return nil, ErrServed
		}
		_ = os.Remove(socket) // otherwise Listen fails
	}
	unix.Umask(0o177)
	defer unix.Umask(0)
	return net.Listen("unix", socket)
}

// Serve answers requests until ctx ends, and closes l.
func Serve(ctx context.Context, l net.Listener, c Config) error {
	s := store{dir: c.Dir, driver: c.Name}
	server := grpc.NewServer(grpc.UnaryInterceptor(newInterceptor(c.Log)))
	spec.RegisterIdentityServer(server, &identity{Config: c})
	if c.Controller {
		ctl := newController(ctx, c, s)
		spec.RegisterControllerServer(server, ctl)
		go ctl.runSweeper(ctx)
	}
	if c.NodeID != "" {
		spec.RegisterNodeServer(server, &node{id: c.NodeID, store: s, log: c.Log, policy: c.GroupPolicy,
			allowed: c.Allowed})
	}
	defer context.AfterFunc(ctx, server.Stop)()
	if err := server.Serve(l); ctx.Err() == nil {
		return err
	}
	return nil
}

// newInterceptor limits the requests, gives each error its code, and logs it. It never logs a
// request, which may hold secrets.
func newInterceptor(log *slog.Logger) grpc.UnaryServerInterceptor {
	calls := make(chan struct{}, maxCalls)
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		select {
		case calls <- struct{}{}:
			defer func() { <-calls }()
		default:
			return nil, status.Errorf(codes.Unavailable, "%d requests wait for the mount; see 'lcfs status'", maxCalls)
		}
		answer, err := handle(ctx, request)
		if err == nil {
			log.Debug("request answered", "call", path.Base(info.FullMethod))
			return answer, nil
		}
		s := statusOf(err)
		log.Warn("request failed", "call", path.Base(info.FullMethod), "code", s.Code(), "err", s.Message())
		return nil, s.Err()
	}
}

// statusOf chooses the code for an error of the mount. A missing file is never NotFound here: that
// code says that a volume is gone, and only the store can tell.
func statusOf(err error) *status.Status {
	if s, ok := status.FromError(err); ok {
		return s
	}
	code := codes.Internal
	switch kind := lcfs.KindOf(err); {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err)
	case errors.Is(err, daemon.ErrNotMounted), errors.Is(err, daemon.ErrNoAnswer), errors.Is(err, unix.ENOTCONN),
		kind == lcfs.Unavailable, kind == lcfs.Unknown, kind == lcfs.Fenced:
		code = codes.Unavailable
	case errors.Is(err, daemon.ErrOlder), errors.Is(err, treecopy.ErrLacking), errors.Is(err, unix.EROFS),
		kind == lcfs.Unsupported:
		code = codes.FailedPrecondition
	case kind == lcfs.NotPermitted:
		code = codes.PermissionDenied
	case kind == lcfs.Quota, kind == lcfs.NoSpace, kind == lcfs.Limit:
		code = codes.ResourceExhausted
	}
	return status.New(code, err.Error())
}

// identity is the service that describes the driver.
type identity struct {
	spec.UnimplementedIdentityServer
	Config
}

func (i *identity) GetPluginInfo(context.Context, *spec.GetPluginInfoRequest) (*spec.GetPluginInfoResponse, error) {
	return &spec.GetPluginInfoResponse{Name: i.Name, VendorVersion: i.Version}, nil
}

// GetPluginCapabilities describes the driver as a whole. The specification wants the same answer
// from a process that serves only a node.
func (i *identity) GetPluginCapabilities(context.Context,
	*spec.GetPluginCapabilitiesRequest) (*spec.GetPluginCapabilitiesResponse, error) {
	return &spec.GetPluginCapabilitiesResponse{Capabilities: []*spec.PluginCapability{
		{Type: &spec.PluginCapability_Service_{Service: &spec.PluginCapability_Service{
			Type: spec.PluginCapability_Service_CONTROLLER_SERVICE}}},
		{Type: &spec.PluginCapability_VolumeExpansion_{VolumeExpansion: &spec.PluginCapability_VolumeExpansion{
			Type: spec.PluginCapability_VolumeExpansion_ONLINE}}},
	}}, nil
}

// Probe reports whether the mount is there. It never fails, because a restart of the driver would
// not bring the mount back.
func (i *identity) Probe(context.Context, *spec.ProbeRequest) (*spec.ProbeResponse, error) {
	return &spec.ProbeResponse{Ready: wrapperspb.Bool(CheckDir(i.Dir) == nil)}, nil
}
