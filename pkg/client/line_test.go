package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	ms      = time.Millisecond
	lan     = 200 * time.Microsecond
	megabit = 125_000 // bytes per second
	large   = 3 * leaf
)

// newLineRig returns a new mount's view of a whole replica at each round trip.
func newLineRig(t *testing.T, rate int64, trips ...time.Duration) *rig {
	r := newRig(t, code21, make([]erasure.Shard, len(trips))...)
	r.row.Code = nil
	r.mountBehindLine(rate, trips...)
	return r
}

func (r *rig) mountBehindLine(rate int64, trips ...time.Duration) {
	r.rate.Store(rate)
	r.moveTo(trips...)
	r.cfg.ConnectEarly = true
	r.SetServers(&wire.Servers{})
	r.SetServers(&wire.Servers{Servers: r.list})
	time.Sleep(2 * wire.HelloTimeout)
}

func (r *rig) moveTo(trips ...time.Duration) {
	for i, f := range r.servers {
		f.trip.Store(int64(trips[i%len(trips)]))
	}
}

// readTogether runs readers that read size bytes some times each, and returns how long that took.
func (r *rig) readTogether(readers, times, size int) time.Duration {
	start := time.Now()
	var all sync.WaitGroup
	for i := range readers {
		all.Go(func() {
			for range times {
				r.want("read", r.read(i, size-i), nil)
			}
		})
	}
	all.Wait()
	return time.Since(start)
}

func (r *rig) sum(of func(*fake) int32) (n int) {
	synctest.Wait()
	for _, f := range r.servers {
		n += int(of(f))
	}
	return n
}

func takeReads(f *fake) int32 { return f.reads.Swap(0) }
func takeDials(f *fake) int32 { return f.dials.Swap(0) }
func openConns(f *fake) int32 { return f.conns.Load() }

func wantBetween[T ~int | ~int64](t *testing.T, what string, got, least, most T) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: %v, want %v to %v", what, got, least, most)
	}
}

func TestFullLineCausesNoSecondRead(t *testing.T) {
	for _, l := range []Line{{lan, 100 * megabit, 0}, {20 * ms, 100 * megabit, 0}, {150 * ms, 100 * megabit, 0},
		{50 * ms, 5 * megabit, 0}} {
		inBubble(t, fmt.Sprint(l), func(t *testing.T) {
			r := newLineRig(t, l.Rate, l.RoundTrip, l.RoundTrip)
			r.readTogether(24, 2, large)
			r.want("reads of replicas", r.sum(takeReads), 48)

			r = newRig(t, code22)
			r.mountBehindLine(l.Rate, l.RoundTrip)
			r.readTogether(24, 1, large)
			r.want("reads of shards", r.takeReadCounts(), "[24 0 0 0]")
			r.deprioritizeServer("cs-0")
			r.readTogether(12, 1, large)
			r.want("reads to decode from", r.takeReadCounts(), "[0 12 12 0]")
		})
	}
}

func TestBadServerCausesShortPause(t *testing.T) {
	for name, spoil := range map[string]func(*fake){
		"dead":             func(f *fake) { f.down.Store(true) },
		"hangs":            func(f *fake) { f.hangs.Store(true) },
		"stops in between": func(f *fake) { f.pause.Store(int64(30 * time.Second)) },
		"trickles":         func(f *fake) { f.pause.Store(int64(90 * ms)) },
	} {
		for _, trip := range []time.Duration{lan, 20 * ms} {
			inBubble(t, fmt.Sprint(name, " at ", trip), func(t *testing.T) {
				coded := newRig(t, code21)
				coded.mountBehindLine(100*megabit, trip)
				for _, r := range []*rig{coded, newLineRig(t, 100*megabit, trip, trip)} {
					spoil(r.servers[0])
					wantBetween(t, "first read", r.readTogether(1, 1, large), 0, 600*ms)
					wantBetween(t, "next read", r.readTogether(1, 1, large), 0, 100*ms)
				}
			})
		}
	}
	inBubble(t, "other reads fill the line", func(t *testing.T) {
		r := newLineRig(t, 100*megabit, 20*ms, 20*ms)
		r.servers[0].hangs.Store(true)
		var others sync.WaitGroup
		others.Go(func() {
			for range 50 {
				r.want("other read", r.ReadReplica(t.Context(), Replica{Server: "cs-1"}, 0, make([]byte, large)), nil)
			}
		})
		wantBetween(t, "read", r.readTogether(1, 1, 100), 500*ms, time.Second)
		others.Wait()
	})
}

