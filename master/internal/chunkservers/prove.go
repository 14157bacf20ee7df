package chunkservers

import (
	"context"
	"encoding/binary"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/client"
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

// Prove has a server show that its disk holds the chunk as committed. which is wire.LeavesProven or
// wire.LeavesAnew. Kinds: Corrupt, IO or NotFound if the replica is bad or missing; Unavailable.
func (all *Servers) Prove(c *state.Chunk, p state.Replica, which uint32) error {
	if all.term.Cluster().Settings.Replicas == 1 {
		// this may be the only replica that remains: a check some hours ago is not enough
		which = wire.LeavesAnew
	}
	s := salt(c)
	from := client.Replica{Chunk: c.ID, Salt: binary.BigEndian.Uint32(s), Server: p.Server,
		Capability: all.readCapability(c, p)}
	ctx, cancel := context.WithTimeout(all.term.Context(), orderLife)
	defer cancel()
	tree, length, leaves, err := all.peers.ReplicaLeaves(ctx, from, which)
	if err == nil && (length != c.Length || merkle.RootOf(tree, leaves) != c.Root) {
		err = lcfs.Errorf("prove replica", lcfs.Corrupt, "it has another root")
	}
	return err
}

// readCapability returns a capability with which a server, or this master, can read a replica.
func (all *Servers) readCapability(c *state.Chunk, p state.Replica) []byte {
	now := all.term.Now()
	capability, _ := all.term.ServerKey(p.Server, now).Capability(pki.Capability{Server: p.Server, Header: c.Header,
		Epoch: p.Epoch,
		Ops:   pki.OpRead | pki.OpCopy, MaxLen: lcfs.MaxChunkSize, Expiry: now.Add(term.CapabilityLife).UnixMilli()})
	return capability
}
