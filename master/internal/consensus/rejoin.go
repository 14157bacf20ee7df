package consensus

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// rejoin is the phase in which a master rejoins the other masters after its start. Its directory
// may be an old copy, for instance from a snapshot of its machine, or the disk may have lost synced
// data. The node has then forgotten votes and entries that the other masters count on, and nothing
// in the directory shows that. So after every start the node first asks its peers how far they are;
// until then raft gets and sends no message. The answers set these rules for the life of the
// process:
//
//   - The node obeys no leader of a term before the newest term that its peers know, and votes only
//     in later terms. A peer that has not answered may lead in a term that no other peer knows,
//     thanks to a vote that this node has forgotten; in that case the node skips many terms.
//     Candidates learn of the skipped terms and continue after them.
//   - The node votes for no master that lacks the newest entry which the peers know to be committed
//     (required), and does not stand for election without it. The vote file records that entry
//     first, because the peer that knows it may be away at the next start. A majority has every
//     committed entry, so this rule never keeps healthy masters from electing a leader.
//   - For a while the same holds for the newest entry that any peer has (preferred): if all masters
//     have just started, that entry may be committed without any of them knowing.
//   - Entries of a peer whose log has diverged from this node's count for neither rule
//     (diverged.go): if the majority lacks them, no master could lead any more. The node then
//     compares states before it takes part, so that it does not lead if its own log is the diverged
//     one.
//
// The node waits for all peers, or for a while after it has heard from a majority, itself included:
// without a majority no leader is possible. The peers ask this node, too, so it also hears from
// peers that it cannot connect to. An old directory may list only masters that are gone. So after
// followAfter the node follows any leader, and learns the current masters from it; but it does not
// vote yet.
type rejoin struct {
	n       *Node
	news    chan struct{} // signals that a field below has changed
	follows chan struct{} // closed once raft gets the messages of leaders
	over    chan struct{} // closed once raft takes part; the fields below are fixed from then on

	mu          sync.Mutex
	heard       map[string]peerReport // by peer
	absent      map[string]bool       // peers that refused the connection
	term        uint64                // the greatest term that the peers know
	noVotesUpTo uint64                // the node gives no vote in a term up to this one
	required    logstore.EntryID
	holder      string // the peer that reported required; "" if it came from the vote file
	preferred   logstore.EntryID

	preferenceOver atomic.Bool // preferred counts no longer
}

// peerReport holds a peer's report about itself.
type peerReport struct {
	committed, last logstore.EntryID
	// the two logs were compared; a peer's question may name an entry that this node lacks
	compared bool
	parted   bool // the two logs differ in a committed entry
}

const (
	// skippedTerms exceeds the number of terms that pass while a master is away. A random number is
	// added, as another start may skip terms, too, and would arrive at the same term.
	skippedTerms = 1 << 16

	// In heartbeats; stalls of the process do not count:
	absentAfter  = 2  // wait for a peer that refuses connections: it may be about to start
	silentAfter  = 10 // wait for a peer that does not answer: it may be reading its log
	followAfter  = 20
	preferredFor = 10
)

func newRejoin(n *Node) *rejoin {
	return &rejoin{n: n, required: n.vote.required, heard: map[string]peerReport{}, absent: map[string]bool{},
		news: make(chan struct{}, 1), follows: make(chan struct{}), over: make(chan struct{})}
}

// recordReport records a peer's report about itself. After the rejoin it does nothing.
func (a *rejoin) recordReport(peer string, p progress) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isOver() {
		return
	}
	s := a.heard[peer]
	s.committed, s.last = logstore.Newest(s.committed, p.committed), logstore.Newest(s.last, p.last)
	if p.state.Index == 0 { // the peer has no state, or is of an older version
		s.compared = true
	} else if own := a.n.comparer.markAt(p.state.Index); own.Index == p.state.Index {
		s.compared, s.parted = true, s.parted || own.divergesFrom(p.state)
	}
	a.heard[peer] = s
	a.term = max(a.term, p.term)
	a.signalChange()
}

// deriveMinimumEntries derives required and preferred from the peers' reports. The caller holds mu.
func (a *rejoin) deriveMinimumEntries() {
	for peer, s := range a.heard {
		if s.parted {
			continue
		}
		a.preferred = logstore.Newest(a.preferred, s.last)
		if a.required.Less(s.committed) {
			a.required, a.holder = s.committed, peer
		}
	}
}

// hasDivergedPeer reports whether the log of any peer heard so far has diverged from this node's.
func (a *rejoin) hasDivergedPeer() (yes bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.heard {
		yes = yes || s.parted
	}
	return yes
}

func (a *rejoin) markAbsent(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.absent[peer] = true
	a.signalChange()
}

// admitLeaders lets raft have the messages of leaders.
func (a *rejoin) admitLeaders() {
	select {
	case <-a.follows:
	default:
		close(a.follows)
	}
}

func (a *rejoin) signalChange() { wait.Wake(a.news) }

func (a *rejoin) isOver() bool {
	select {
	case <-a.over:
		return true
	default:
		return false
	}
}

// heartbeatsToWait returns the number of heartbeats to wait for the remaining peers, counted from
// when the node heard from a majority. majority is false until then.
func (a *rejoin) heartbeatsToWait(others []string) (beats time.Duration, majority bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := 1
	for _, peer := range others {
		s, heard := a.heard[peer]
		if heard {
			n++
		}
		switch {
		case s.compared:
		case a.absent[peer]:
			beats = max(beats, absentAfter)
		default:
			beats = silentAfter
		}
	}
	return beats, n > (1+len(others))/2
}

