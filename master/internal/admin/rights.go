package admin

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"lcfs/master/internal/access"
	"lcfs/master/internal/local"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// openToMembers lists the calls that chunkservers and clients may make. They may not delete
// snapshots or change the schedule, since snapshots are the last defence after a client was broken
// into.
var openToMembers = map[string]bool{
	wire.Admin_Status_FullMethodName:        true,
	wire.Admin_Events_FullMethodName:        true,
	wire.Admin_ShareNote_FullMethodName:     true, // see findCallersServer
	wire.Admin_ListSnapshots_FullMethodName: true,
	wire.Admin_TakeSnapshot_FullMethodName:  true, // see checkMayTakeSnapshot

	// see answerClient
	wire.Admin_OpenInvitation_FullMethodName:   true,
	wire.Admin_AwaitGuest_FullMethodName:       true,
	wire.Admin_CloseInvitation_FullMethodName:  true,
	wire.Admin_AnswerInvitation_FullMethodName: true,
}

// openToFurtherVolumes lists the calls that the clients of further volumes may make. Each takes the
// volume from the caller's name before any forwarding, since the leader trusts other masters.
var openToFurtherVolumes = map[string]bool{
	wire.Admin_ListSnapshots_FullMethodName:    true,
	wire.Admin_TakeSnapshot_FullMethodName:     true,
	wire.Admin_Status_FullMethodName:           true,
	wire.Admin_OpenInvitation_FullMethodName:   true,
	wire.Admin_AwaitGuest_FullMethodName:       true,
	wire.Admin_CloseInvitation_FullMethodName:  true,
	wire.Admin_AnswerInvitation_FullMethodName: true,
}

// findCallersVolume returns the only volume that the caller may see. confined is false for the
// operator and for other masters.
func (s *Service) findCallersVolume(ctx context.Context) (n lcfs.VolumeNumber, confined bool) {
	role, id, _ := wire.Peer(ctx) // checkRight refuses callers without a certificate
	return lcfs.VolumeOfClient(id), !s.Local && role != lcfs.RoleMaster
}

// confineToCaller returns the field volume of a request. A member cannot choose it.
func (s *Service) confineToCaller(ctx context.Context, asked *uint32) *uint32 {
	if n, confined := s.findCallersVolume(ctx); confined {
		return new(uint32(n))
	}
	return asked
}

// identifyTaker returns who asks for a snapshot, and notes that in the request for the leader.
func (s *Service) identifyTaker(ctx context.Context, r *wire.TakeSnapshotRequest) snapshots.Taker {
	if role, id, _ := wire.Peer(ctx); s.Local {
		r.Client = new("")
	} else if role != lcfs.RoleMaster {
		r.Client = &id
	}
	return snapshots.Taker{IsOperator: r.GetClient() == "", Client: state.CleanText(r.GetClient())}
}

// InterceptCall is a gRPC interceptor that checks the caller's right to make a call of the Admin
// service. It passes the calls of other services. Every server but the control socket's needs it.
func (s *Service) InterceptCall(ctx context.Context, q any, info *grpc.UnaryServerInfo,
	answer grpc.UnaryHandler) (any, error) {
	if err := s.checkRight(ctx, info.FullMethod); err != nil {
		return nil, wire.ToStatus(err)
	}
	return answer(ctx, q)
}

// InterceptStream is InterceptCall for streams.
func (s *Service) InterceptStream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo,
	serve grpc.StreamHandler) error {
	if err := s.checkRight(stream.Context(), info.FullMethod); err != nil {
		return wire.ToStatus(err)
	}
	return serve(service, stream)
}

