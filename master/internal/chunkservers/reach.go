package chunkservers

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"lcfs/internal/reach"
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	gatherEvery = 500 * time.Millisecond
	findingLife = 7 * time.Second // members repeat their findings every 2 s at least
	// A member that could not connect while a server was away needs this long to try again, and to
	// take its finding back.
	settleAfter = 6 * time.Second
	maxNamed    = 10 // members in status.Unreached.By
)

// witness is a member that reports the chunkservers to which it cannot connect.
type witness struct {
	name    string
	session lcfs.SessionID // zero for a server
}

// portFindings holds the last report of each witness that misses a chunkserver. It has its own
// lock, since thousands of mounts report.
type portFindings struct {
	clock func() time.Time

	mu sync.Mutex
	of map[witness]portFinding
}

type portFinding struct {
	servers []string
	at      time.Time
}

// put replaces the report of a witness.
func (f *portFindings) put(w witness, servers []string) {
	servers = slices.Clone(servers[:min(len(servers), reach.MaxReported)])
	servers = slices.DeleteFunc(servers, func(id string) bool { return !lcfs.ServerID(id).Valid() })
	slices.Sort(servers)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(servers) == 0 {
		delete(f.of, w)
		return
	}
	if f.of == nil {
		f.of = map[witness]portFinding{}
	}
	f.of[w] = portFinding{slices.Compact(servers), f.clock()}
}

// byServer drops old reports, and returns the witnesses against each server.
func (f *portFindings) byServer() map[lcfs.ServerID][]witness {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.clock()
	maps.DeleteFunc(f.of, func(_ witness, r portFinding) bool { return now.Sub(r.at) > findingLife })
	against := map[lcfs.ServerID][]witness{}
	for w, r := range f.of {
		for _, id := range r.servers {
			against[lcfs.ServerID(id)] = append(against[lcfs.ServerID(id)], w)
		}
	}
	return against
}

// ReportUnreached records the chunkservers to which the mount at place (HOST:PATH) cannot connect.
// The report appears in the status, and has no other effect.
func (all *Servers) ReportUnreached(sid lcfs.SessionID, place string, servers []string) {
	all.findings.put(witness{place, sid}, servers)
}

// MountRound returns the pause that a mount should leave between two probes of a server, or 0 if
// mounts should not probe. The pause grows with the cluster.
func (all *Servers) MountRound() time.Duration {
	if all.cfg.Private {
		return 0
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	return reach.RoundFor(len(all.followers), len(all.byID))
}

// watchPorts probes the chunkservers' ports, and gathers the findings of all members, until the
// term ends.
func (all *Servers) watchPorts() {
	data, gossip := reach.New("", all.cfg.Network.Dial), reach.New("", all.cfg.Network.Dial)
	defer data.Close()
	defer gossip.Close()
	tick := time.NewTicker(gatherEvery)
	defer tick.Stop()
	for {
		select {
		case <-all.term.Done():
			return
		case <-tick.C:
		}
		dataAddrs, gossipAddrs := map[lcfs.ServerID]string{}, map[lcfs.ServerID]string{}
		for _, c := range all.connectedStreams() {
			dataAddrs[c.id], gossipAddrs[c.id] = c.process.addr, c.gossip
		}
		data.SetAddrs(dataAddrs)
		data.Probe(reach.ShortestRound)
		all.findings.put(witness{name: string(all.term.ID)}, data.Unreached())
		if all.cfg.Gossip() != "" {
			gossip.SetAddrs(gossipAddrs)
			gossip.Probe(reach.ShortestRound)
		}
		all.recordPortFindings(all.findings.byServer(), gossip.Unreached())
	}
}

// recordPortFindings puts the findings into the servers' records. It ignores those about a server
// that is away or has just come back: watch.go judges whether a server runs.
func (all *Servers) recordPortFindings(against map[lcfs.ServerID][]witness, noGossip []string) {
	unreached := make(map[lcfs.ServerID]*status.Unreached, len(against))
	for id, witnesses := range against {
		unreached[id] = summarizeWitnesses(witnesses)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for id, s := range all.byID {
		if s.stream == nil || s.Suspect {
			s.missed = time.Now()
		}
		s.Ports = Ports{}
		if s.stream == nil || min(time.Since(s.missed), time.Since(s.stream.since)) < settleAfter {
			continue
		}
		s.Ports = Ports{Judged: true, Unreached: unreached[id]}
		if u := unreached[id]; u != nil {
			_, port, _ := net.SplitHostPort(s.stream.process.addr)
			u.Port, _ = strconv.Atoi(port)
		}
		if slices.Contains(noGossip, string(id)) {
			s.Ports.ClosedGossip = state.CleanText(s.stream.gossip)
		}
	}
}

// Ports says whether other members can connect to a chunkserver.
type Ports struct {
	Judged       bool              // the server has run long enough for the other fields to count
	Unreached    *status.Unreached // nil if no member misses the data port; never changed
	ClosedGossip string            // HOST:PORT of the gossip, if the leader cannot connect to it
}

func summarizeWitnesses(witnesses []witness) *status.Unreached {
	var servers, mounts []string
	for _, w := range witnesses {
		if w.session == (lcfs.SessionID{}) {
			servers = append(servers, w.name)
		} else {
			mounts = append(mounts, w.name)
		}
	}
	slices.Sort(servers)
	slices.Sort(mounts)
	names := slices.Concat(servers, mounts)
	return &status.Unreached{Servers: len(servers), Mounts: len(mounts), By: names[:min(len(names), maxNamed)]}
}
