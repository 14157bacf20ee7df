package chunkservers

import (
	"context"
	"encoding/binary"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/client"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// PingServer checks that a chunkserver completes the handshake on its data port. An accepted
// connection alone would not show that the server works.
func (all *Servers) PingServer(id lcfs.ServerID) error {
	ctx, cancel := context.WithTimeout(all.term.Context(), probeTimeout)
	defer cancel()
	var row state.Server
	all.term.View(func(v *state.View) { row, _ = v.Server(id) })
	conn, err := all.cfg.Network.Dial(ctx, row.Addr)
	if err != nil {
		return lcfs.E("greet", lcfs.Unavailable, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	now := all.term.Now()
	ticket, secret := all.term.ServerKey(id, now).Ticket(pki.Ticket{Server: id, Role: lcfs.RoleChunkserver,
		Expiry: now.Add(time.Minute).UnixMilli()})
	_, err = wire.ConnectData(conn, all.term.CID, ticket, secret)
	return err
}

// Prove has a server show that its disk holds the replica p as committed; a whole replica stands
// for any shard. which is wire.LeavesProven or wire.LeavesAnew. Kinds: Corrupt, IO or NotFound if
// the replica is bad, missing or another shard; Unavailable.
func (all *Servers) Prove(c *state.Chunk, p state.Replica, which uint32) error {
	const op = "prove replica"
	if c.Wanted(all.term.Cluster().Settings) == 1 {
		// this may be the only replica that remains: a check some hours ago is not enough
		which = wire.LeavesAnew
	}
	ctx, cancel := context.WithTimeout(all.term.Context(), orderLife)
	defer cancel()
	d, err := all.peers.DescribeReplica(ctx, all.replicaForReading(c, p), which)
	switch {
	case err != nil:
		return err
	case d.Length != c.Length || merkle.RootOf(d.Tree, d.Leaves) != c.Root:
		return lcfs.Errorf(op, lcfs.Corrupt, "it has another root")
	case d.Form.Shard != erasure.Whole && d.Form != erasure.Form{Code: c.Code.Code, Shard: p.Shard}:
		return lcfs.Errorf(op, lcfs.Corrupt, "the server has the shard %s of the code %s instead",
			d.Form.Code.Name(d.Form.Shard), d.Form.Code)
	}
	return nil
}

// ParityRoots has a server verify its whole replica p and compute the chunk's parity under a code
// that fits. Kinds: as for Prove.
func (all *Servers) ParityRoots(c *state.Chunk, p state.Replica, code erasure.Code) (state.Code, error) {
	ctx, cancel := context.WithTimeout(all.term.Context(), orderLife)
	defer cancel()
	roots, err := all.peers.ParityRoots(ctx, all.replicaForReading(c, p), code)
	if err != nil {
		return state.Code{}, err
	}
	full := state.Code{Code: code}
	copy(full.Roots[:], roots)
	return full, nil
}

// CheckDecoding decodes some leaves of a chunk from these shards, as a mount would, and compares
// them with the committed hashes. Kinds: Corrupt, Unavailable.
func (all *Servers) CheckDecoding(c *state.Chunk, shards []state.Replica) error {
	ctx, cancel := context.WithTimeout(all.term.Context(), orderLife)
	defer cancel()
	return all.peers.CheckDecoding(ctx, all.describeChunk(c, shards))
}

// describeChunk returns a row with which to read a chunk from some of its replicas.
func (all *Servers) describeChunk(c *state.Chunk, sources []state.Replica) *wire.ChunkRow {
	row := &wire.ChunkRow{Id: uint64(c.ID), Header: c.Header[:], Length: c.Length, Synced: c.Synced, Root: c.Root[:],
		State: uint32(c.State), Code: codeToWire(c.Code)}
	for _, p := range sources {
		row.Replicas = append(row.Replicas, all.describeSource(c, p))
	}
	return row
}

// replicaForReading names a replica for this master's own requests.
func (all *Servers) replicaForReading(c *state.Chunk, p state.Replica) client.Replica {
	return client.Replica{Chunk: c.ID, Salt: binary.BigEndian.Uint32(saltOf(c)), Server: p.Server,
		Capability: all.readCapability(c, p)}
}

// readCapability returns a capability with which a server, or this master, can read a replica.
func (all *Servers) readCapability(c *state.Chunk, p state.Replica) []byte {
	now := all.term.Now()
	capability, _ := all.term.ServerKey(p.Server, now).Capability(pki.Capability{Server: p.Server, Header: c.Header,
		Epoch: p.Epoch,
		Ops:   pki.OpRead | pki.OpCopy, MaxLen: lcfs.MaxChunkSize, Expiry: now.Add(term.CapabilityLife).UnixMilli()})
	return capability
}
