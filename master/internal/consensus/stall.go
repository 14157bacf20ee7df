package consensus

import (
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

const (
	stalledAfter = 10 * time.Second
	heardWithin  = 10 * heartbeat
)

// awaitedPeers records which entry the leader has tried in vain to make each peer store. Heartbeats
// cannot tell that, as a peer answers them from memory. Nor can any success: after a refusal, raft
// sends older entries, which the peer has.
type awaitedPeers struct {
	mu      sync.Mutex
	term    uint64
	entries map[lcfs.ServerID]awaitedEntry
	stored  map[lcfs.ServerID]uint64 // the index that each peer has last confirmed
}

type awaitedEntry struct {
	index uint64
	since time.Time
}

func nameOfPeer(peer raft.ServerID) lcfs.ServerID {
	name, _, _ := strings.Cut(string(peer), ".")
	return lcfs.ServerID(name)
}

// noteAttempt is called before the entries up to index go to a peer, or their snapshot.
func (a *awaitedPeers) noteAttempt(peer raft.ServerID, term, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if term > a.term {
		a.term, a.entries, a.stored = term, map[lcfs.ServerID]awaitedEntry{}, map[lcfs.ServerID]uint64{}
	}
	if id := nameOfPeer(peer); term == a.term && a.entries[id].index == 0 {
		a.entries[id] = awaitedEntry{index, time.Now()}
	}
}

// noteStored is called when the peer has the entries up to index.
func (a *awaitedPeers) noteStored(peer raft.ServerID, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	id := nameOfPeer(peer)
	a.stored[id] = index
	if index >= a.entries[id].index {
		delete(a.entries, id)
	}
}

// snapshotReader gives the peer time for as long as it takes the bytes of a snapshot.
type snapshotReader struct {
	io.Reader
	awaited *awaitedPeers
	peer    raft.ServerID
}

func (r snapshotReader) Read(p []byte) (int, error) {
	id, a := nameOfPeer(r.peer), r.awaited
	a.mu.Lock()
	if e, isAwaited := a.entries[id]; isAwaited {
		a.entries[id] = awaitedEntry{e.index, time.Now()}
	}
	a.mu.Unlock()
	return r.Reader.Read(p)
}

// IsStalled reports whether this node leads, and another master has failed to store its entries for
// some seconds. No command can count on such a master.
func (n *Node) IsStalled(id lcfs.ServerID) bool {
	term, a := n.leadingTerm(), &n.transport.awaited
	a.mu.Lock()
	defer a.mu.Unlock()
	e, isAwaited := a.entries[id]
	return isAwaited && a.term == term && time.Since(e.since) > stalledAfter
}

// ReadFirstLacking returns the oldest applied command in this leader's log that another master has
// not confirmed, or nil. isKnown is false until that master has confirmed an entry in this term.
func (n *Node) ReadFirstLacking(id lcfs.ServerID) (command []byte, isKnown bool) {
	term, a := n.leadingTerm(), &n.transport.awaited
	a.mu.Lock()
	stored, hasStored := a.stored[id]
	isKnown = hasStored && a.term == term
	a.mu.Unlock()
	if !isKnown {
		return nil, false
	}
	first, _ := n.log.Bounds()
	for index := max(stored+1, first); command == nil && index <= n.AppliedIndex(); index++ {
		command, _ = n.ReadCommand(index)
	}
	isTrimmed := stored+1 < first
	return command, command != nil || !isTrimmed
}

// HasLatelyMet is HasHeard, but also covers a leader that raft has given up since.
func (n *Node) HasLatelyMet(id lcfs.ServerID) bool {
	n.transport.mu.Lock()
	led := n.transport.led[id]
	n.transport.mu.Unlock()
	return time.Since(led) < heardWithin || n.HasHeard(id)
}

// HasHeard reports whether heartbeats have lately passed between this node and another master.
func (n *Node) HasHeard(id lcfs.ServerID) bool { return time.Since(n.lastHeartbeat(id)) < heardWithin }
