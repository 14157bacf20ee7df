package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/wait"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestArrivalRefuses sends messages to a node that has heard of term 7 and of entry 100 of term 5.
func TestArrivalRefuses(t *testing.T) {
	v, err := openTestVote(t, new(disk.Mem), true)
	if err != nil {
		t.Fatal(err)
	}
	a := newRejoin(&Node{vote: v})
	a.recordReport("other", progress{term: 7, committed: logstore.EntryID{Term: 5, Index: 100},
		last: logstore.EntryID{Term: 5, Index: 110}})
	vote := func(term, lastTerm, last uint64) any {
		return &raft.RequestVoteRequest{Term: term, LastLogTerm: lastTerm, LastLogIndex: last}
	}
	refuses := func(message any) bool {
		answer := make(chan raft.RPCResponse, 1)
		return a.refuseMessage(raft.RPC{Command: message, RespChan: answer})
	}
	if !refuses(vote(9, 9, 200)) {
		t.Error("it votes before it has arrived")
	}
	a.deriveMinimumEntries()
	a.noVotesUpTo = a.term
	close(a.over)
	for _, c := range []struct {
		what    string
		message any
		refused bool
	}{
		{"a leader of an earlier term", &raft.AppendEntriesRequest{Term: 6}, true},
		{"the leader", &raft.AppendEntriesRequest{Term: 7}, false},
		{"a term in which it may have voted", vote(7, 6, 200), true},
		{"a candidate without a committed entry", vote(8, 5, 99), true},
		{"one without the newest", vote(8, 5, 109), true},
		{"one with the newest", vote(8, 5, 110), false},
		{"one of a later leader", vote(8, 6, 50), false},
		{"a first question", &raft.RequestPreVoteRequest{Term: 8, LastLogTerm: 5, LastLogIndex: 99}, true},
	} {
		if refuses(c.message) != c.refused {
			t.Errorf("%s: refused %v", c.what, !c.refused)
		}
	}
	a.preferenceOver.Store(true)
	if refuses(vote(8, 5, 100)) {
		t.Error("an entry that may not be committed is wanted for ever")
	}
	if !refuses(vote(8, 5, 99)) {
		t.Error("a committed entry is not wanted for ever")
	}
}

// TestRejoinSkipsStalls: a master that has stood still has not waited for its peers meanwhile.
func TestRejoinSkipsStalls(t *testing.T) { memnet.Run(t, testRejoinSkipsStalls) }

func testRejoinSkipsStalls(t *testing.T) {
	c := startMasters(t)
	c.propose(t, []byte("everywhere"))
	c.awaitSameState(t)
	c.stop(t, "m3")
	c.start(t, "m2", c.stop(t, "m2"))
	a := c.nodes["m2"].rejoin
	mayLeadWithoutPreferred := func() bool { return a.mayLead(a.noVotesUpTo+1, a.required) }
	a.recordReport("other", progress{last: logstore.EntryID{Term: 1000, Index: 1000}})
	time.Sleep(100 * time.Millisecond) // m1 answers
	if wait.FeignStall(time.Minute); a.isOver() {
		t.Error("a stall ends the wait for m3")
	}
	harness.Await(t, "the end of the rejoin", a.isOver)
	if wait.FeignStall(time.Minute); mayLeadWithoutPreferred() {
		t.Error("a stall ends the preference for the newest entry")
	}
	harness.Await(t, "the end of the preference", mayLeadWithoutPreferred)
}

// TestRequiredEntryIsKept opens a file of votes again.
func TestRequiredEntryIsKept(t *testing.T) {
	d, want := new(disk.Mem), logstore.EntryID{Term: 5, Index: 100}
	v, err := openTestVote(t, d, true)
	if err == nil {
		err = v.requireEntry(want)
	}
	if err == nil {
		v, err = openTestVote(t, d, false)
	}
	if err != nil || v.required != want {
		t.Errorf("%v, %v", v.required, err)
	}
}
