package client

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	// Search waits this long for a connection before it asks the next master; the attempt goes on
	// meanwhile. A machine that is gone does not even refuse connections.
	reachFor = time.Second
	// A connected master has this long to say whether it leads. The limit doubles after each late
	// answer: a master may hang, or may have thousands of peers to answer.
	answerFor    = 10 * time.Second
	maxDoublings = 4
	maxHints     = 2 // redirections to the leader that one round follows
	// average time between two checks of the spare connections
	spareEvery = 10 * time.Second
	// rounds of a resting process that follow one another without a rest, enough for an election
	eagerRounds = 30
)

// Conn is a connection to a master.
type Conn interface {
	grpc.ClientConnInterface
	io.Closer
}

// Masters holds the addresses of a cluster's masters, and searches for the leader. Masters is
// safe for concurrent use, but only one Search may run at a time.
//
// Masters keeps spare connections to the followers. So no handshake is needed when the leader dies,
// which thousands of processes would start at once. A connection attempt is never dropped because a
// master is busy. A process keeps no spare connection while its wait.Loops rest.
type Masters struct {
	dial  func(addr string) (Conn, error)
	mu    sync.Mutex
	addrs []string
	last  string    // address of the last leader
	leads bool      // last still leads, as far as is known
	since time.Time // when that leader was found
	late  int       // answers that timed out since then
	// connections to masters that do not lead or have yet to answer, by address
	spare map[string]Conn

	checked map[string]bool // the addresses that have passed CheckRelease; only Search uses it
}

// NewMasters returns a Masters that starts with addrs (HOST:PORT), present or former addresses of
// some masters. dial returns a connection that connects on first use.
func NewMasters(addrs []string, dial func(addr string) (Conn, error)) *Masters {
	return &Masters{addrs: addrs, dial: dial, spare: map[string]Conn{}, checked: map[string]bool{}}
}

// Addrs returns the masters' addresses as a master last reported them. The caller must not change
// the slice.
func (m *Masters) Addrs() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.addrs
}

// SetAddrs stores the addresses that a master has sent. An empty list changes nothing.
func (m *Masters) SetAddrs(addrs []string) {
	if len(addrs) == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addrs = addrs
}

// Visit is one attempt of Search to find out whether a master leads.
type Visit struct {
	Conn         // nil if Err is set
	Addr  string // HOST:PORT
	Err   error
	m     *Masters
	end   context.CancelFunc
	watch *time.Timer
	at    stage
	late  bool // guarded by the mu of m
	// the leader's address according to this master; "" if it knows none
	leader string
	stays  bool // see Stay
	loops  *wait.Loops
}

type stage uint8

const (
	connecting stage = iota
	asked
	refused
	leading
)

// Search calls serve with one master after another until serve returns false or ctx ends. serve
// opens a stream with the context that it gets, which ends if the master takes too long. serve
// reports its progress with Reached, Refused and Leads. If the master leads, serve returns when the
// connection has ended. After each round, Search sleeps for pause(rounds), where rounds counts the
// rounds without a leader.
func (m *Masters) Search(ctx context.Context, serve func(context.Context, *Visit) (again bool),
	pause func(rounds int) time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { m.keepSpareConns(ctx) })
	defer m.closeSparesExcept(nil)
	defer running.Wait()
	defer cancel()
	gone := "" // an unreachable master, which may have been the leader
	for rounds := 0; ctx.Err() == nil; {
		// Finish one list before taking the next: each master may list the addresses in another
		// order. If a master names the leader, ask the leader next. maxHints ends redirections in a
		// circle.
		for next, hints := m.nextRoundAddrs(), 0; len(next) > 0; {
			v, ctx := m.beginVisit(ctx, next[0])
			if gone != "" {
				ctx = wire.SayGone(ctx, gone)
			}
			again := serve(ctx, v)
			v.releaseConn()
			switch {
			case v.at == connecting:
				gone = v.Addr
			case v.Addr == gone:
				gone = ""
			}
			if !again {
				return
			}
			if v.at == leading {
				rounds = 0
			}
			if v.stays {
				next, hints = m.listAddrsFrom(v.Addr), 0
				continue
			}
			next = next[1:]
			if hints < maxHints && v.leader != "" {
				others := slices.DeleteFunc(next, func(addr string) bool { return addr == v.leader })
				next, hints = append([]string{v.leader}, others...), hints+1
			}
		}
		rounds++
		m.pauseSearch(ctx, rounds, pause(rounds))
	}
}

