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

// awaitedPeers records since when the leader has tried in vain to make each peer store entries.
// Heartbeats cannot tell that, as a peer answers them from memory.
type awaitedPeers struct {
	mu    sync.Mutex
	term  uint64
	since map[lcfs.ServerID]time.Time
}

func nameOfPeer(peer raft.ServerID) lcfs.ServerID {
	name, _, _ := strings.Cut(string(peer), ".")
	return lcfs.ServerID(name)
}

// noteAttempt is called before entries or a snapshot go to a peer.
func (a *awaitedPeers) noteAttempt(peer raft.ServerID, term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if term > a.term {
		a.term, a.since = term, map[lcfs.ServerID]time.Time{}
	}
	if id := nameOfPeer(peer); term == a.term && a.since[id].IsZero() {
		a.since[id] = time.Now()
	}
}

// noteStored is called when the peer has stored them.
func (a *awaitedPeers) noteStored(peer raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.since, nameOfPeer(peer))
}

// snapshotReader gives the peer time for as long as it takes the bytes of a snapshot.
type snapshotReader struct {
	io.Reader
	awaited *awaitedPeers
	peer    raft.ServerID
	term    uint64
}

func (r snapshotReader) Read(p []byte) (int, error) {
	r.awaited.noteStored(r.peer)
	r.awaited.noteAttempt(r.peer, r.term)
	return r.Reader.Read(p)
}

// IsStalled reports whether this node leads, and another master has failed to store its entries for
// some seconds. No command can count on such a master.
func (n *Node) IsStalled(id lcfs.ServerID) bool {
	term, a := n.leadingTerm(), &n.transport.awaited
	a.mu.Lock()
	defer a.mu.Unlock()
	since, isAwaited := a.since[id]
	return isAwaited && a.term == term && time.Since(since) > stalledAfter
}

// HasHeard reports whether heartbeats have lately passed between this node and another master.
func (n *Node) HasHeard(id lcfs.ServerID) bool { return time.Since(n.lastHeartbeat(id)) < heardWithin }