// otherVoters returns the other voters, as of the newest entry that this node has.
func (n *Node) otherVoters() (peers []string) {
	for _, m := range n.Members() {
		if m.Voter && m.Peer != n.peer {
			peers = append(peers, m.Peer)
		}
	}
	return peers
}

// run asks the peers, and lets raft take part once enough of them have answered.
func (a *rejoin) run() {
	n := a.n
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	asked := map[string]bool{}
	var waited *wait.Stopwatch // since a majority has answered
	for beats := 0; ; {
		others := n.otherVoters()
		for _, peer := range others {
			if !asked[peer] {
				asked[peer] = true
				n.ended.Go(func() { a.queryPeer(peer) })
			}
		}
		patience, majority := a.heartbeatsToWait(others)
		if majority && waited == nil {
			waited = wait.StartStopwatch()
			defer waited.Stop()
		}
		if majority && waited.Elapsed() >= patience*heartbeat {
			if a.hasDivergedPeer() {
				n.comparer.compareStatesAndAct()
			}
			if err := a.finish(patience > 0); err != nil {
				n.cfg.Fatal(err)
			}
			return
		}
		select {
		case <-a.news:
		case <-tick.C:
			if beats++; beats == followAfter {
				a.admitLeaders()
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// queryPeer queries a peer until it has answered or the rejoin is over.
func (a *rejoin) queryPeer(peer string) {
	n := a.n
	for !a.isOver() {
		mine, err := n.progressFor(peer)
		if err != nil {
			return // the vote file or the log has failed, and has called Fatal
		}
		mine.rejoining = 1
		theirs, err := n.streams.exchangeProgress(n.ctx, peer, mine)
		if err == nil {
			a.recordReport(peer, theirs)
			return
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			a.markAbsent(peer)
		}
		if wait.Sleep(n.ctx, heartbeat) != nil {
			return
		}
	}
}

// finish ends the rejoin. missing says that some peers have not answered.
func (a *rejoin) finish(missing bool) error {
	n := a.n
	a.mu.Lock()
	defer a.mu.Unlock()
	a.deriveMinimumEntries()
	last, err := n.log.LastID()
	if err != nil {
		return err
	}
	if last.Less(a.required) {
		if err := n.vote.requireEntry(a.required); err != nil {
			return err
		}
		n.cfg.Log.Info("this master lacks changes that others have: it votes for none that lacks them",
			"entry", a.required.Index, "last", last.Index, "holder", a.holder)
	}
	a.noVotesUpTo = a.term
	if missing {
		a.noVotesUpTo += skippedTerms + rand.Uint64N(1<<32)
	}
	wait.AfterFunc(preferredFor*heartbeat, func() { a.preferenceOver.Store(true) })
	close(a.over)
	a.admitLeaders()
	return nil
}

// mayLead reports whether the rejoin's rules let a master whose log ends with last lead in term.
// The rejoin must be over.
func (a *rejoin) mayLead(term uint64, last logstore.EntryID) bool {
	return term > a.noVotesUpTo && !last.Less(a.required) &&
		(!last.Less(a.preferred) || a.preferenceOver.Load())
}

// LacksEntries reports whether the node still lacks committed entries that it learned of while
// it rejoined. holder is the master that reported them, or "" if that was before the last start.
// The node votes for no master that lacks them, too.
func (n *Node) LacksEntries() (holder lcfs.ServerID, yes bool) {
	a := n.rejoin
	a.mu.Lock()
	defer a.mu.Unlock()
	last, err := n.log.LastID()
	name, _, _ := strings.Cut(a.holder, ".")
	return lcfs.ServerID(name), err == nil && last.Less(a.required)
}

var errBehind = lcfs.Errorf("take the lead over", lcfs.Unavailable, "this master lacks changes that other masters have")

// refuseMessage answers a message if it must not reach raft, and reports whether it did.
func (a *rejoin) refuseMessage(rpc raft.RPC) bool {
	var answer any
	var err error
	a.mu.Lock()
	over, term, votes := a.isOver(), a.term, a.noVotesUpTo
	a.mu.Unlock()
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if m.Term < term {
			answer = &raft.AppendEntriesResponse{Term: term}
		}
	case *raft.InstallSnapshotRequest:
		if m.Term < term {
			_, _ = io.Copy(io.Discard, rpc.Reader) // the next message follows the snapshot's data
			answer = &raft.InstallSnapshotResponse{Term: term}
		}
	case *raft.RequestVoteRequest:
		if !over || !a.mayLead(m.Term, logstore.EntryID{Term: m.LastLogTerm, Index: m.LastLogIndex}) {
			answer = &raft.RequestVoteResponse{Term: votes}
		}
	case *raft.RequestPreVoteRequest:
		if !over || !a.mayLead(m.Term, logstore.EntryID{Term: m.LastLogTerm, Index: m.LastLogIndex}) {
			// raft adopts a term only if it is later than the term that raft asked for
			answer = &raft.RequestPreVoteResponse{Term: votes + 1}
		}
	case *raft.TimeoutNowRequest: // raft would stand for election without a pre-vote
		last, lost := a.n.log.LastID()
		if !over || lost != nil || last.Less(a.required) {
			answer, err = &raft.TimeoutNowResponse{}, errBehind
		}
	}
	if answer != nil {
		rpc.Respond(answer, err)
	}
	return answer != nil
}
