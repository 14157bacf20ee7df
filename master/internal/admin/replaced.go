package admin

import (
	"context"
	"encoding/json"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Replaced is the service on the control socket of a master that a restore has replaced. The master
// has closed its state, so the service only gives the reason.
type Replaced struct {
	wire.UnimplementedAdminServer
	Reason status.Reason // names the master as Server
}

// Refusal returns the reason as an error of kind Fenced.
func (r *Replaced) Refusal() error {
	return lcfs.Errorf("run master", lcfs.Fenced, "%s", r.Reason.What).WithRemedy("%s", r.Reason.Remedy)
}

// ServerOptions make a server refuse all calls but Status.
func (r *Replaced) ServerOptions() []grpc.ServerOption {
	refuseCall := func(ctx context.Context, q any, info *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
		if info.FullMethod == wire.Admin_Status_FullMethodName {
			return answer(ctx, q)
		}
		return nil, wire.ToStatus(r.Refusal())
	}
	refuseStream := func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
		return wire.ToStatus(r.Refusal())
	}
	return []grpc.ServerOption{grpc.UnaryInterceptor(refuseCall), grpc.StreamInterceptor(refuseStream)}
}

// Status answers with the JSON of a status.Cluster.
func (r *Replaced) Status(context.Context, *wire.StatusRequest) (*wire.StatusReply, error) {
	s := status.New()
	s.Health, s.Reasons = r.Reason.Health, []status.Reason{r.Reason}
	s.Leaderless = &status.Leaderless{Master: r.Reason.Server, IsReplaced: true}
	s.Chunks.Forget()
	b, err := json.Marshal(s)
	return &wire.StatusReply{Json: b}, wire.ToStatus(err)
}
