package chunkservers

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// Mounts and chunkservers follow the list of chunkservers. A follower states which list it has when
// it connects, gets the difference, and from then on gets each change. The leader batches changes
// for longer the more followers there are; a few followers get each change at once.
//
// A ticket is valid for all servers on the list, also after a change of leader. The leader renews
// the followers' tickets from time to time, not all at once.
const (
	gatherFor = 200 * time.Microsecond // pause per follower that got an update
	restFor   = 10 * time.Microsecond  // pause per follower that was checked
	gatherMax = time.Second
	lookEvery = time.Second // how often to check for due tickets, by the wall clock: machines sleep
	maxLists  = 16          // old lists kept for computing differences

	ticketLife = time.Hour // at most
	ticketVary = 10 * time.Minute
	ticketLeft = 45 * time.Minute // a ticket with less time left is renewed
)

type follower struct {
	all  *Servers
	of   pki.Ticket // the session and role in the follower's tickets
	send func(*wire.Servers)

	// telling is held during an update, so that send queues the updates in order.
	telling sync.Mutex
	has     *serverList // the follower's list; nil if this leader does not know it
	ticket  pki.Common  // zero if the follower has none
}

// Follow sends a session the list of chunkservers and its changes, until stop is called. has names
// the list and ticket that the session already has. send must not block.
func (all *Servers) Follow(sid lcfs.SessionID, has *wire.KnownServers, send func(*wire.Servers)) (stop func()) {
	return all.addFollower(pki.Ticket{Session: sid, Role: lcfs.RoleClient}, has, send)
}

// followAsServer is Follow for a server. A server has no session, so its tickets carry a hash of
// its id instead, which gives each server its own secrets.
func (all *Servers) followAsServer(id lcfs.ServerID, has *wire.KnownServers, send func(*wire.Servers)) (stop func()) {
	sum := sha256.Sum256([]byte(id))
	return all.addFollower(pki.Ticket{Session: lcfs.SessionID(sum[:]), Role: lcfs.RoleChunkserver}, has, send)
}

func (all *Servers) addFollower(of pki.Ticket, has *wire.KnownServers, send func(*wire.Servers)) (stop func()) {
	f := &follower{all: all, of: of, send: send}
	if len(has.GetTicket()) == len(f.ticket) {
		f.ticket = pki.Common(has.Ticket)
	}
	all.mu.Lock()
	for _, l := range all.lists {
		if l.name == string(has.GetList()) {
			f.has = l
		}
	}
	all.followers[f] = struct{}{}
	all.mu.Unlock()
	f.sendChanges(true)
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.followers, f)
	}
}

// sendChanges sends the follower the changes that it lacks, and reports whether it sent a message.
// With first, it sends a message even without changes: a server that the follower takes for suspect
// may have recovered.
func (f *follower) sendChanges(first bool) (told bool) {
	f.telling.Lock()
	defer f.telling.Unlock()
	now, due := f.all.currentList(), f.needsNewTicket()
	if f.has == now && !due && !first {
		return false
	}
	if due {
		at := f.all.term.Now()
		t := f.of
		t.Expiry = at.Add(ticketLife - rand.N(ticketVary)).UnixMilli()
		f.ticket = pki.NewCommon(pki.Hour(at), t)
	}
	ticket, secrets, change := f.ticket, f.all.term.Secrets(), now.changeSince(f.has)
	f.has = now
	places := change.servers
	if due {
		places = now.changeSince(nil).servers
	}
	f.send(&wire.Servers{Known: &wire.KnownServers{List: []byte(now.name), Ticket: ticket[:]}, Change: change.encoded,
		Secrets: now.ticketSecrets(&ticket, places, secrets)})
	return true
}

// needsNewTicket reports whether the follower needs a new ticket: its ticket expires soon, belongs
// to another follower, or is not as this master would issue it.
func (f *follower) needsNewTicket() bool {
	now := f.all.term.Now()
	t, hour := f.ticket.Ticket()
	left := time.Duration(t.Expiry-now.UnixMilli()) * time.Millisecond
	t.Expiry = 0
	return t != f.of || left < ticketLeft || left > ticketLife || hour > pki.Hour(now) || hour < pki.Hour(now)-1
}

// currentList returns the current list.
func (all *Servers) currentList() *serverList {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.lists[len(all.lists)-1]
}

// TellServers schedules an update of all followers of the list. It does not block.
func (all *Servers) TellServers() { wait.Wake(all.changed) }

// runFollowerUpdates updates the followers until the term ends.
func (all *Servers) runFollowerUpdates() {
	tick := all.term.Loops().NewTicker(lookEvery)
	defer tick.Stop()
	for hour := pki.Hour(all.term.Now()); ; {
		select {
		case <-all.term.Done():
			return
		case <-all.changed:
		case <-tick.C:
		}
		if now := pki.Hour(all.term.Now()); now != hour {
			hour = now // chunkservers need the keys of the new hour before its tickets are issued
			for _, c := range all.connectedStreams() {
				c.pushKeys()
			}
		}
		all.rebuildListIfChanged()
		pause := time.Duration(0)
		for _, f := range all.listFollowers() {
			if pause += restFor; f.sendChanges(false) {
				pause += gatherFor
			}
		}
		if !all.term.Sleep(min(gatherMax, pause)) {
			return
		}
	}
}

func (all *Servers) listFollowers() []*follower {
	all.mu.Lock()
	defer all.mu.Unlock()
	out := make([]*follower, 0, len(all.followers))
	for f := range all.followers {
		out = append(out, f)
	}
	return out
}

// rebuildListIfChanged makes a new list if the servers in the state or the suspects have changed.
// Only one goroutine calls it.
func (all *Servers) rebuildListIfChanged() {
	var rows []state.Server
	all.term.View(func(v *state.View) { rows = v.Servers() })
	suspect := map[lcfs.ServerID]bool{}
	all.mu.Lock()
	for id, s := range all.byID {
		if s.Suspect {
			suspect[id] = true
		}
	}
	all.mu.Unlock()
	next := newServerList(rows, suspect)
	all.mu.Lock()
	defer all.mu.Unlock()
	if n := len(all.lists); n > 0 && all.lists[n-1].name == next.name &&
		slices.Equal(all.lists[n-1].suspects, next.suspects) {
		return
	}
	all.lists = append(all.lists[max(0, len(all.lists)+1-maxLists):], next)
}
