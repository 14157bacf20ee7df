package client

import (
	"context"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// ReadParity reads from one parity shard, at an offset in that shard, and does not verify the
// bytes. Kinds: as for ReadReplica; Corrupt if the replica is not this shard.
func (d *Data) ReadParity(ctx context.Context, r Replica, form erasure.Form, off uint32, dst []byte) error {
	return d.readTimed(ctx, r, wire.Frame{Op: wire.OpReadParity, Offset: off, Form: form}, dst)
}

// readTimed sends a request for len(dst) bytes, and notes how long the server takes.
func (d *Data) readTimed(ctx context.Context, r Replica, f wire.Frame, dst []byte) error {
	start := time.Now()
	d.countRead(r.Server, 1, 0)
	f.Chunk, f.Salt, f.Count = r.Chunk, r.Salt, uint32(len(dst))
	_, _, err := d.request(ctx, r, f, dst, readSilence)
	took := time.Since(start)
	if err != nil {
		took = 0
	}
	d.countRead(r.Server, -1, took)
	return err
}

// ParityRoots makes a server read and verify its whole replica, and returns the roots of the parity
// shards that the chunk would have under a code. Kinds: as for Read.
func (d *Data) ParityRoots(ctx context.Context, r Replica, code erasure.Code) ([]lcfs.Hash, error) {
	f := wire.Frame{Op: wire.OpParityRoots, Chunk: r.Chunk, Salt: r.Salt, Form: erasure.Form{Code: code}}
	_, b, err := d.request(ctx, r, f, nil, leavesSilence)
	if err != nil {
		return nil, err
	}
	if len(b) != 32*int(code.Parity) {
		return nil, &lcfs.Error{Op: "compute parity", Kind: lcfs.Corrupt, Chunk: r.Chunk, Server: r.Server}
	}
	return parseHashes(b), nil
}

func parseHashes(b []byte) []lcfs.Hash {
	list := make([]lcfs.Hash, len(b)/32)
	for i := range list {
		list[i] = lcfs.Hash(b[32*i:])
	}
	return list
}
