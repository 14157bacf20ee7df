package report

import (
	"maps"
	"slices"
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	noteLife = 3 * time.Minute // a watcher renews its note well within this time
	maxNote  = 64 << 10
)

// noteBoard has the notes of the watchers of 'lcfs notify', at most one for each server. The log
// has none of them: the watchers give their notes to each new leader. The events record only which
// servers have a watcher.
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
	if posts {
		r.notes.post(q, own)
	}
	reply := &wire.ShareNoteReply{Partial: r.Term.Now().Sub(r.Term.Began) < noteLife}
	for _, n := range r.notes.list() {
		peer := n.server
		isBelieved := own.Role != lcfs.RoleMaster || peer.Role == lcfs.RoleMaster
		if peer.ID == own.ID || n.Ends || !isBelieved {
			continue
		}
		note := &wire.Note{Told: n.Note.Told, Age: n.Note.Age + int64(time.Since(n.at)), Server: string(peer.ID),
			Addr: peer.Addr, Earlier: !posts || peer.Role != own.Role || peer.ID < own.ID}
		if own.Role == lcfs.RoleMaster {
			note.ForMasters = n.Note.ForMasters
		}
		reply.Notes = append(reply.Notes, note)
	}
	return reply
}

// post keeps the known fields of a request. A watcher with a note that is too long still counts as
// running.
func (b *noteBoard) post(q *wire.ShareNoteRequest, server state.Server) {
	kept := &wire.ShareNoteRequest{Note: &wire.Note{}, Failing: q.Failing, Role: q.Role, Ends: q.Ends,
		LacksProgram: q.LacksProgram}
	if n := q.GetNote(); len(n.GetTold())+len(n.GetForMasters()) <= maxNote {
		kept.Note = &wire.Note{Told: n.GetTold(), ForMasters: n.GetForMasters(), Age: n.GetAge()}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.notes == nil {
		b.notes = map[lcfs.ServerID]postedNote{}
	}
	b.notes[server.ID] = postedNote{kept, server, time.Now()}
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

// listWatchers describes the watchers that have left a note, and those that the events remember.
func (r *Reporter) listWatchers(rows []state.Server) []status.Watcher {
	all := []status.Watcher{}
	notes := map[lcfs.ServerID]postedNote{}
	for _, n := range r.notes.list() {
		notes[n.server.ID] = n
	}
	hasHeardAll := r.Term.Now().Sub(r.Term.Began) >= noteLife
	r.Term.View(func(v *state.View) {
		for _, row := range rows {
			w := status.Watcher{Server: row.ID, State: events.RecallWatcher(v, row.ID)}
			w.IsRemembered = w.State != ""
			n, hasNote := notes[row.ID]
			switch {
			case row.State == state.ServerLeft || n.GetEnds():
				continue
			case hasNote:
				w.State, w.IsRemembered = status.Watching, w.IsRemembered || n.Role == uint32(row.Role)
				if n.Failing {
					w.State, w.LacksProgram = status.Failing, n.LacksProgram
				}
			case !w.IsRemembered:
				continue
			case hasHeardAll:
				w.State = status.Silent
			}
			all = append(all, w)
		}
	})
	return all
}

// checkWatchers reports the watchers that would send no message. A server that is away has a reason
// of its own.
func (d *diagnosis) checkWatchers() (out []status.Reason) {
	away := d.FindAbsentServers()
	for _, w := range d.Watchers {
		machine := "the machine of " + string(w.Server)
		switch {
		case w.LacksProgram:
			out = append(out, newReason(w.Server, status.Healthy,
				machine+" cannot deliver its calls for help, as a program of its command is not found",
				"run 'lcfs notify test' there, and install the program that it names").
				WithTopic("the command of the watcher of "+string(w.Server)))
		case w.State == status.Failing: // calls for no help: the receiver may be back, and nothing due since
			out = append(out, newReason(w.Server, status.Healthy, machine+" cannot deliver its calls for help",
				"run 'lcfs notify test' there"))
		case w.State == status.Silent && !away[w.Server]:
			out = append(out, newReason(w.Server, status.Healthy, "the watcher on "+machine+" does not run",
				"start lcfs-notify.service there, or give it up with 'lcfs notify off'").
				WithTopic("the watcher of "+string(w.Server)))
		}
	}
	return out
}
