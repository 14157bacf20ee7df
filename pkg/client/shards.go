package client

import (
	"context"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// ReadParity reads from one parity shard, at an offset in that shard, and does not verify the
// bytes. Kinds: as for ReadReplica; Corrupt if the replica is not this shard.
func (d *Data) ReadParity(ctx context.Context, r Replica, form erasure.Form, off uint32, dst []byte) error {
	return d.readBytes(ctx, r, wire.Frame{Op: wire.OpReadParity, Offset: off, Form: form}, dst, nil)
}

// ParityRoots makes a server read and verify its whole replica, and returns the roots of the parity
// shards that the chunk would have under a code. Kinds: as for Read.
func (d *Data) ParityRoots(ctx context.Context, r Replica, code erasure.Code) ([]lcfs.Hash, error) {
	f := wire.Frame{Op: wire.OpParityRoots, Form: erasure.Form{Code: code}}
	q := request{Replica: r, frame: f, quiet: leavesSilence}
	if err := d.runRequest(ctx, &q); err != nil {
		return nil, err
	}
	if len(q.payload) != 32*int(code.Parity) {
		return nil, &lcfs.Error{Op: "compute parity", Kind: lcfs.Corrupt, Chunk: r.Chunk, Server: r.Server}
	}
	return parseHashes(q.payload), nil
}

func parseHashes(b []byte) []lcfs.Hash {
	list := make([]lcfs.Hash, len(b)/32)
	for i := range list {
		list[i] = lcfs.Hash(b[32*i:])
	}
	return list
}
