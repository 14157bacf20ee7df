package consensus

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// follower is a node whose leaders are played by the test.
type follower struct {
	*Node
	by    *Node // whose transport speaks for them
	state *tally
}

func startFollower(t *testing.T) follower {
	var l lan
	f := follower{state: new(tally)}
	f.Node = openNode(t, testConfig(t, &l, "m1", t.TempDir()), f.state)
	f.by = openNode(t, testConfig(t, &l, "m2", t.TempDir()), new(tally))
	return f
}

// commandEntry is entry i as the leader of that term wrote it.
func commandEntry(i, term uint64) *raft.Log {
	return &raft.Log{Index: i, Term: term, Data: fmt.Append(nil, i, "of term", term)}
}

// send tells the follower to have the entries from first to last behind one of term
// before, and what is committed.
func (f follower) send(t *testing.T, term, first, last, before, committed uint64) (taken bool) {
	t.Helper()
	req := &raft.AppendEntriesRequest{RPCHeader: f.header(), Term: term, PrevLogEntry: first - 1, PrevLogTerm: before,
		LeaderCommitIndex: committed}
	for i := first; i <= last; i++ {
		req.Entries = append(req.Entries, commandEntry(i, term))
	}
	var resp raft.AppendEntriesResponse
	if err := f.by.transport.AppendEntries(raft.ServerID(f.peer), raft.ServerAddress(f.peer), req, &resp); err != nil {
		t.Fatal(err)
	}
	if sent := first + uint64(len(req.Entries)); resp.Success && sent <= last {
		// the transport has sent some of them
		return f.send(t, term, sent, last, term, committed)
	}
	return resp.Success
}

func (f follower) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(f.by.peer), Addr: []byte(f.by.peer)}
}

// mustInstallSnapshot sends a snapshot of what the leaders had up to index.
func (f follower) mustInstallSnapshot(t *testing.T, term, index, before uint64, s *tally) {
	t.Helper()
	if !f.tryInstallSnapshot(t, term, index, before, s) {
		t.Fatal("the snapshot is refused")
	}
}

func (f follower) tryInstallSnapshot(t *testing.T, term, index, before uint64, s *tally) bool {
	t.Helper()
	var state bytes.Buffer
	if err := binary.Write(&state, binary.BigEndian, s.state()); err != nil {
		t.Fatal(err)
	}
	req := &raft.InstallSnapshotRequest{RPCHeader: f.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: term,
		LastLogIndex: index,
		LastLogTerm:  before, Size: int64(state.Len()), Configuration: raft.EncodeConfiguration(raft.Configuration{})}
	var resp raft.InstallSnapshotResponse
	// past the leader's own look at how far the follower is
	err := f.by.transport.NetworkTransport.InstallSnapshot(raft.ServerID(f.peer), raft.ServerAddress(f.peer), req,
		&resp, &state)
	if err != nil {
		t.Log(err)
	}
	return err == nil && resp.Success
}

// stateAfterTerms returns the state behind entries of these terms.
func stateAfterTerms(terms ...uint64) *tally {
	m := new(tally)
	for i, term := range terms {
		e := commandEntry(uint64(i+1), term)
		m.Apply([]Entry{{e.Index, e.Data}})
	}
	return m
}

func (f follower) awaitState(t *testing.T, terms ...uint64) {
	t.Helper()
	want := stateAfterTerms(terms...).state()
	harness.Await(t, fmt.Sprint("the state behind entries of terms ", terms),
		func() bool { return f.state.state() == want })
}

// TestCommitsOfTheOwnTail has a leader without news say how far the others have committed,
// while this one has a tail that nobody else has: as its own log has it, or behind a
// snapshot that has replaced it.
func TestCommitsOfTheOwnTail(t *testing.T) { memnet.Run(t, testCommitsOfTheOwnTail) }

func testCommitsOfTheOwnTail(t *testing.T) {
	f := startFollower(t)
	f.send(t, 1, 1, 9, 0, 2)
	f.awaitState(t, 1, 1)
	if !f.send(t, 2, 4, 3, 1, 6) {
		t.Error("it does not know entry 3")
	}
	if !f.send(t, 2, 4, 6, 1, 6) {
		t.Error("it has not taken entries 4 to 6")
	}
	f.awaitState(t, 1, 1, 1, 2, 2, 2)

	f = startFollower(t)
	f.send(t, 1, 1, 9, 0, 2)
	f.mustInstallSnapshot(t, 2, 5, 2, stateAfterTerms(1, 1, 1, 2, 2))
	if !f.send(t, 2, 6, 5, 2, 7) {
		t.Error("it does not know the snapshot's entry")
	}
	if !f.send(t, 2, 6, 7, 2, 7) {
		t.Error("it has not taken entries 6 and 7")
	}
	f.awaitState(t, 1, 1, 1, 2, 2, 2, 2)
}

// TestNoRoomWhileReplacing has no room for a moment, when a leader's entries are to replace others:
// those of the log, or those that raft remembers of it behind a snapshot.
func TestNoRoomWhileReplacing(t *testing.T) { memnet.Run(t, testNoRoomWhileReplacing) }

func testNoRoomWhileReplacing(t *testing.T) {
	for _, installed := range []bool{false, true} {
		f := startFollower(t)
		f.send(t, 1, 1, 9, 0, 2)
		before := uint64(1)
		if installed {
			f.mustInstallSnapshot(t, 2, 5, 2, stateAfterTerms(1, 1, 1, 2, 2))
			before = 2
		}
		full := f.cfg.Fault
		full.Fail("consensus.log.write", full.Hits("consensus.log.write")+1, syscall.ENOSPC)
		if f.send(t, 2, 6, 7, before, 7) {
			t.Fatal("it has taken entries without room")
		}
		if !installed && !f.send(t, 3, 10, 10, 1, 2) { // this leader has the old ones too
			t.Error("it has lost entries that it did not replace")
		}
		if !f.send(t, 4, 6, 7, before, 7) {
			t.Fatal("it does not follow again")
		}
		if installed {
			f.awaitState(t, 1, 1, 1, 2, 2, 4, 4)
		} else {
			f.awaitState(t, 1, 1, 1, 1, 1, 4, 4)
		}
	}
}

// TestLeaderLacksCommittedEntries has leaders replace entries that the follower has applied: one by
// one, and by a snapshot that ends before or behind them.
func TestLeaderLacksCommittedEntries(t *testing.T) { memnet.Run(t, testLeaderLacksCommittedEntries) }

func testLeaderLacksCommittedEntries(t *testing.T) {
	f := startFollower(t)
	f.send(t, 1, 1, 9, 0, 6)
	f.awaitState(t, 1, 1, 1, 1, 1, 1)
	for range 2 {
		if f.send(t, 2, 4, 8, 1, 8) {
			t.Fatal("it has taken other entries in the place of committed ones")
		}
	}
	if f.tryInstallSnapshot(t, 2, 5, 2, stateAfterTerms(1, 1, 1, 2, 2)) {
		t.Error("it has gone back to a snapshot without its entries")
	}
	if !f.send(t, 3, 7, 8, 1, 8) {
		t.Error("it does not follow a leader that has them")
	}
	f.awaitState(t, 1, 1, 1, 1, 1, 1, 3, 3)
}
