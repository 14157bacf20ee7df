package consensus

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/lcfs"
)

// maxAppend is roughly the most bytes of entries in one message to a peer. Raft counts only
// entries, and many large ones would take longer than a heartbeat.
const maxAppend = 2 << 20

// A thin line cannot carry that much within the timeout of a message, and its peer would never
// catch up. So the size follows the line, down to minAppend.
const minAppend, slowAppend = 32 << 10, 2 * time.Second

// adaptAppendSize returns the size of the next message, after one that has taken so long.
func adaptAppendSize(size int, took time.Duration) int {
	if took > slowAppend {
		return max(size/4, minAppend)
	}
	return min(2*size, maxAppend)
}

// Raft puts at most raftBatch entries into a message, and sends one message in a round trip. A far
// master would fall behind at that rate, so the transport fills a message up to catchUpBatch.
const raftBatch, catchUpBatch = 128, 4096

// transport wraps raft's own transport and sends smaller messages. It always sends at least one
// entry if there is any: a raft follower takes the entry after the last common one as the signal to
// drop its own later entries.
type transport struct {
	*raft.NetworkTransport
	// votes asks for each vote on a new connection. A connection from an earlier election may have
	// ended since, and raft asks each peer only once in a term.
	votes    *raft.NetworkTransport
	streams  *streamLayer
	rejoin   *rejoin
	admitted chan raft.RPC // the messages that reach raft
	awaited  awaitedPeers
	mu       sync.Mutex
	rejected map[raft.ServerID]bool      // the peer lacked the preceding entry last time; guarded by mu
	sizes    map[raft.ServerID]int       // see adaptAppendSize; guarded by mu
	term     uint64                      // of acked; guarded by mu
	acked    map[string]logstore.EntryID // the newest entry that each peer has acknowledged; guarded by mu
	answered map[lcfs.ServerID]time.Time // when each peer last answered a heartbeat; guarded by mu
	led      map[lcfs.ServerID]time.Time // when each peer last sent one; guarded by mu
}

// Close implements raft.WithClose.
func (t *transport) Close() error { return errors.Join(t.votes.Close(), t.NetworkTransport.Close()) }

// Consumer implements raft.Transport: raft gets the messages that the rejoin lets through.
func (t *transport) Consumer() <-chan raft.RPC { return t.admitted }

// SetHeartbeatHandler implements raft.Transport.
func (t *transport) SetHeartbeatHandler(f func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.noteHeartbeat(rpc.Command.(*raft.AppendEntriesRequest))
		select {
		case <-t.rejoin.follows:
			t.deliverUnlessRefused(rpc, f)
		case <-t.streams.done:
			rpc.Respond(nil, raft.ErrTransportShutdown)
		}
	})
}

// forwardMessages forwards to raft the messages that the rejoin lets through.
func (t *transport) forwardMessages() {
	select {
	case <-t.rejoin.follows:
	case <-t.streams.done:
		return
	}
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			t.deliverUnlessRefused(rpc, func(rpc raft.RPC) {
				select {
				case t.admitted <- rpc:
				case <-t.streams.done:
				}
			})
		case <-t.streams.done:
			return
		}
	}
}

// deliverUnlessRefused gives a message to raft unless the rejoin refuses it. Even a lone master
// gets messages, from masters that are no longer, or not yet, members in its log.
func (t *transport) deliverUnlessRefused(rpc raft.RPC, give func(raft.RPC)) {
	if t.rejoin.refuseMessage(rpc) {
		return
	}
	lone := t.rejoin.n.singleVoter
	if err := lone.pause(); err != nil {
		rpc.Respond(nil, err)
		return
	}
	defer lone.resume()
	give(rpc)
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, address raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	last := logstore.EntryID{Term: args.LastLogTerm, Index: args.LastLogIndex}
	if ok, term := t.mayAskForVotes(args.Term, last); !ok {
		*resp = raft.RequestPreVoteResponse{Term: term + 1}
		return nil
	}
	return t.votes.RequestPreVote(id, address, args, resp)
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, address raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	last := logstore.EntryID{Term: args.LastLogTerm, Index: args.LastLogIndex}
	if ok, term := t.mayAskForVotes(args.Term, last); !ok {
		*resp = raft.RequestVoteResponse{Term: term}
		return nil
	}
	return t.votes.RequestVote(id, address, args, resp)
}

// mayAskForVotes reports whether this node may ask for votes. If not, known is the newest term in
// which it must not vote.
func (t *transport) mayAskForVotes(term uint64, last logstore.EntryID) (yes bool, known uint64) {
	// a parted node's log may be the longer one, and would win
	if !t.rejoin.isOver() || t.rejoin.n.Standing() == Parted {
		return false, 0
	}
	return t.rejoin.mayLead(term, last), t.rejoin.noVotesUpTo
}

// isSilencedIn reports whether this node suppresses its messages as the leader of a term, so that
// another master is elected. It does so if it has given up that lead, is being closed, or was
// elected while it found that it has parted. Masters that take none of its entries would still
// answer its heartbeats; raft would then keep leading, and never answer the calls that Close waits
// for.
func (t *transport) isSilencedIn(term uint64) bool {
	n := t.rejoin.n
	return term <= n.ceded.Load() || n.gate.isClosed() || n.Standing() == Parted
}

