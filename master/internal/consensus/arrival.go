package consensus

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/lcfs"
)

// arrival is the phase in which a master rejoins the other masters after its start. Its directory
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
//     (must), and does not stand for election without it. The vote file records that entry first,
//     because the peer that knows it may be away at the next start. A majority has every committed
//     entry, so this rule never keeps healthy masters from electing a leader.
//   - For a while the same holds for the newest entry that any peer has (should): if all masters
//     have just started, that entry may be committed without any of them knowing.
//   - Entries of a peer whose log has diverged from this node's count for neither rule (parted.go):
//     if the majority lacks them, no master could lead any more. The node then compares states
//     before it takes part, so that it does not lead if its own log is the diverged one.
//
// The node waits for all peers, or for a while after it has heard from a majority, itself included:
// without a majority no leader is possible. The peers ask this node, too, so it also hears from
// peers that it cannot connect to. An old directory may list only masters that are gone. So after
// followAfter the node follows any leader, and learns the current masters from it; but it does not
// vote yet.
type arrival struct {
	n       *Node
	news    chan struct{} // signals that a field below has changed
	follows chan struct{} // closed once raft gets the messages of leaders
	over    chan struct{} // closed once raft takes part; the fields below are fixed from then on

	mu     sync.Mutex
	heard  map[string]said // by peer
	absent map[string]bool // peers that refused the connection
	term   uint64          // the greatest term that the peers know
	votes  uint64          // the node gives no vote in a term up to this one
	must   logstore.EntryID
	holder string // the peer that reported must; "" if it came from the vote file
	should logstore.EntryID
	until  time.Time // should applies until this time
}

// said holds a peer's report about itself.
type said struct {
	committed, last logstore.EntryID
	// the two logs were compared; a peer's question may name an entry that this node lacks
	compared bool
	parted   bool // the two logs differ in a committed entry
}

const (
	// leftOut exceeds the number of terms that pass while a master is away. A random number is
	// added, as another start may skip terms, too, and would arrive at the same term.
	leftOut = 1 << 16

	// In heartbeats:
	absentAfter = 2  // wait for a peer that refuses connections: it may be about to start
	silentAfter = 10 // wait for a peer that does not answer: it may be reading its log
	followAfter = 20
	shouldFor   = 10
)

func newArrival(n *Node) *arrival {
	return &arrival{n: n, must: n.vote.must, heard: map[string]said{}, absent: map[string]bool{},
		news: make(chan struct{}, 1), follows: make(chan struct{}), over: make(chan struct{})}
}

// hear records a peer's report about itself. After the arrival it does nothing.
func (a *arrival) hear(peer string, p promises) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isOver() {
		return
	}
	s := a.heard[peer]
	s.committed, s.last = logstore.Newest(s.committed, p.committed), logstore.Newest(s.last, p.last)
	if p.state.Index == 0 { // the peer has no state, or is of an older version
		s.compared = true
	} else if own := a.n.states.mark(p.state.Index); own.Index == p.state.Index {
		s.compared, s.parted = true, s.parted || own.parted(p.state)
	}
	a.heard[peer] = s
	a.term = max(a.term, p.term)
	a.changed()
}

// count derives must and should from the peers' reports. The caller holds mu.
func (a *arrival) count() {
	for peer, s := range a.heard {
		if s.parted {
			continue
		}
		a.should = logstore.Newest(a.should, s.last)
		if a.must.Less(s.committed) {
			a.must, a.holder = s.committed, peer
		}
	}
}

// parted reports whether the log of any peer heard so far has diverged from this node's.
func (a *arrival) parted() (yes bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.heard {
		yes = yes || s.parted
	}
	return yes
}

func (a *arrival) miss(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.absent[peer] = true
	a.changed()
}

// follow lets raft have the messages of leaders.
func (a *arrival) follow() {
	select {
	case <-a.follows:
	default:
		close(a.follows)
	}
}

func (a *arrival) changed() {
	select {
	case a.news <- struct{}{}:
	default:
	}
}

func (a *arrival) isOver() bool {
	select {
	case <-a.over:
		return true
	default:
		return false
	}
}

