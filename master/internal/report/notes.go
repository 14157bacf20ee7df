package report

import (
	"maps"
	"slices"
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	noteLife = 3 * time.Minute // a watcher renews its note well within this time
	maxNote  = 64 << 10
)

// noteBoard has the notes of the watchers of 'lcfs notify', at most one for each server. The log
// has none of them: the watchers give their notes to each new leader.
type noteBoard struct {
	mu    sync.Mutex
	notes map[lcfs.ServerID]postedNote
}

type postedNote struct {
	*wire.ShareNoteRequest
	server state.Server
	at     time.Time
}

// ShareNote keeps the note of a server's watcher, and returns the notes that the caller may
// believe. A false note would suppress a message, so a master gets only those of masters, and
// other clients can post none. Masters have the first turns, and chunkservers the next, by name.
func (r *Reporter) ShareNote(q *wire.ShareNoteRequest) *wire.ShareNoteReply {
	var own state.Server
	var posts bool
	r.Term.View(func(v *state.View) { own, posts = v.Server(lcfs.ServerID(q.GetServer())) })
	if b, told := &r.notes, q.GetNote().GetTold(); posts && len(told) <= maxNote {
		kept := &wire.ShareNoteRequest{Note: &wire.Note{Told: told, Age: q.GetNote().GetAge()}, Failing: q.Failing}
		b.mu.Lock()
		if b.notes == nil {
			b.notes = map[lcfs.ServerID]postedNote{}
		}
		b.notes[own.ID] = postedNote{kept, own, time.Now()}
		b.mu.Unlock()
	}
	reply := &wire.ShareNoteReply{Partial: r.Term.Now().Sub(r.Term.Began) < noteLife}
	for _, n := range r.notes.list() {
		peer := n.server
		if peer.ID == own.ID || own.Role == lcfs.RoleMaster && peer.Role != lcfs.RoleMaster {
			continue
		}
		reply.Notes = append(reply.Notes, &wire.Note{Told: n.Note.Told, Age: n.Note.Age + int64(time.Since(n.at)),
			Server: string(peer.ID), Addr: peer.Addr,
			Earlier: !posts || peer.Role == own.Role && peer.ID < own.ID || peer.Role != own.Role})
	}
	return reply
}

// list drops the old notes, and returns the others by the names of their servers.
func (b *noteBoard) list() (all []postedNote) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.notes, func(_ lcfs.ServerID, n postedNote) bool { return time.Since(n.at) > noteLife })
	for _, id := range slices.Sorted(maps.Keys(b.notes)) {
		all = append(all, b.notes[id])
	}
	return all
}

// checkWatchers reports the watchers whose messages do not arrive. The finding is only a hint.
func (r *Reporter) checkWatchers() (out []status.Reason) {
	for _, n := range r.notes.list() {
		if id := n.server.ID; n.Failing {
			out = append(out, newReason(id, status.Healthy, "the machine of "+string(id)+" cannot deliver its calls for help",
				"run 'lcfs notify test' there"))
		}
	}
	return out
}
