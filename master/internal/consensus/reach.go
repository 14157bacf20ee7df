package consensus

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	connectTimeout = 3 * time.Second
	transferTries  = 3
	electedAfter   = 20 // heartbeats within which the election after a failed transfer is over
)

// watchReach transfers the lead if the peers cannot connect to this node twice in a row. Raft would
// not notice, as the leader opens its connections; but mounts and chunkservers could not connect
// either. The lead stays here if no other master is better connected.
func (n *Node) watchReach() {
	var ceded time.Time // when another master last took the lead over
	for pause := 10 * heartbeat; n.cfg.Loops.Sleep(n.ctx, pause) == nil; {
		pause = 10 * heartbeat
		if n.leadingTerm() == 0 || n.isOnlyVoter() {
			n.missed.Store(0)
			continue
		}
		reached, heir := n.probeReachability()
		if reached {
			n.missed.Store(0)
			ceded = time.Time{}
			continue
		}
		switch n.missed.Add(1) {
		case 1: // programs may be waiting already
			pause = heartbeat
		case 2:
			n.cfg.Log.Error(
				"the other masters cannot connect to this one: is its address right, and open in the firewall?", "addr",
				n.cfg.Addr)
		}
		if n.IsReachable() || heir == "" || !ceded.IsZero() && time.Since(ceded) < cedeEvery {
			continue
		}
		if n.transferLead(heir) {
			ceded = time.Now()
		}
	}
}

// transferLead transfers the lead to heir, and reports whether this node is rid of it. The transfer
// may fail, or heir may lose the election and this node win the next one; transferLead then repeats
// the transfer.
func (n *Node) transferLead(heir string) bool {
	for range transferTries {
		term := n.leadingTerm()
		if err := n.HandLeadTo(heir); err != nil {
			n.cfg.Log.Info("it did not take the lead over", "server", heir, "err", err)
			term = 0
		}
		if !n.pollUntil(n.ctx, electedAfter*heartbeat, func() bool { return n.leadingTerm() > term }) {
			return true
		}
		// raft ignores a transfer to a master whose own election has not timed out yet
		if n.pollUntil(n.ctx, 3*heartbeat, func() bool { return n.leadingTerm() == 0 }) {
			break
		}
	}
	return false
}

// HandLeadTo has the voter with this raft name stand for election. The node takes no commands
// meanwhile. After nil, the voter may still lose that election.
func (n *Node) HandLeadTo(heir string) error {
	n.cfg.Log.Warn("another master should lead", "server", heir)
	return n.callRaft("step down", func() error {
		return n.raft.LeadershipTransferToServer(raft.ServerID(heir), raft.ServerAddress(heir)).Error()
	})
}

// pollUntil reports whether done returns true within a limit, and before ctx ends.
func (n *Node) pollUntil(ctx context.Context, limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !done() {
		if wait.Sleep(ctx, heartbeat/20) != nil {
			return false
		}
	}
	return true
}

// Hears reports whether heartbeats pass between this node and another master, one of which leads.
// They may pass although this node cannot connect to that master: the leader opens the connection,
// and a new firewall spares old connections. Hears waits for the next heartbeat if one is due.
func (n *Node) Hears(ctx context.Context, id lcfs.ServerID) bool {
	began := time.Now()
	return began.Sub(n.lastHeartbeat(id)) < 2*heartbeat &&
		n.pollUntil(ctx, heartbeat, func() bool { return n.lastHeartbeat(id).After(began) })
}

func (n *Node) lastHeartbeat(id lcfs.ServerID) time.Time {
	if leader, self, _ := n.Leader(); leader == id && !self {
		return n.raft.LastContact()
	}
	n.transport.mu.Lock()
	defer n.transport.mu.Unlock()
	return n.transport.answered[id]
}

// IsReachable returns false while this node leads and has found that its peers cannot connect to
// it.
func (n *Node) IsReachable() bool { return n.missed.Load() < 2 }

// probeReachability reports whether a majority, this node included, can connect to this node. heir
// is a master that cannot, but that can connect to a majority.
func (n *Node) probeReachability() (yes bool, heir string) {
	var voters []string
	for _, m := range n.Members() {
		if m.Voter {
			voters = append(voters, m.Peer)
		}
	}
	ctx, cancel := context.WithTimeout(n.ctx, 2*connectTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	by := 1
	for _, peer := range voters {
		if peer == n.peer {
			continue
		}
		asking.Go(func() {
			connects, err := n.streams.askReachablePeers(ctx, peer, voters)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil: // the peer is down
			case slices.Contains(connects, n.peer):
				by++
			case len(connects) > len(voters)/2:
				heir = peer
			}
		})
	}
	asking.Wait()
	return by > len(voters)/2, heir
}

// askReachablePeers returns the masters among others that peer can connect to. After the greeting
// come their number (1 byte) and each name, preceded by its length (1 byte); the answer is 1 byte
// for each, 1 or 0. An older version closes the connection, and counts as reaching them all.
func (s *streamLayer) askReachablePeers(ctx context.Context, peer string, others []string) ([]string, error) {
	c, err := s.dialAndGreet(ctx, peer, wantConnect)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	p := []byte{byte(len(others))}
	for _, name := range others {
		p = append(append(p, byte(len(name))), name...)
	}
	_, _ = c.Write(p) // an error shows in the read
	answer := make([]byte, len(others))
	if _, err := io.ReadFull(c, answer); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, err
	} else if err != nil {
		return others, nil
	}
	var connects []string
	for i, name := range others {
		if answer[i] == 1 {
			connects = append(connects, name)
		}
	}
	return connects, nil
}

// serveReachablePeers answers askReachablePeers.
func (s *streamLayer) serveReachablePeers(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, connectTimeout)
	defer cancel()
	p := make([]byte, 256)
	if _, err := io.ReadFull(c, p[:1]); err != nil {
		return err
	}
	answer := make([]byte, p[0])
	var trying sync.WaitGroup
	defer trying.Wait()
	for i := range answer {
		if _, err := io.ReadFull(c, p[:1]); err != nil {
			return err
		}
		name := p[1:][:p[0]]
		if _, err := io.ReadFull(c, name); err != nil {
			return err
		}
		peer := string(name)
		trying.Go(func() {
			if peer != s.self {
				if _, _, err := s.askIndexes(ctx, peer); err != nil {
					return
				}
			}
			answer[i] = 1
		})
	}
	trying.Wait()
	_, err := c.Write(answer)
	return err
}
