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
	"lcfs/pkg/wire"
)

// Mounts and chunkservers follow the list of chunkservers. Each says what he has when he comes, is
// told what is new since then, and from then on what changes. Changes are gathered, the longer the
// more there are to be told: with a few, each is told at once.
//
// A ticket is good for all servers on the list, and after a change of the leader as before. Each
// follower gets a new one now and then, not all at the same time.
const (
	gatherFor = 200 * time.Microsecond // for each who was told something
	restFor   = 10 * time.Microsecond  // for each who was looked at
	gatherMax = time.Second
	lookEvery = time.Second // for tickets that are due, by the clock on the wall: machines sleep
	maxLists  = 16          // that differences can be told to

	ticketLife = time.Hour // at most
	ticketVary = 10 * time.Minute
	ticketLeft = 45 * time.Minute // with less a new one is due
)

type follower struct {
	all   *Servers
	of    pki.Ticket // whose tickets: session and role
	whole bool       // takes only whole lists, from before this rule
	send  func(*wire.Servers)

	// held while something is told, which has to leave in order: send gives it a place in a queue
	telling sync.Mutex
	has     *serverList // nil: none that this leader knows
	ticket  pki.Common  // zero: none
}

// Follow tells a session of the chunkservers, until stop is called. has is what it has already, nil
// if it takes only whole lists. send must not wait.
func (all *Servers) Follow(sid lcfs.SessionID, has *wire.KnownServers, send func(*wire.Servers)) (stop func()) {
	return all.follow(pki.Ticket{Session: sid, Role: lcfs.RoleClient}, has, send)
}

// followAs does the same for a server. That has no session: what stands in its place in its tickets
// gives it secrets that no other server has.
func (all *Servers) followAs(id lcfs.ServerID, has *wire.KnownServers, send func(*wire.Servers)) (stop func()) {
	sum := sha256.Sum256([]byte(id))
	return all.follow(pki.Ticket{Session: lcfs.SessionID(sum[:]), Role: lcfs.RoleChunkserver}, has, send)
}

func (all *Servers) follow(of pki.Ticket, has *wire.KnownServers, send func(*wire.Servers)) (stop func()) {
	f := &follower{all: all, of: of, whole: has == nil, send: send}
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
	f.tell(true)
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.followers, f)
	}
}

// tell sends what f does not know yet, and reports whether there was any. first: also if that is
// nothing, as who was suspect may be so no more.
func (f *follower) tell(first bool) (told bool) {
	f.telling.Lock()
	defer f.telling.Unlock()
	now, due := f.all.newest(), f.isDue()
	if f.has == now && !due && !first {
		return false
	}
	if due {
		at := f.all.term.Now()
		t := f.of
		t.Expiry = at.Add(ticketLife - rand.N(ticketVary)).UnixMilli()
		f.ticket = pki.NewCommon(pki.Hour(at), t)
	}
	ticket, secrets, change := f.ticket, f.all.term.Secrets(), now.since(f.has)
	f.has = now
	if f.whole {
		f.send(now.whole(&ticket, secrets))
		return true
	}
	places := change.servers
	if due {
		places = now.since(nil).servers
	}
	f.send(&wire.Servers{Known: &wire.KnownServers{List: []byte(now.name), Ticket: ticket[:]}, Change: change.encoded,
		Secrets: now.secrets(&ticket, places, secrets)})
	return true
}

// isDue reports whether f has to get a new ticket: soon, or because it has none that is its own, as
// this master would make it.
func (f *follower) isDue() bool {
	now := f.all.term.Now()
	t, hour := f.ticket.Ticket()
	left := time.Duration(t.Expiry-now.UnixMilli()) * time.Millisecond
	t.Expiry = 0
	return t != f.of || left < ticketLeft || left > ticketLife || hour > pki.Hour(now) || hour < pki.Hour(now)-1
}

// newest returns the present list.
func (all *Servers) newest() *serverList {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.lists[len(all.lists)-1]
}

// TellServers has all who follow the list hear what has changed, soon.
func (all *Servers) TellServers() {
	select {
	case all.changed <- struct{}{}:
	default:
	}
}

// tellOn tells them, until the term ends.
func (all *Servers) tellOn() {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for hour := pki.Hour(all.term.Now()); ; {
		select {
		case <-all.term.Done():
			return
		case <-all.changed:
		case <-tick.C:
		}
		if now := pki.Hour(all.term.Now()); now != hour {
			hour = now // chunkservers must know the keys that tickets are made with
			for _, c := range all.connected() {
				c.pushKeys()
			}
		}
		all.renew()
		pause := time.Duration(0)
		for _, f := range all.following() {
			if pause += restFor; f.tell(false) {
				pause += gatherFor
			}
		}
		select {
		case <-all.term.Done():
			return
		case <-time.After(min(gatherMax, pause)):
		}
	}
}

func (all *Servers) following() []*follower {
	all.mu.Lock()
	defer all.mu.Unlock()
	out := make([]*follower, 0, len(all.followers))
	for f := range all.followers {
		out = append(out, f)
	}
	return out
}

// renew makes a new list if the state, or who is suspect, has changed. One goroutine calls it.
func (all *Servers) renew() {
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
	next := newList(rows, suspect)
	all.mu.Lock()
	defer all.mu.Unlock()
	if n := len(all.lists); n > 0 && all.lists[n-1].name == next.name &&
		slices.Equal(all.lists[n-1].suspects, next.suspects) {
		return
	}
	all.lists = append(all.lists[max(0, len(all.lists)+1-maxLists):], next)
}