func TestFarReadsShareConnections(t *testing.T) {
	inBubble(t, "the first reads take one round trip", func(t *testing.T) {
		r := newLineRig(t, 0, 20*ms)
		r.want("time", r.readTogether(100, 1, 1000), 20*ms)
	})
	inBubble(t, "one spare connection is enough", func(t *testing.T) {
		r := newLineRig(t, 0, 20*ms)
		r.readTogether(1, 20, 1000)
		r.want("connections", r.sum(openConns), firstConns)
	})
	inBubble(t, "small reads pass large ones", func(t *testing.T) {
		r := newLineRig(t, 100*megabit, 20*ms)
		var ahead sync.WaitGroup
		ahead.Go(func() { r.readTogether(40, 1, large) })
		time.Sleep(ms)
		r.mu.Lock()
		spare := r.Data.servers["cs-0"].takeIdleConn()
		r.mu.Unlock()
		spare.Close()
		wantBetween(t, "time without a spare connection", r.readTogether(1, 1, 10_000), 0, 65*ms)
		wantBetween(t, "time", r.readTogether(3, 1, 10_000), 0, 30*ms)
		ahead.Wait()
		wantBetween(t, "connections", r.sum(takeDials), 3, 5)
	})
	inBubble(t, "a cancelled read fails no other", func(t *testing.T) {
		r := newLineRig(t, 100*megabit, 20*ms)
		ctx, cancel := context.WithTimeout(t.Context(), 25*ms)
		defer cancel()
		go func() { _ = r.ReadReplica(ctx, Replica{Server: "cs-0"}, 0, make([]byte, large)) }()
		synctest.Wait()
		r.readTogether(30, 1, large)
		wantBetween(t, "connections", r.sum(takeDials), 2, 5)
	})
	inBubble(t, "near reads do not", func(t *testing.T) {
		r := newLineRig(t, 0, lan)
		r.want("connections of a new mount", r.sum(openConns), 0)
		r.readTogether(20, 1, large)
		r.want("connections", r.sum(openConns), 20)
	})
	inBubble(t, "early connections are few, and end", func(t *testing.T) {
		r := newRig(t, code21, make([]erasure.Shard, 30)...)
		r.mountBehindLine(0, 20*ms)
		r.want("connections", r.sum(openConns), firstServers*firstConns)
		time.Sleep(idleLife)
		r.want("later", r.sum(openConns), 0)
	})
}

func TestNearestReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLineRig(t, 0, 40*ms, 6*ms, 5*ms)
		readInTurn := func() string {
			for range 10 {
				go r.readTogether(1, 1, 100)
				synctest.Wait()
			}
			time.Sleep(time.Second)
			return r.takeReadCounts()
		}
		r.want("round trip", r.Line().RoundTrip, 5*ms)
		r.want("reads", readInTurn(), "[0 5 5]")

		row := &wire.ChunkRow{Header: r.row.Header}
		for _, s := range r.list {
			row.Replicas = append(row.Replicas, &wire.Replica{Server: s.Id, State: uint32(meta.ReplicaWriting),
				ReceiptKey: make([]byte, len(pki.ReceiptKey{}))})
		}
		c, err := r.Open(t.Context(), row)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		r.want("first server", r.count(func(f *fake) *atomic.Int32 { return &f.chains }), "[0 1 0]")
		r.want("last server", string(c.hops[2].Server), "cs-0")

		r.moveTo(lan, 6*ms, 5*ms)
		time.Sleep(2 * roundTripLife)
		readInTurn()
		r.want("reads after a move", readInTurn(), "[10 0 0]")

		r.cfg.Zone, r.list[2].Zone = "b", "b"
		r.SetServers(&wire.Servers{Servers: r.list})
		r.want("reads with a zone", readInTurn(), "[0 0 10]")
	})
}

func TestLineFollowsTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLineRig(t, 40*megabit, 50*ms)
		r.want("a new mount's line", r.Line(), Line{RoundTrip: 50 * ms})
		readByWindow := func(rounds int) int64 {
			for range rounds {
				l := r.Line()
				r.readTogether(1+int(2*l.RoundTrip.Seconds()*float64(l.Rate))/leaf, 4, leaf)
			}
			return r.Line().Rate / megabit
		}
		wantBetween(t, "Mbit/s", readByWindow(8), 36, 44)
		r.readTogether(1, 400, 100)
		wantBetween(t, "Mbit/s after small reads", r.Line().Rate/megabit, 36, 44)
		r.rate.Store(5 * megabit)
		wantBetween(t, "Mbit/s on a slower line", readByWindow(8), 4, 6)
		r.rate.Store(40 * megabit)
		wantBetween(t, "Mbit/s on the first line again", readByWindow(4), 36, 44)

		r.moveTo(80 * ms)
		time.Sleep(2 * idleLife)
		r.readAll()
		r.want("round trip after a move", r.Line().RoundTrip, 80*ms)
	})
}

func TestRandomLossesAddConnections(t *testing.T) {
	const trip = 20 * time.Millisecond
	d, c := NewData(Config{}), &serverConn{}
	defer d.Close()
	read := func(lost uint32, recent time.Duration) int {
		for range 20 {
			d.noteLosses(c, tcpState{leastTrip: trip, recentTrip: recent, outOfOrder: c.outOfOrderAtRead + lost})
		}
		return d.Line().MoreReads
	}
	if full, lossy, clean := read(5, 3*trip), read(5, trip), read(0, trip); full != 0 || lossy == 0 || clean != 0 {
		t.Errorf("further reads: %d on a full line, %d on a lossy one, %d on a clean one", full, lossy, clean)
	}
}
