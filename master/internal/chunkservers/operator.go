package chunkservers

import (
	"crypto/sha256"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// ListForOperator returns the whole list of chunkservers, with tickets for a command of the
// operator. Like a server, the command has no session.
func (all *Servers) ListForOperator() *wire.Servers {
	now, name := all.term.Now(), sha256.Sum256([]byte("the operator")) // no server's id has a space
	ticket := pki.NewCommon(pki.Hour(now), pki.Ticket{Session: lcfs.SessionID(name[:]), Role: lcfs.RoleChunkserver,
		Expiry: now.Add(ticketLife).UnixMilli()})
	return all.currentList().fullListMessage(&ticket, all.term.Secrets())
}

// LocateChunk returns all that the operator needs to read a chunk. Kind NotFound if the chunk is
// doomed or gone.
func (all *Servers) LocateChunk(id lcfs.ChunkID) (*wire.LocateChunkReply, error) {
	reply := &wire.LocateChunkReply{Servers: all.ListForOperator()}
	var c state.Chunk
	var sources []state.Replica
	all.term.View(func(v *state.View) {
		c, _ = v.Chunk(id)
		reply.RedoOff, reply.Redo = v.Redo(id, 0, c.Length)
		for _, p := range c.Replicas {
			if s, _ := v.Server(p.Server); s.State != state.ServerAlive {
				reply.Away = reply.Away || p.Has()
			} else if p.State != state.ReplicaErasing {
				sources = append(sources, p)
			}
		}
	})
	if c.ID == 0 || c.State == state.ChunkDoomed {
		return nil, lcfs.Errorf("locate chunk", lcfs.NotFound, "the cluster has erased chunk %s to make room", id)
	}
	reply.Row = all.describeChunk(&c, sources)
	return reply, nil
}