// pauseSearch waits between two rounds. A resting process soon makes one round in a wait.RestBeat.
func (m *Masters) pauseSearch(ctx context.Context, rounds int, pause time.Duration) {
	loops := wait.LoopsOf(ctx)
	if rounds <= eagerRounds {
		loops = nil
	}
	if loops.IsResting() {
		m.closeSparesExcept(nil) // gRPC would keep connecting them
	}
	_ = loops.Sleep(ctx, pause)
}

// listAddrsFrom returns the addresses of a round that begins with first.
func (m *Masters) listAddrsFrom(first string) []string {
	others := slices.DeleteFunc(slices.Clone(m.Addrs()), func(addr string) bool { return addr == first })
	return append([]string{first}, others...)
}

// nextRoundAddrs returns the addresses of the next round, in order.
func (m *Masters) nextRoundAddrs() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	addrs := slices.Clone(m.addrs)
	if i := slices.Index(addrs, m.last); i >= 0 {
		// ask the former leader last: its machine may be gone, and not even refuse connections
		addrs = append(slices.Delete(addrs, i, i+1), m.last)
	}
	return addrs
}

func (m *Masters) beginVisit(ctx context.Context, addr string) (*Visit, context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	v := &Visit{Addr: addr, m: m, end: cancel, loops: wait.LoopsOf(ctx)}
	m.mu.Lock()
	defer m.mu.Unlock()
	if v.Conn = m.spare[addr]; v.Conn == nil {
		v.Conn, v.Err = m.dial(addr)
	}
	delete(m.spare, addr)
	v.watch = time.AfterFunc(reachFor, v.timeOut)
	return v, ctx
}

func (v *Visit) timeOut() {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.late = true
	v.end()
}

// Reached records that the connection is up and the master has been asked.
func (v *Visit) Reached() {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.at = asked
	v.watch.Reset(answerFor << min(v.m.late, maxDoublings))
}

// IsReached reports whether a master of this cluster was at the address.
func (v *Visit) IsReached() bool { return v.at != connecting }

// Refused records that the master has refused the caller. leader is the address of the leader, ""
// if the master knows none.
func (v *Visit) Refused(leader string) { v.at, v.leader = refused, leader }

// Leads records that the master leads and accepts the caller, and stops the timeout. Call SetAddrs
// first.
func (v *Visit) Leads() {
	if v.loops.IsResting() {
		v.m.closeSparesExcept(nil)
	}
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.watch.Stop()
	v.at, v.m.last, v.m.leads, v.m.since, v.m.late = leading, v.Addr, true, time.Now(), 0
	if !slices.Contains(v.m.addrs, v.Addr) { // the leader lists itself first, under another address
		v.m.last = v.m.addrs[0]
	}
}

// Stay makes Search ask this master again, at once and over a new connection. The caller has ended
// the stream to a leader by itself.
func (v *Visit) Stay() { v.stays = true }

// releaseConn keeps the connection as a spare, unless it has failed or led to the leader.
func (v *Visit) releaseConn() {
	v.end()
	v.watch.Stop()
	m := v.m
	m.mu.Lock()
	if v.late && v.at == asked {
		m.late++
	}
	m.leads = false
	keep := v.Err == nil && (v.late || v.at == refused)
	if keep {
		m.spare[v.Addr] = v.Conn
	}
	m.mu.Unlock()
	if v.Err == nil && !keep {
		_ = v.Close()
	}
}

// closeSparesExcept closes all spare connections except to the addresses in but.
func (m *Masters) closeSparesExcept(but []string) {
	m.mu.Lock()
	var over []Conn
	for addr, conn := range m.spare {
		if !slices.Contains(but, addr) {
			over = append(over, conn)
			delete(m.spare, addr)
		}
	}
	m.mu.Unlock()
	for _, conn := range over {
		_ = conn.Close()
	}
}

// keepSpareConns keeps connections to all followers while there is a leader, until ctx ends. It
// makes none just after a leader change, when the new leader has thousands of peers to welcome.
func (m *Masters) keepSpareConns(ctx context.Context) {
	loops := wait.LoopsOf(ctx)
	for loops.Sleep(ctx, spareEvery/2+rand.N(spareEvery)) == nil { // spread the processes' handshakes
		m.mu.Lock()
		addrs := m.addrs
		settled := m.leads && time.Since(m.since) >= spareEvery/2 && !loops.IsResting()
		for _, addr := range addrs {
			if !settled || addr == m.last {
				continue
			}
			if m.spare[addr] == nil {
				if conn, err := m.dial(addr); err == nil {
					m.spare[addr] = conn
				}
			}
			if conn, ok := m.spare[addr].(interface{ Connect() }); ok {
				conn.Connect() // does nothing if it is connected
			}
		}
		m.mu.Unlock()
		m.closeSparesExcept(addrs)
	}
}