// AppendEntries changes args in place, so raft sees how far it has got. While raft goes back entry
// by entry to where two logs diverge, AppendEntries sends one entry at a time. It caps the commit
// index at the last entry that args compares or carries: a raft follower takes all its entries up
// to that index as committed, even a tail of its own.
func (t *transport) AppendEntries(id raft.ServerID, address raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if t.isSilencedIn(args.Term) {
		return errCeded
	}
	if len(args.Entries) == 0 {
		args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry)
		err := t.NetworkTransport.AppendEntries(id, address, args, resp)
		if err == nil {
			t.noteHeartbeatAnswer(id)
		}
		return t.screenLaterTerm(id, resp.Term > args.Term, err)
	}
	t.mu.Lock()
	size := cmp.Or(t.sizes[id], maxAppend)
	room := size
	if t.rejected[id] {
		room = 0
	}
	t.mu.Unlock()
	for i, e := range args.Entries {
		if room -= len(e.Data); room < 0 && i > 0 {
			args.Entries = args.Entries[:i]
			break
		}
	}
	if len(args.Entries) == raftBatch {
		t.addCommittedEntries(args, room)
	}
	last := args.Entries[len(args.Entries)-1]
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, last.Index)
	t.awaited.noteAttempt(id, args.Term, last.Index)
	began := time.Now()
	err := t.NetworkTransport.AppendEntries(id, address, args, resp)
	err = t.screenLaterTerm(id, resp.Term > args.Term, err)
	if err == nil && resp.Success {
		t.awaited.noteStored(id, last.Index)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sizes[id] = adaptAppendSize(size, time.Since(began))
	t.rejected[id] = err == nil && !resp.Success
	if err == nil && resp.Success && args.Term >= t.term {
		if args.Term > t.term {
			t.term, t.acked = args.Term, map[string]logstore.EntryID{}
		}
		t.acked[string(id)] = logstore.Newest(t.acked[string(id)], logstore.EntryID{Term: last.Term, Index: last.Index})
	}
	return err
}

// addCommittedEntries adds the next entries to a full message, up to room bytes. It takes only
// committed entries, and only within the message's term. These follow one another in every log,
// even if this node has lost the lead meanwhile.
func (t *transport) addCommittedEntries(args *raft.AppendEntriesRequest, room int) {
	last := args.Entries[len(args.Entries)-1]
	for last.Term == args.Term && last.Index < args.LeaderCommitIndex && len(args.Entries) < catchUpBatch {
		next := new(raft.Log)
		err := t.rejoin.n.log.GetLog(last.Index+1, next) // raft meets an error with its next message
		if room -= len(next.Data); err != nil || next.Term != args.Term || room < 0 {
			return
		}
		args.Entries, last = append(args.Entries, next), next
	}
}

func (t *transport) noteHeartbeat(m *raft.AppendEntriesRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.led[nameOfPeer(raft.ServerID(m.ID))] = time.Now()
}

func (t *transport) noteHeartbeatAnswer(peer raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.answered[nameOfPeer(peer)] = time.Now()
}

// screenLaterTerm returns the error of a call. If this node is now the only member, it also turns
// an answer with a later term into an error. Raft keeps sending to a removed master for a while and
// would give up the lead on such an answer, which it must not do while it lags behind the log
// (singleVoter).
func (t *transport) screenLaterTerm(from raft.ServerID, laterTerm bool, err error) error {
	if err != nil || !laterTerm {
		return err
	}
	n := t.rejoin.n
	select {
	case <-n.started:
		if members := n.Members(); len(members) == 1 && members[0].Peer == n.peer {
			return lcfs.Errorf("replicate", lcfs.Stale, "%s is no master any more", from)
		}
	default:
	}
	return nil
}

// lastAcknowledged returns the newest entry that a peer has acknowledged to this node as the leader
// of term; the zero value if it has not, or if the node has led in no such term.
func (t *transport) lastAcknowledged(peer string, term uint64) logstore.EntryID {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term != term {
		return logstore.EntryID{}
	}
	return t.acked[peer]
}

// InstallSnapshot first asks whether the peer has already got that far. That is the case when the
// peer's answer to an earlier attempt was lost, and the peer would refuse the same snapshot again.
func (t *transport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if t.isSilencedIn(args.Term) {
		return errCeded
	}
	t.awaited.noteAttempt(id, args.Term, args.LastLogIndex)
	defer func() {
		if resp.Success {
			t.awaited.noteStored(id, args.LastLogIndex)
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), greetingTimeout)
	defer cancel()
	_, applied, err := t.streams.askIndexes(ctx, string(id))
	if err != nil {
		return err
	}
	if applied >= args.LastLogIndex {
		if err := t.rejoin.n.comparer.checkPeerState(ctx, string(id)); err != nil {
			return err
		}
		*resp = raft.InstallSnapshotResponse{Term: args.Term, Success: true}
		return nil
	}
	err = t.NetworkTransport.InstallSnapshot(id, address, args, resp, snapshotReader{data, &t.awaited, id})
	return t.screenLaterTerm(id, resp.Term > args.Term, err)
}
