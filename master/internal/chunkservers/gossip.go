package chunkservers

import (
	"math/rand/v2"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// gossipWith is the number of gossip peers that a chunkserver is told to join. Any one peer knows
// all the rest.
const gossipWith = 8

// keysMessageFor returns the keys with which a chunkserver verifies tickets and capabilities.
func (all *Servers) keysMessageFor(id lcfs.ServerID) *wire.Order {
	now := all.term.Now()
	k := &wire.Keys{Now: now.UnixNano()}
	for _, key := range all.term.Secrets().ServerKeys(id, now) {
		k.Keys = append(k.Keys, &wire.HourKey{Hour: key.Hour, Key: key.Key[:]})
	}
	return &wire.Order{Body: &wire.Order_Keys{Keys: k}}
}

// TellMasters sends all chunkservers the addresses of the masters and the gossip key.
func (all *Servers) TellMasters() {
	for _, c := range all.connectedStreams() {
		c.push(all.attachedMessageFor(c.id))
	}
}

func (all *Servers) connectedStreams() (streams []*Stream) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.byID {
		if s.stream != nil {
			streams = append(streams, s.stream)
		}
	}
	return streams
}

func (all *Servers) attachedMessageFor(id lcfs.ServerID) *wire.Order {
	var servers []state.Server
	var ranges bool
	all.term.View(func(v *state.View) { servers, ranges = v.Servers(), v.HeldRangesKnown() })
	return &wire.Order{Body: &wire.Order_Attached{Attached: &wire.Attached{Now: all.term.Now().UnixNano(),
		Ranges:    ranges,
		GossipKey: all.term.Secrets().GossipKey(servers, id),
		Masters:   all.term.Masters(), Gossip: all.gossipAddrs(servers, id)}}}
}

// gossipAddrs returns the gossip addresses for a chunkserver to join: this master's, and those of a
// few random live servers.
func (all *Servers) gossipAddrs(servers []state.Server, id lcfs.ServerID) (addrs []string) {
	if own := all.cfg.Gossip(); own != "" {
		addrs = append(addrs, own)
	}
	if len(servers) == 0 {
		return addrs
	}
	first := rand.IntN(len(servers))
	for i := 0; i < len(servers) && len(addrs) <= gossipWith; i++ {
		s := &servers[(first+i)%len(servers)]
		if s.ID != id && s.ID != all.term.ID && s.State == state.ServerAlive && s.Gossip != "" {
			addrs = append(addrs, s.Gossip)
		}
	}
	return addrs
}
