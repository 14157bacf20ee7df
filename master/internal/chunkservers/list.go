package chunkservers

import (
	"crypto/sha256"
	"sync"

	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// serverList holds the addresses of the live chunkservers at one moment. Its name is a hash of that
// content, so a new leader recognises a list that a follower got from the previous leader. The
// suspects are not part of the name: each leader finds its own.
type serverList struct {
	name     string
	servers  []*wire.Server // sorted by id, without tickets
	suspects []string

	mu      sync.Mutex
	changes map[string]*listChange    // by the name of the follower's old list; guarded by mu
	keys    map[int64][]pki.ServerKey // the servers' keys, by hour; guarded by mu
}

// listChange is the difference from an older list. All followers with that list get the same
// change.
type listChange struct {
	encoded []byte // wire.ServersChange
	servers []int  // indexes in the list of the servers that the change names
}

// newServerList builds a list from the state's server rows.
func newServerList(rows []state.Server, suspect map[lcfs.ServerID]bool) *serverList {
	l := &serverList{changes: map[string]*listChange{}, keys: map[int64][]pki.ServerKey{}}
	var b []byte
	for _, s := range rows {
		if s.Role != lcfs.RoleChunkserver || s.State != state.ServerAlive {
			continue
		}
		l.servers = append(l.servers, &wire.Server{Id: string(s.ID), Addr: s.Addr, Zone: s.Zone})
		b = fields.AppendBytes(fields.AppendBytes(fields.AppendBytes(b, s.ID), s.Addr), s.Zone)
		if suspect[s.ID] {
			l.suspects = append(l.suspects, string(s.ID))
		}
	}
	sum := sha256.Sum256(b)
	l.name = string(sum[:16])
	return l
}

// changeSince returns the change from the list old to l. If old is nil, the change holds the whole
// list.
func (l *serverList) changeSince(old *serverList) *listChange {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := ""
	if old != nil {
		name = old.name
	}
	c := l.changes[name]
	if c == nil {
		c = l.computeChange(old)
		l.changes[name] = c
	}
	return c
}

func (l *serverList) computeChange(old *serverList) *listChange {
	c, said := &listChange{}, &wire.ServersChange{Whole: old == nil, Suspects: l.suspects}
	var before []*wire.Server
	if old != nil {
		before = old.servers
	}
	for i, s := range l.servers {
		for len(before) > 0 && before[0].Id < s.Id {
			said.Gone = append(said.Gone, before[0].Id)
			before = before[1:]
		}
		if len(before) > 0 && before[0].Id == s.Id {
			same := before[0].Addr == s.Addr && before[0].Zone == s.Zone
			if before = before[1:]; same {
				continue
			}
		}
		said.Servers, c.servers = append(said.Servers, s), append(c.servers, i)
	}
	for _, s := range before {
		said.Gone = append(said.Gone, s.Id)
	}
	c.encoded, _ = proto.Marshal(said) // fails only for invalid UTF-8, which the log does not contain
	return c
}

// ticketSecrets returns the ticket's secrets for the servers at the given indexes.
func (l *serverList) ticketSecrets(ticket *pki.Common, places []int, of *secrets.Secrets) []byte {
	_, hour := ticket.Ticket()
	keys := l.keysForHour(hour, of)
	out := make([]byte, 0, 32*len(places))
	for _, i := range places {
		secret := keys[i].Secret(ticket, lcfs.ServerID(l.servers[i].Id))
		out = append(out, secret[:]...)
	}
	return out
}

// keysForHour returns the keys of all servers for an hour. The hour must have begun: only then are
// its keys final.
func (l *serverList) keysForHour(hour int64, of *secrets.Secrets) []pki.ServerKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys[hour] == nil {
		key, all := of.TicketKey(hour), make([]pki.ServerKey, len(l.servers))
		for i, s := range l.servers {
			all[i] = key.Server(lcfs.ServerID(s.Id), hour)
		}
		l.keys[hour] = all
	}
	return l.keys[hour]
}

// fullListMessage returns the whole list, with a ticket for each server.
func (l *serverList) fullListMessage(ticket *pki.Common, of *secrets.Secrets) *wire.Servers {
	made, suspects := l.ticketSecrets(ticket, l.changeSince(nil).servers, of), l.suspects
	out := &wire.Servers{}
	for _, s := range l.servers {
		suspect := len(suspects) > 0 && suspects[0] == s.Id
		if suspect {
			suspects = suspects[1:]
		}
		out.Servers = append(out.Servers, &wire.Server{Id: s.Id, Addr: s.Addr, Zone: s.Zone, Suspect: suspect,
			Ticket: ticket.For(lcfs.ServerID(s.Id)), Secret: made[:32:32]})
		made = made[32:]
	}
	return out
}
