package admin

import (
	"context"

	"google.golang.org/grpc"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// ListLostChunks returns a page of the chunks that are needed and cannot be read.
func (s *Service) ListLostChunks(ctx context.Context, r *wire.LostChunksRequest) (*wire.LostChunksReply, error) {
	return askLeader(ctx, s, wire.AdminClient.ListLostChunks, r, func(l *Leader) (*wire.LostChunksReply, error) {
		page, err := l.Replicas.Refiller.ListLost(lcfs.ChunkID(r.After))
		yielding, _ := l.Snapshots.CountYielding()
		room := &wire.RefillRoom{Needed: page.Needed, Snapshots: uint32(yielding)}
		room.Free, room.Spare = l.Replicas.Refiller.Room()
		reply := &wire.LostChunksReply{Next: uint64(page.Next), Mending: l.Replicas.MayMendLostChunks(), Room: room}
		for i := range page.Lost {
			c := &page.Lost[i]
			reply.Chunks = append(reply.Chunks,
				&wire.LostChunk{Id: uint64(c.ID), Length: c.Length, Root: c.Root[:], HasFiles: c.Live > 0,
					OnlyForBackups: c.IsHeld()})
		}
		return reply, err
	})
}

// RefillChunk places new replicas of a lost chunk, for the caller to write. The chunk is the
// caller's for as long as the call lasts.
func (s *Service) RefillChunk(r *wire.RefillRequest, stream grpc.ServerStreamingServer[wire.RefillProgress]) error {
	return relayToLeader(stream.Context(), s, wire.AdminClient.RefillChunk, r, stream.Send,
		func(l *Leader, send func(*wire.RefillProgress) error) error {
			offer := func(c *state.Chunk, placed []state.Replica) error {
				return send(&wire.RefillProgress{Row: l.grantRefill(c, placed), Servers: l.Servers.ListForOperator()})
			}
			err := l.Replicas.Refiller.Refill(stream.Context(), lcfs.ChunkID(r.Chunk), r.BytesLeft, offer)
			if err != nil {
				return err
			}
			return send(&wire.RefillProgress{Done: true})
		})
}

// ConfirmRefill says that the caller of RefillChunk has written and synced the replicas.
func (s *Service) ConfirmRefill(ctx context.Context, r *wire.RefillRequest) (*wire.ConfirmRefillReply, error) {
	return askLeader(ctx, s, wire.AdminClient.ConfirmRefill, r, func(l *Leader) (*wire.ConfirmRefillReply, error) {
		return &wire.ConfirmRefillReply{}, l.Replicas.Refiller.Confirm(lcfs.ChunkID(r.Chunk))
	})
}

// grantRefill returns the row with which client.Data.Open writes the placed replicas.
func (l *Leader) grantRefill(c *state.Chunk, placed []state.Replica) *wire.ChunkRow {
	row, now := &wire.ChunkRow{Id: uint64(c.ID), Header: c.Header[:]}, l.Term.Now()
	for _, p := range placed {
		capability, key := l.Term.ServerKey(p.Server, now).Capability(pki.Capability{Server: p.Server, Header: c.Header,
			Epoch: p.Epoch, Ops: pki.OpAppend | pki.OpSync | pki.OpReplace, MaxLen: int64(c.Length),
			Expiry: now.Add(term.CapabilityLife).UnixMilli()})
		row.Replicas = append(row.Replicas, &wire.Replica{Server: string(p.Server), Epoch: uint64(p.Epoch),
			State: uint32(meta.ReplicaWriting), Capability: capability, ReceiptKey: key[:]})
	}
	return row
}
