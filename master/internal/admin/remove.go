package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lcfs/master/internal/access"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

// Remove takes a server out at once, or shuts a client out. It is for machines that are lost or
// stolen. The leader repairs a chunkserver's chunks from their other replicas.
//
// Kinds: NotFound, also if the server has left before; Invalid if the server is the leader, if too
// few masters would stay, or if force is false and the other live servers cannot give a chunk.
// Busy: as that last case, but a new leader may yet learn that they can.
func (l *Leader) Remove(ctx context.Context, id lcfs.ServerID, force bool) (*wire.RemoveReply, error) {
	const op = "remove"
	row, _ := l.Self.Server(id)
	switch {
	case row.ID == "":
		return l.shutOutClient(id)
	case row.State == state.ServerLeft && !l.Self.IsMember(id):
		return nil, lcfs.Errorf(op, lcfs.NotFound, "%s is out already", id)
	case id == l.Term.ID:
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%s leads the masters", id).
			WithRemedy("'lcfs drain %s' has another one lead", id)
	case row.Role == lcfs.RoleMaster:
		if err := l.CheckMajority(ctx, id); err != nil {
			return nil, err
		}
	}
	n := l.countReplicas(id)
	if err := n.refuseLoss(id, l.chooseKindOfLoss()); err != nil && !force {
		return nil, err
	}
	reply := &wire.RemoveReply{Role: uint32(row.Role), Chunks: n.all, Lost: n.lost + n.away}
	return reply, l.removeServer(ctx, id, false)
}

// chooseKindOfLoss returns Busy while a new leader waits for chunkservers, and Invalid afterwards.
// A restored master also repairs the chunks that were open in this time.
func (l *Leader) chooseKindOfLoss() lcfs.Kind {
	known := l.Servers.ListServers()
	missesServer := slices.ContainsFunc(l.Self.Servers(), func(s state.Server) bool {
		return s.Role == lcfs.RoleChunkserver && s.State != state.ServerLeft && !known[s.ID].Attached
	})
	if missesServer && l.Term.Now().Sub(l.Term.Began) < time.Minute {
		return lcfs.Busy
	}
	return lcfs.Invalid
}

// shutOutKeylessClient shuts out the client that has joined together with a server, unless a member
// of the volume has mounted there last. The operator knows that machine only by its servers' names.
//
// A drained machine is not lost, and may go on mounting. So a drain also spares a client that has
// shown a key. The client stays while the machine has another server, too, unless the machine's
// chunkserver is removed.
func (l *Leader) shutOutKeylessClient(server lcfs.ServerID, drained bool) (err error) {
	var client lcfs.ServerID
	var spared bool
	servers := l.Self.Servers()
	l.Term.View(func(v *state.View) {
		if client = access.ClientOf(v, server); client == "" {
			return
		}
		_, out := v.Server(client)
		stillServes := slices.ContainsFunc(servers, func(s state.Server) bool {
			return s.ID != server && s.State != state.ServerLeft && access.ClientOf(v, s.ID) == client &&
				(drained || s.Role == lcfs.RoleChunkserver)
		})
		spared = out || stillServes || access.MountedLast(v, string(client)) ||
			drained && access.HasShownKey(v, string(client))
	})
	if client != "" && !spared {
		_, err = l.shutOutClient(client)
	}
	return err
}

// replicaCount says how many chunks depend on a server.
type replicaCount struct {
	all      uint64 // chunks with a replica on the server
	lost     uint64 // chunks that can be read with the server, and never without it
	stranded uint64 // chunks that can be read without it only if a dead server comes back
	away     uint64 // unreadable chunks that may lie on a disk which the server once had
	coded    bool   // some lost chunks have shards
}

// refuseLoss returns an error of the given kind if chunks may be lost with the server.
func (n replicaCount) refuseLoss(id lcfs.ServerID, kind lcfs.Kind) error {
	const op = "remove"
	switch {
	case n.lost > 0:
		why := "%s has the only replica of %s"
		if n.coded {
			why = "without %s, too few shards and no replica are left of %s"
		}
		if n.stranded > 0 {
			why += fmt.Sprintf(", and %d more would depend on dead chunkservers", n.stranded)
		}
		return lcfs.Errorf(op, kind, why, id, units.Count(n.lost, "chunk")).
			WithRemedy("bring it back and drain it, or lose their files with --force")
	case n.away > 0:
		return lcfs.Errorf(op, kind, "%s cannot be read, and may lie on a missing disk of any chunkserver",
			units.Count(n.away, "chunk")).
			WithRemedy("first bring back the missing disks and servers (see 'lcfs status'), or risk the files with --force")
	case n.stranded > 0:
		return lcfs.Errorf(op, kind, "without %s, %s would depend on dead chunkservers", id,
			units.Count(n.stranded, "chunk")).
			WithRemedy("start those first; if %s is stolen or gone for good, add --force, and the files "+
				"can be read again once those run", id)
	}
	return nil
}