// patience returns the number of heartbeats to wait for the remaining peers, counted from when the
// node heard from a majority. majority is false until then.
func (a *arrival) patience(others []string) (beats time.Duration, majority bool) {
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

// others returns the other voters, as of the newest entry that this node has.
func (n *Node) others() (peers []string) {
	for _, m := range n.Members() {
		if m.Voter && m.Peer != n.peer {
			peers = append(peers, m.Peer)
		}
	}
	return peers
}

// run asks the peers, and lets raft take part once enough of them have answered.
func (a *arrival) run() {
	n := a.n
	tick := time.NewTicker(n.cfg.Heartbeat)
	defer tick.Stop()
	asked := map[string]bool{}
	var since time.Time // when a majority had answered
	for beats := 0; ; {
		others := n.others()
		for _, peer := range others {
			if !asked[peer] {
				asked[peer] = true
				n.ended.Go(func() { a.ask(peer) })
			}
		}
		wait, majority := a.patience(others)
		if majority && since.IsZero() {
			since = time.Now()
		}
		if majority && time.Since(since) >= wait*n.cfg.Heartbeat {
			if a.parted() {
				n.states.look()
			}
			if err := a.takePart(wait > 0); err != nil {
				n.cfg.Fatal(err)
			}
			return
		}
		select {
		case <-a.news:
		case <-tick.C:
			if beats++; beats == followAfter {
				a.follow()
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// ask queries a peer until it has answered or the arrival is over.
func (a *arrival) ask(peer string) {
	n := a.n
	for !a.isOver() {
		mine, err := n.makePromises(peer)
		if err != nil {
			return // the vote file or the log has failed, and has called Fatal
		}
		mine.arriving = 1
		theirs, err := n.streams.exchange(n.ctx, peer, mine)
		if err == nil {
			a.hear(peer, theirs)
			return
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			a.miss(peer)
		}
		select {
		case <-time.After(n.cfg.Heartbeat):
		case <-n.ctx.Done():
			return
		}
	}
}

// takePart ends the arrival. missing says that some peers have not answered.
func (a *arrival) takePart(missing bool) error {
	n := a.n
	a.mu.Lock()
	defer a.mu.Unlock()
	a.count()
	last, err := n.log.LastID()
	if err != nil {
		return err
	}
	if last.Less(a.must) {
		if err := n.vote.require(a.must); err != nil {
			return err
		}
		n.cfg.Log.Info("this master lacks changes that others have: it votes for none that lacks them",
			"entry", a.must.Index, "last", last.Index, "holder", a.holder)
	}
	a.votes = a.term
	if missing {
		a.votes += leftOut + rand.Uint64N(1<<32)
	}
	a.until = time.Now().Add(shouldFor * n.cfg.Heartbeat)
	close(a.over)
	a.follow()
	return nil
}

// mayLead reports whether the arrival's rules let a master whose log ends with last lead in term.
// The arrival must be over.
func (a *arrival) mayLead(term uint64, last logstore.EntryID) bool {
	return term > a.votes && !last.Less(a.must) && (!last.Less(a.should) || time.Now().After(a.until))
}

// LacksEntries reports whether the node still lacks committed entries that it learned of on
// arrival. holder is the master that reported them, or "" if that was before the last start. The
// node votes for no master that lacks them, too.
func (n *Node) LacksEntries() (holder lcfs.ServerID, yes bool) {
	a := n.arrival
	a.mu.Lock()
	defer a.mu.Unlock()
	last, err := n.log.LastID()
	name, _, _ := strings.Cut(a.holder, ".")
	return lcfs.ServerID(name), err == nil && last.Less(a.must)
}

var errBehind = lcfs.Errorf("take the lead over", lcfs.Unavailable, "this master lacks changes that other masters have")

// refuse answers a message if it must not reach raft, and reports whether it did.
func (a *arrival) refuse(rpc raft.RPC) bool {
	var answer any
	var err error
	a.mu.Lock()
	over, term, votes := a.isOver(), a.term, a.votes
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
		if !over || lost != nil || last.Less(a.must) {
			answer, err = &raft.TimeoutNowResponse{}, errBehind
		}
	}
	if answer != nil {
		rpc.Respond(answer, err)
	}
	return answer != nil
}