func (s *Service) checkRight(ctx context.Context, method string) error {
	if !strings.HasPrefix(method, "/"+wire.Admin_ServiceDesc.ServiceName+"/") {
		return nil
	}
	role, id, err := wire.Peer(ctx)
	switch {
	case err != nil:
	case role == lcfs.RoleMaster:
	case lcfs.VolumeOfClient(id) != lcfs.FirstVolume && !openToFurtherVolumes[method]:
		err = lcfs.Errorf("administrate", lcfs.AccessDenied,
			"this concerns the whole cluster, and this machine is a member of one volume").
			WithRemedy("ask the cluster's operator")
	case !openToMembers[method]:
		err = lcfs.Errorf("administrate", lcfs.AccessDenied,
			"%s %s may not do that: use the control socket of a master", role, id)
	case method == wire.Admin_TakeSnapshot_FullMethodName:
		s.Self.State.View(func(v *state.View) { err = checkMayTakeSnapshot(v, role, id) })
	case role == lcfs.RoleChunkserver:
		s.Self.State.View(func(v *state.View) { err = refuseShutOutMachine(v, lcfs.ServerID(id)) })
	}
	return err
}

// refuseShutOutMachine refuses a chunkserver whose machine's client is shut out. The chunkserver
// goes on serving, as it may have the only replica of a chunk. Kind AccessDenied.
func refuseShutOutMachine(v *state.View, server lcfs.ServerID) error {
	client := access.ClientOf(v, server)
	if row, _ := v.Server(client); row.State != state.ServerLeft {
		return nil
	}
	return lcfs.Errorf("administrate", lcfs.AccessDenied,
		"the machine of %s was taken out of the volume (%s): run this on a master", server, client)
}

// checkMayTakeSnapshot says whether a member may take a snapshot. The masters never drop such a
// snapshot, so it can fill the disks. A client must have shown a key. A chunkserver's certificate
// never counts. Kinds: AccessDenied, NotFound.
func checkMayTakeSnapshot(v *state.View, role lcfs.Role, id string) error {
	const op = "take a snapshot"
	if _, formatted := v.In(lcfs.VolumeOfClient(id)).Keyring(); !formatted {
		return lcfs.Errorf(op, lcfs.NotFound, "there is no volume yet").WithRemedy("the first mount makes it")
	}
	if role != lcfs.RoleClient || !access.HasShownKey(v, id) {
		return lcfs.Errorf(op, lcfs.AccessDenied,
			"this machine has not shown a key of the volume").WithRemedy(remedyForTakers)
	}
	return CheckWriter(v, id)
}

const remedyForTakers = "run this on a master, or on a machine that mounts with a key that may write"

// CheckWriter refuses a machine on which no member may change the volume. If the volume has
// read-only members, it also refuses a machine that has not mounted yet. Kind AccessDenied.
func CheckWriter(v *state.View, machine string) error {
	v = v.In(lcfs.VolumeOfClient(machine))
	row, _ := v.Keyring()
	k, err := keys.ParseKeyring(row.Data)
	if err != nil || !slices.ContainsFunc(k.Slots(), keys.Slot.OnlyReads) {
		return nil // there is no volume yet, or all members may write
	}
	for _, visit := range v.LastMounts() {
		if s, ok := k.Member(visit.MemberKey); ok && !s.OnlyReads() && visit.Client == machine {
			return nil
		}
	}
	return lcfs.Errorf("take a snapshot", lcfs.AccessDenied,
		"this machine may only read, or has not mounted the volume yet").WithRemedy(remedyForTakers)
}

const maxSocketPath = 107 // unix(7)

// ListenLocal opens the control socket with mode 0600. If the path is too long for a socket, it
// logs a warning and returns nil.
func ListenLocal(self *local.Master) (net.Listener, error) {
	const op = "open control socket"
	path := self.Dir.File(client.ControlSocket)
	if len(path) > maxSocketPath {
		self.Log.Warn("no control socket: its path would be too long", "path", path)
		return nil, nil
	}
	if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	l, err := self.Network.ListenService("unix", path)
	if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	if _, hasFile := l.(*net.UnixListener); !hasFile { // a network in memory
		return l, nil
	}
	if err := os.Chmod(path, 0o600); err != nil { // until then, the directory's mode keeps other users out
		l.Close()
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	return l, nil
}
