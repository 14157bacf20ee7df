package consensus

import (
	"math"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// follower returns a node that is none of the given ones.
func (c *masters) follower(but ...*Node) *Node {
	for _, n := range c.nodes {
		if !slices.Contains(but, n) {
			return n
		}
	}
	return nil
}

// TestVoteAfterConnectionsEnded has a master ask for a vote after all its connections have ended,
// as they do when the authority is replaced.
func TestVoteAfterConnectionsEnded(t *testing.T) {
	t.Parallel()
	memnet.Run(t, testVoteAfterConnectionsEnded)
}

func testVoteAfterConnectionsEnded(t *testing.T) {
	c := startMasters(t)
	leader := c.awaitLeader(t)
	candidate := c.follower(leader)
	voter := c.follower(leader, candidate)
	harness.Await(t, "the candidate taking part", candidate.rejoin.isOver)
	id, address := raft.ServerID(voter.peer), raft.ServerAddress(voter.peer)
	// the voter has a leader, so it refuses, and nothing changes
	ask := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax,
		Addr: []byte(candidate.peer)}, Term: math.MaxInt64, LastLogTerm: math.MaxInt64}
	for range 2 {
		var answer raft.RequestVoteResponse
		err := candidate.transport.RequestVote(id, address, ask, &answer)
		if err != nil || answer.ProtocolVersion == 0 {
			t.Fatalf("the voter answers %+v, %v", answer, err)
		}
		c.lan.withLock(func() {
			for conn, ends := range c.lan.conns {
				if ends[0] == candidate.cfg.ID {
					conn.Close()
				}
			}
		})
	}
}

// TestHandOverIsRepeated has the first transfer of the lead fail: the heir gets no vote, and the
// leader that no master can connect to is elected again.
func TestHandOverIsRepeated(t *testing.T) { t.Parallel(); memnet.Run(t, testHandOverIsRepeated) }

func testHandOverIsRepeated(t *testing.T) {
	c := startMasters(t)
	old := c.awaitLeader(t)
	first := old.leadingTerm()
	c.lan.withLock(func() {
		c.lan.refuses = func(from, to lcfs.ServerID) bool {
			stands := from != old.cfg.ID && c.nodes[from].raft.State() == raft.Candidate
			last, _ := old.log.LastID() // an error is fatal
			return to == old.cfg.ID || stands && last.Term == first
		}
	})
	harness.Await(t, "another leader", func() bool { return c.awaitLeader(t) != old })
}

func TestHears(t *testing.T) { t.Parallel(); memnet.Run(t, testHears) }

func testHears(t *testing.T) {
	c := startMasters(t)
	var leader, follower *Node
	harness.Await(t, "both hearing the other", func() bool {
		leader = c.awaitLeader(t)
		follower = c.follower(leader)
		return leader.Hears(t.Context(), follower.cfg.ID) && follower.Hears(t.Context(), leader.cfg.ID)
	})
	c.lan.disconnect(follower.cfg.ID)
	harness.Await(t, "neither hearing the other", func() bool {
		return !leader.Hears(t.Context(), follower.cfg.ID) && !follower.Hears(t.Context(), leader.cfg.ID)
	})
}
