package memnet

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"time"
)

const leastLatency = 50 * time.Microsecond

// Network joins machines. Like TCP it loses nothing of a connection as long as both ends live:
// bytes that do not get through come later. Network is safe for concurrent use.
type Network struct {
	mu        sync.Mutex
	rnd       *rand.Rand               // nil if all messages take the same time; guarded by mu
	listeners map[string]*listener     // by address; guarded by mu
	ports     int                      // handed out by newPort; guarded by mu
	cut       map[[2]string]bool       // from and to a machine: nothing passes; guarded by mu
	slow      map[string]time.Duration // more latency to and from a machine; guarded by mu
	uplinks   map[string]*uplink       // of the machines with a limited rate; guarded by mu
	changed   chan struct{}            // closed when cut changes; guarded by mu
}

// NewSteady returns a network on which all messages take the same time.
func NewSteady() *Network {
	return &Network{listeners: map[string]*listener{}, cut: map[[2]string]bool{}, slow: map[string]time.Duration{},
		uplinks: map[string]*uplink{}, changed: make(chan struct{})}
}

// NewRandom returns a network whose latencies vary. It loses one packet in a thousand, which TCP
// sends again.
func NewRandom(seed uint64) *Network {
	n := NewSteady()
	n.rnd = rand.New(rand.NewPCG(seed, 1))
	return n
}

// Cut lets nothing pass between a machine and the others.
func (n *Network) Cut(ip string, others ...string) {
	n.changeLinks(func() {
		for _, other := range others {
			n.cut[[2]string{ip, other}], n.cut[[2]string{other, ip}] = true, true
		}
	})
}

// EndCuts lets all machines reach one another again.
func (n *Network) EndCuts() { n.changeLinks(func() { clear(n.cut) }) }

// Delay makes all messages to and from a machine late by d.
func (n *Network) Delay(ip string, d time.Duration) { n.changeLinks(func() { n.slow[ip] = d }) }

// EndDelays takes all delays back.
func (n *Network) EndDelays() { n.changeLinks(func() { clear(n.slow) }) }

// uplink is the line on which a machine sends.
type uplink struct {
	rate   int64     // bits per second
	freeAt time.Time // when the line has sent all earlier messages
}

// smallMessage is the most bytes that pass the large messages of other connections, as they would
// with TCP.
const smallMessage = 4 << 10

// LimitRate lets a machine send only so many bits per second.
func (n *Network) LimitRate(ip string, rate int64) {
	n.changeLinks(func() { n.uplinks[ip] = &uplink{rate: rate} })
}

// occupyUplink returns the time that a machine needs to send its next message.
func (n *Network) occupyUplink(from string, size int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.uplinks[from]
	if u == nil {
		return 0
	}
	own := time.Duration(int64(size) * 8 * int64(time.Second) / u.rate)
	queued := max(time.Until(u.freeAt), 0) + own
	u.freeAt = time.Now().Add(queued)
	if size <= smallMessage {
		return own
	}
	return queued
}

// changeLinks changes what passes between machines.
func (n *Network) changeLinks(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.changed)
	n.changed = make(chan struct{})
}

// canReach reports whether anything gets from one machine to another now, and if not, when to ask
// again.
func (n *Network) canReach(from, to string) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cut[[2]string{from, to}], n.changed
}

// latency returns the time that the next message takes.
func (n *Network) latency(from, to string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := leastLatency + n.slow[from] + n.slow[to]
	if n.rnd == nil {
		return d
	}
	d += time.Duration(n.rnd.IntN(200)) * time.Microsecond
	if n.rnd.IntN(1000) == 0 {
		d += 200 * time.Millisecond
	}
	return d
}

// newPort returns the next of 40,000 ports above the ports of lcfs.
func (n *Network) newPort() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports++
	return strconv.Itoa(20000 + n.ports%40000)
}
