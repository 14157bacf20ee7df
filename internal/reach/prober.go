package reach

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	// ShortestRound is the least pause between two probes of a server that answers. With a
	// heartbeat every 2 s, that makes a probe every 4 s.
	ShortestRound = 3 * time.Second
	// MaxReported is the largest number of servers that one report names.
	MaxReported = 64

	leastPause  = 1500 * time.Millisecond // between two calls of Probe that start probes
	timeout     = 1750 * time.Millisecond // long enough for a second SYN, and over by the next heartbeat
	maxFailures = 3                       // in a row, after which a server is unreached
	maxRoutine  = 8                       // probes in one call, of servers that have answered
	maxRetries  = 16                      // probes in one call, of servers that have failed
)

// probesPerSecond is the rate of all mounts of a cluster together, and that of all its
// chunkservers.
const probesPerSecond = 320

// RoundFor returns the round with which so many processes probe so many servers.
func RoundFor(processes, servers int) time.Duration {
	return min(max(ShortestRound, time.Duration(processes*servers)*time.Second/probesPerSecond), 24*time.Hour)
}

// Prober probes a changing set of servers. It is safe for concurrent use.
type Prober struct {
	self    lcfs.ServerID
	dial    func(ctx context.Context, addr string) (net.Conn, error)
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	targets map[lcfs.ServerID]*target
	// the targets that are doubted or have failed; most heartbeats look at no others
	troubled map[lcfs.ServerID]*target
	next     []*target // due for a routine probe
	started  time.Time // when Probe last looked for due servers
	credit   float64   // routine probes that may start; it spreads them over their round
}

// target is one server. Prober.mu guards all fields but id and addr, which never change.
type target struct {
	id       lcfs.ServerID
	addr     string
	probed   time.Time // start of the last probe
	probing  bool
	doubted  bool // a real connection has failed since the last probe
	failures int  // probes in a row
}

// New returns a Prober without servers. It never probes self, which may be "".
func New(self lcfs.ServerID, dial func(ctx context.Context, addr string) (net.Conn, error)) *Prober {
	p := &Prober{self: self, dial: dial, targets: map[lcfs.ServerID]*target{},
		troubled: map[lcfs.ServerID]*target{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Close ends the running probes.
func (p *Prober) Close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.running.Wait()
}

// SetServers applies the leader's list of chunkservers, or a change of that list.
func (p *Prober) SetServers(list *wire.Servers) {
	change, err := list.Changes()
	if err != nil {
		return // client.Data gets the same list, and logs the error
	}
	addrs := make(map[lcfs.ServerID]string, len(change.Servers))
	for _, s := range change.Servers {
		addrs[lcfs.ServerID(s.Id)] = s.Addr
	}
	if change.Whole {
		p.SetAddrs(addrs)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range change.Gone {
		delete(p.targets, lcfs.ServerID(id))
	}
	p.addTargets(addrs)
}

// SetAddrs replaces the servers. The Prober keeps its findings on a server whose address stays.
func (p *Prober) SetAddrs(addrs map[lcfs.ServerID]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.targets, func(id lcfs.ServerID, _ *target) bool { return addrs[id] == "" })
	p.addTargets(addrs)
}

func (p *Prober) addTargets(addrs map[lcfs.ServerID]string) {
	for id, addr := range addrs {
		if t := p.targets[id]; id != p.self && addr != "" && (t == nil || t.addr != addr) {
			p.targets[id] = &target{id: id, addr: addr}
		}
	}
	maps.DeleteFunc(p.troubled, func(id lcfs.ServerID, t *target) bool { return p.targets[id] != t })
}

// Doubt has a server probed out of turn, because a real connection to it has failed.
func (p *Prober) Doubt(id lcfs.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.targets[id]; t != nil {
		t.doubted, p.troubled[id] = true, t
	}
}

// Probe starts the probes that are due, and does not wait for them. round is the pause between two
// probes of a server that answers; with 0, Probe does nothing.
func (p *Prober) Probe(round time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if round <= 0 || now.Sub(p.started) < leastPause || p.ctx.Err() != nil {
		return
	}
	elapsed := min(now.Sub(p.started), ShortestRound)
	p.started, p.credit = now, min(p.credit+float64(len(p.targets))*elapsed.Seconds()/round.Seconds(), maxRoutine)
	for _, t := range longestWaiting(p.troubled, maxRetries, func(*target) bool { return true }) {
		p.startProbe(t, now)
	}
	isDue := func(t *target) bool {
		return p.targets[t.id] == t && p.troubled[t.id] == nil && !t.probing && now.Sub(t.probed) >= round
	}
	if p.next = slices.DeleteFunc(p.next, func(t *target) bool { return !isDue(t) }); len(p.next) < int(p.credit) {
		p.next = slices.Clone(longestWaiting(p.targets, maxRoutine, isDue))
	}
	for ; p.credit >= 1 && len(p.next) > 0; p.credit, p.next = p.credit-1, p.next[1:] {
		p.startProbe(p.next[0], now)
	}
}

// startProbe probes a server in the background. mu is held.
func (p *Prober) startProbe(t *target, now time.Time) {
	t.probed, t.probing, t.doubted = now, true, false
	p.running.Go(func() { p.probe(t) })
}

// longestWaiting returns the due targets whose last probes are the oldest.
func longestWaiting(all map[lcfs.ServerID]*target, most int, isDue func(*target) bool) (due []*target) {
	for _, t := range all { // in random order, so that processes begin with different servers
		if !t.probing && isDue(t) {
			due = append(due, t)
		}
	}
	slices.SortFunc(due, func(a, b *target) int { return a.probed.Compare(b.probed) })
	return due[:min(len(due), most)]
}

func (p *Prober) probe(t *target) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	conn, err := p.dial(ctx, t.addr)
	if err == nil {
		conn.Close()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.probing = false
	if t.failures++; err == nil {
		t.failures = 0
	}
	switch {
	case p.targets[t.id] != t: // the server has left or moved
	case t.failures > 0 || t.doubted:
		p.troubled[t.id] = t
	default:
		delete(p.troubled, t.id)
	}
}

// Unreached returns the sorted names of the servers to which this process cannot connect, at most
// MaxReported.
func (p *Prober) Unreached() (ids []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, t := range p.troubled {
		if t.failures >= maxFailures {
			ids = append(ids, string(id))
		}
	}
	slices.Sort(ids)
	return ids[:min(len(ids), MaxReported)]
}