// countReplicas counts the chunks with a replica on a server.
func (l *Leader) countReplicas(id lcfs.ServerID) (n replicaCount) {
	// The state may still list replicas on servers that have left.
	left, dead := map[lcfs.ServerID]bool{}, map[lcfs.ServerID]bool{}
	known := l.Servers.ListServers() // after a restore, the state calls burnt servers alive
	for _, s := range l.Self.Servers() {
		left[s.ID], dead[s.ID] = s.State == state.ServerLeft, s.State == state.ServerDead || !known[s.ID].Attached
	}
	with := func(r *state.Replica) bool { return r.Has() && !left[r.Server] }
	without := func(r *state.Replica) bool { return with(r) && r.Server != id }
	liveWithout := func(r *state.Replica) bool { return without(r) && !dead[r.Server] }
	for after, more := lcfs.ChunkID(0), true; more; {
		var page []state.Chunk
		l.Term.View(func(v *state.View) { page = v.ChunksOn(id, after, term.PageSize) })
		more = len(page) == term.PageSize
		for i := range page {
			c := &page[i]
			after = c.ID
			if c.State == state.ChunkDoomed {
				continue
			}
			isUnreadable := c.Length > 0 && !c.IsHeld() && c.Margin(with) < 0
			if isUnreadable {
				n.all, n.away = n.all+1, n.away+1
				continue
			}
			if !with(c.Replica(id)) {
				continue
			}
			n.all++
			switch {
			case c.IsHeld() || c.Margin(with) < 0:
			case c.Margin(without) < 0:
				n.lost, n.coded = n.lost+1, n.coded || c.Coded()
			case c.Margin(liveWithout) < 0:
				n.stranded++
			}
		}
	}
	return n
}

// RefuseMachine shuts out the machine of a member whose key was removed from the volume. It reports
// whether the machine is shut out now.
func (l *Leader) RefuseMachine(machine string) bool {
	id := lcfs.ServerID(machine)
	row, _ := l.Self.Server(id)
	if row.State == state.ServerLeft {
		return true
	}
	_, err := l.shutOutClient(id)
	if err != nil {
		l.Term.Log.Warn("a machine is not shut out", "client", machine, "err", err)
	}
	return err == nil
}

// shutOutClient refuses a client from now on, and ends its sessions.
func (l *Leader) shutOutClient(id lcfs.ServerID) (*wire.RemoveReply, error) {
	// A client has no row until it is removed, so only the form of the name can reveal a typo.
	volume, exists := lcfs.VolumeOfClient(string(id)), false
	if l.Term.View(func(v *state.View) { exists = v.HasVolume(volume) }); !exists || !access.IsClientName(string(id)) {
		return nil, lcfs.Errorf("remove", lcfs.NotFound, "there is no server or client %q",
			state.CleanText(string(id))).WithRemedy("'lcfs status' names servers, and with --json clients")
	}
	if err := l.Issuer.ShutOut(id); err != nil {
		return nil, err
	}
	l.Term.Log.Info("machine shut out", "client", id)
	r := &wire.RemoveReply{Role: uint32(lcfs.RoleClient)}
	var all []state.Session
	l.Term.View(func(v *state.View) { all = v.Sessions() })
	for _, s := range all {
		if s.Client == string(id) {
			r.Mounts++
			l.Mounts.End(s.SID, "its machine was shut out")
		}
	}
	return r, nil
}

// Dismiss takes out a server that has enrolled and never served. With an empty id it takes out all
// such chunkservers.
func (l *Leader) Dismiss(id lcfs.ServerID) error {
	for _, row := range l.Self.Servers() {
		if row.State != state.ServerEnrolled || row.ID != id && (id != "" || row.Role != lcfs.RoleChunkserver) {
			continue
		}
		row.State = state.ServerLeft
		if _, err := l.Term.Propose(&state.PutServer{Server: row}); err != nil {
			return err
		}
	}
	return nil
}
