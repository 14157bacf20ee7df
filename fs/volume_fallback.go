package fs

import (
	"context"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// Fallback fills dst from an offset of the closed chunk with this root, and then calls accept,
// which verifies dst and may change it. After an error of Kind Unavailable the volume tries again.
type Fallback func(ctx context.Context, root lcfs.Hash, off uint32, dst []byte, accept func([]byte) error) error

// planeWithFallback returns the dataPlane through which programs read.
func (v *Volume) planeWithFallback() dataPlane {
	if v.cfg.Fallback == nil {
		return dataPlane{Data: v.servers}
	}
	return dataPlane{v.servers, v}
}

// Read reads from the chunkservers, or else from the fallback.
func (d dataPlane) Read(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte,
	accept func([]byte) error) error {
	const op = "read the offsite copy"
	ofServers, v := d.Data.Read(ctx, row, off, dst, accept), d.fallbackOf
	if ofServers == nil || v == nil || ctx.Err() != nil || !needsFallback(row, ofServers) {
		return ofServers
	}
	id := lcfs.ChunkID(row.Id)
	v.db.DoubtChunk(id) // a fetch may have brought the chunk back
	err := v.cfg.Fallback(ctx, lcfs.Hash(row.Root), off, dst, accept)
	mayPass := lcfs.KindOf(err) == lcfs.Unavailable || ctx.Err() != nil
	// A chunk that has replicas may well be newer than the copies.
	if err != nil && !mayPass && (len(row.Replicas) == 0 || lcfs.KindOf(err) != lcfs.NotFound) {
		v.cfg.Log.Error("the offsite copy does not give a chunk", "chunk", id, "err", err)
	}
	switch {
	case err == nil:
		return nil
	case len(row.Replicas) > 0:
		return ofServers
	case mayPass:
		return err
	default: // not Corrupt, after which the reader would wait for a repair
		return &lcfs.Error{Op: op, Kind: lcfs.IO, Chunk: id, Err: err}
	}
}

// needsFallback reports whether the fallback may have a chunk, and a newer row is unlikely to help
// after this error of the chunkservers.
func needsFallback(row *wire.ChunkRow, err error) bool {
	isGood := func(r *wire.Replica) bool { return meta.ReplicaState(r.State) == meta.ReplicaGood }
	outdated := lcfs.KindOf(err) == lcfs.Unauthenticated && slices.ContainsFunc(row.Replicas, isGood)
	return !outdated && meta.ChunkState(row.State) == meta.ChunkClosed && len(row.Root) == len(lcfs.Hash{})
}
