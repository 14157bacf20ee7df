package wire

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	leftKey   = "lcfs-left"
	leaderKey = "lcfs-leader"
	goneKey   = "lcfs-gone"
)

// SayLeader sends the leader's address to the peer of a stream; "" if it is unknown. A master that
// does not lead calls it before it sends anything else.
func SayLeader(s grpc.ServerStream, addr string) {
	_ = s.SetHeader(metadata.Pairs(leaderKey, addr)) // fails if the stream has ended
}

// SaidLeader returns the address from SayLeader. Call it after Recv has returned. refused is false
// if the master did not call SayLeader.
func SaidLeader(s grpc.ClientStream) (addr string, refused bool) {
	header, _ := s.Header()
	if said := header.Get(leaderKey); len(said) > 0 {
		return said[0], true
	}
	return "", false
}

// SayGone returns a context whose streams tell a master that the master at addr was unreachable. If
// addr is the receiver's leader, the receiver can expect an election soon.
func SayGone(ctx context.Context, addr string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, goneKey, addr)
}

// SaidGone returns the address from SayGone, or "".
func SaidGone(s grpc.ServerStream) string {
	if said := metadata.ValueFromIncomingContext(s.Context(), goneKey); len(said) > 0 {
		return said[0]
	}
	return ""
}

// SayLeft tells the peer of a refused stream that the cluster has removed the peer for good. Only
// the leader may call it: another master's state may be out of date.
func SayLeft(s grpc.ServerStream) { s.SetTrailer(metadata.Pairs(leftKey, "1")) }

// SaidLeft reports whether the leader called SayLeft. Call it after Recv has failed.
func SaidLeft(s grpc.ClientStream) bool { return len(s.Trailer().Get(leftKey)) > 0 }
