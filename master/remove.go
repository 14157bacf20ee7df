package master

import (
	"context"
	"encoding/hex"
	"strings"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Remove takes a server out as it is, or shuts a client out: for machines that are lost or stolen.
// What a chunkserver had is copied anew from others.
func (a admin) Remove(ctx context.Context, r *wire.RemoveRequest) (*wire.RemoveReply, error) {
	if err := a.allowed(ctx, false); err != nil {
		return nil, wire.ToStatus(err)
	}
	return ask(a, ctx, r, func(l *leader) (*wire.RemoveReply, error) {
		return l.remove(ctx, lcfs.ServerID(r.Name),
			r.Force)
	},
		func(c wire.AdminClient, r *wire.RemoveRequest) (*wire.RemoveReply, error) { return c.Remove(ctx, r) })
}

// remove returns what it did. Kinds: NotFound, also if it has left before; Invalid if it leads, if
// too few masters would stay, or if a chunk would lose its only copy and force is false.
func (l *leader) remove(ctx context.Context, id lcfs.ServerID, force bool) (*wire.RemoveReply, error) {
	const op = "remove"
	var row state.Server
	l.term.View(func(v *state.View) { row, _ = v.Server(id) })
	switch {
	case row.ID == "":
		return l.shutOut(id)
	case row.State == state.ServerLeft && !l.m.isMember(id):
		return nil, lcfs.Errorf(op, lcfs.NotFound, "%s is out already", id)
	case id == l.term.ID:
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%s leads the masters; 'lcfs drain %s' has another one lead", id, id)
	case row.Role == lcfs.RoleMaster:
		if err := l.checkMajority(ctx, id); err != nil {
			return nil, err
		}
	}
	r := &wire.RemoveReply{Role: uint32(row.Role)}
	if r.Chunks, r.Lost = l.copies(id); r.Lost > 0 && !force {
		return nil, lcfs.Errorf(op, lcfs.Invalid,
			"%s has the only copy of %s; bring it back and drain it, or lose their files with --force",
			id, some(r.Lost, "chunk"))
	}
	return r, l.takeOut(ctx, id)
}

// copies counts the chunks of which a server has a copy, and those of which nobody else has one.
func (l *leader) copies(id lcfs.ServerID) (all, only uint64) {
	left := map[lcfs.ServerID]bool{} // what they had is being forgotten
	l.term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			left[s.ID] = s.State == state.ServerLeft
		}
	})
	for after, more := lcfs.ChunkID(0), true; more; {
		var page []state.Chunk
		l.term.View(func(v *state.View) { page = v.ChunksOn(id, after, term.PageSize) })
		more = len(page) == term.PageSize
		for i := range page {
			c := &page[i]
			after = c.ID
			here, others := false, 0
			for _, p := range c.Replicas {
				switch {
				case p.State != state.ReplicaGood && p.State != state.ReplicaWriting, left[p.Server]:
				case p.Server == id:
					here = true
				default:
					others++
				}
			}
			if here && c.State != state.ChunkDoomed {
				all++
				if others == 0 {
					only++
				}
			}
		}
	}
	return all, only
}

// refuseMachine is shutOut for the machine of somebody who was taken out of the volume.
func (l *leader) refuseMachine(machine string) bool {
	id := lcfs.ServerID(machine)
	var row state.Server
	l.term.View(func(v *state.View) { row, _ = v.Server(id) })
	if row.State == state.ServerLeft {
		return true
	}
	_, err := l.shutOut(id)
	if err != nil {
		l.log.Warn("a machine is not shut out", "client", machine, "err", err)
	}
	return err == nil
}

const clientPrefix = "client-" // of the names that enrolment gives to clients

// shutOut has a client refused from now on, and ends its sessions. The log has a row for it like
// that of a master that has left: older masters know no other, and pass over those.
func (l *leader) shutOut(id lcfs.ServerID) (*wire.RemoveReply, error) {
	// Clients that nobody has removed have no rows, so this is all that tells a name from a slip of
	// the hand.
	number, is := strings.CutPrefix(string(id), clientPrefix)
	if _, err := hex.DecodeString(number); !is || err != nil || len(number) != 16 {
		return nil, lcfs.Errorf("remove", lcfs.NotFound, "there is no server or client %q; 'lcfs status' names servers, and with --json clients", state.Text(string(id)))
	}
	if err := l.admit(state.Server{ID: id, Role: lcfs.RoleMaster}); err != nil {
		return nil, err
	}
	if _, err := l.term.Propose(&state.PutServer{Server: state.Server{ID: id, Role: lcfs.RoleMaster,
		State: state.ServerLeft}}); err != nil {
		return nil, err
	}
	l.log.Info("machine shut out", "client", id)
	r := &wire.RemoveReply{Role: uint32(lcfs.RoleClient)}
	var all []state.Session
	l.term.View(func(v *state.View) { all = v.Sessions() })
	for _, s := range all {
		if s.Client == string(id) {
			r.Mounts++
			l.mounts.End(s.SID, "its machine was shut out")
		}
	}
	return r, nil
}
