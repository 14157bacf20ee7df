package reach

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// network has servers whose address is their name. It drops the packets to closed addresses.
type network struct {
	*Prober
	mu     sync.Mutex
	closed map[string]bool
	dialed map[string]int
}

func newNetwork(t *testing.T, servers int) *network {
	n := &network{closed: map[string]bool{}, dialed: map[string]int{}}
	n.Prober = New("self", func(ctx context.Context, addr string) (net.Conn, error) {
		n.mu.Lock()
		n.dialed[addr]++
		closed := n.closed[addr]
		n.mu.Unlock()
		if closed {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, _ := net.Pipe()
		return conn, nil
	})
	t.Cleanup(n.Close)
	list := &wire.Servers{Servers: []*wire.Server{{Id: "self", Addr: "self"}}}
	for i := range servers {
		list.Servers = append(list.Servers, &wire.Server{Id: fmt.Sprint("s", i), Addr: fmt.Sprint("s", i)})
	}
	n.SetServers(list)
	return n
}

func (n *network) setClosed(addr string, closed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed[addr] = closed
}

// passHeartbeats lets heartbeats pass, and then checks the findings.
func (n *network) passHeartbeats(t *testing.T, beats int, round time.Duration, unreached ...string) {
	t.Helper()
	for range beats {
		n.Probe(round)
		n.Probe(round) // a leader may send heartbeats early
		time.Sleep(2 * time.Second)
	}
	synctest.Wait()
	if got := n.Unreached(); !slices.Equal(got, unreached) {
		t.Errorf("unreached: %v, want %v", got, unreached)
	}
}

func TestClosedPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3)
		n.setClosed("self", true)
		for range 3 { // two failures in a row are no finding, however often
			n.setClosed("s1", true)
			n.Doubt("s1")
			n.passHeartbeats(t, 2, ShortestRound)
			n.setClosed("s1", false)
			n.passHeartbeats(t, 1, ShortestRound)
		}
		n.setClosed("s1", true)
		n.passHeartbeats(t, 4, ShortestRound, "s1")
		n.setClosed("s1", false)
		n.passHeartbeats(t, 1, ShortestRound)
	})
}

func TestServerMovesOrLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3)
		for _, addr := range []string{"s0", "s1", "s2"} {
			n.setClosed(addr, true)
		}
		n.passHeartbeats(t, 5, 0) // the leader wants no probes
		n.passHeartbeats(t, 3, ShortestRound, "s0", "s1", "s2")
		change, err := proto.Marshal(&wire.ServersChange{Gone: []string{"s0"},
			Servers: []*wire.Server{{Id: "s1", Addr: "elsewhere"}}})
		if err != nil {
			t.Fatal(err)
		}
		n.SetServers(&wire.Servers{Known: &wire.KnownServers{}, Change: change})
		n.passHeartbeats(t, 0, ShortestRound, "s2")
		n.SetAddrs(map[lcfs.ServerID]string{"s1": "elsewhere"})
		n.passHeartbeats(t, 0, ShortestRound)
	})
}

// TestManyServers: the rate of probes is limited, every server has its turn, and a server that has
// failed a real connection does not wait for its turn.
func TestManyServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const beats = 40
		n := newNetwork(t, beats*maxRoutine)
		n.passHeartbeats(t, beats, ShortestRound)
		for addr, times := range n.dialed {
			if times != 1 {
				t.Errorf("%s was probed %d times", addr, times)
			}
		}
		if len(n.dialed) != beats*maxRoutine {
			t.Errorf("%d servers were probed", len(n.dialed))
		}
		n.setClosed("s7", true)
		n.passHeartbeats(t, 5, time.Hour)
		n.Doubt("s7")
		n.passHeartbeats(t, maxFailures, time.Hour, "s7")
	})
}

// TestLargeClusterProbesRarely: 5,000 mounts must not probe 1,000 servers at their start, nor
// later.
func TestLargeClusterProbesRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mounts, servers, seconds = 5000, 1000, 600
		n := newNetwork(t, servers)
		n.passHeartbeats(t, seconds/2, RoundFor(mounts, servers))
		if rate := len(n.dialed) * mounts / seconds; rate < probesPerSecond/2 || rate > probesPerSecond {
			t.Errorf("the mounts make %d probes a second", rate)
		}
	})
}
