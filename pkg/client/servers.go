package client

import (
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// SetServers applies the masters' list of chunkservers: addresses, tickets, their secrets, and
// suspects. list is the whole list, or the changes since the previous one. SetServers may be called
// at any time. Connections in use stay open. SetServers does not keep list.
func (d *Data) SetServers(list *wire.Servers) {
	change, err := list.Changes()
	if err != nil {
		d.cfg.Log.Warn("list of chunkservers refused", "err", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	first := len(d.servers) == 0
	d.applyServersChange(change)
	if known := list.GetKnown(); known != nil {
		d.setSecrets(known.Ticket, list.Secrets, change.Servers)
	} else {
		d.ticket = pki.Common{}
	}
	if first && d.cfg.ConnectEarly {
		d.connectEarly()
	}
	close(d.changed)
	d.changed = make(chan struct{})
}

// applyServersChange adds and removes servers, and replaces the suspects. mu is held.
func (d *Data) applyServersChange(c *wire.ServersChange) {
	gone := map[lcfs.ServerID]bool{}
	for _, id := range c.Gone {
		gone[lcfs.ServerID(id)] = true
	}
	if c.Whole {
		for id := range d.servers {
			gone[id] = true
		}
	}
	for _, in := range c.Servers {
		id := lcfs.ServerID(in.Id)
		if !id.Valid() {
			d.cfg.Log.Warn("chunkserver left out of the list", "server", in.Id)
			continue
		}
		s := d.servers[id]
		if s == nil {
			s = &server{id: id}
			d.servers[id] = s
		}
		if s.addr != in.Addr {
			s.dropConns()
			s.roundTrip, s.measured = 0, time.Time{}
		}
		s.addr, s.zone = in.Addr, in.Zone
		if len(in.Secret) == len(s.secret) { // the operator's list has a ticket for each server
			s.ticket, s.secret = slices.Clone(in.Ticket), [32]byte(in.Secret)
		}
		delete(gone, id)
	}
	for id := range gone {
		if s := d.servers[id]; s != nil {
			s.dropConns()
			delete(d.servers, id)
		}
	}
	for _, s := range d.suspects {
		s.suspect = false
	}
	d.suspects = nil
	for _, id := range c.Suspects {
		if s := d.servers[lcfs.ServerID(id)]; s != nil {
			s.suspect = true
			d.suspects = append(d.suspects, s)
		}
	}
}

// setSecrets stores a new ticket with the secrets of all servers. If the ticket is unchanged, it
// stores the secrets of the servers in some. mu is held.
func (d *Data) setSecrets(ticket, secrets []byte, some []*wire.Server) {
	var ids []lcfs.ServerID
	if string(ticket) != string(d.ticket[:]) {
		ids = slices.Sorted(maps.Keys(d.servers))
	} else {
		for _, s := range some {
			ids = append(ids, lcfs.ServerID(s.Id))
		}
	}
	if len(ticket) != len(d.ticket) || len(secrets) != len(ids)*len(server{}.secret) {
		d.cfg.Log.Warn("tickets refused", "servers", len(ids), "bytes", len(secrets))
		return
	}
	d.ticket = pki.Common(ticket)
	for _, id := range ids {
		if s := d.servers[id]; s != nil {
			s.ticket, s.secret = d.ticket.For(id), [32]byte(secrets)
		}
		secrets = secrets[len(server{}.secret):]
	}
}
