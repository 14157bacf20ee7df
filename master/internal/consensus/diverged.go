package consensus

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// Masters part, or diverge, if a leader lacks entries that other masters have applied. That happens
// when the leader got the vote of a master whose directory was replaced by an old copy without
// these entries. Raft's followers would drop the entries, and skip the leader's, whose indexes they
// have already applied. Masters also part if a fault of memory or disk changes the state of one.
//
// No master gives up entries that it has applied. The masters find out whose entries count by
// comparing their states, every 5 s and whenever a leader's entries do not fit. A master may
// replace its state only if more than half of all voters agree on a different state.

// Standing says how a master's state compares with the other masters' states.
type Standing int32

const (
	Agrees Standing = iota // no difference is known, or the majority has this state
	// Differs means that the states differ and none has a majority of the voters. No master leads.
	Differs
	Parted // a majority of the voters agrees on a different state: see Node.Leave
)

// stateComparer compares this node's state with the peers' states, and protects it if they differ.
type stateComparer struct {
	n        *Node
	standing atomic.Int32  // a Standing
	refused  atomic.Uint64 // a committed entry that a leader wanted to replace
	doubts   chan struct{} // signals that the states should be compared
}

// Standing returns the result of the last comparison of states.
func (n *Node) Standing() Standing { return Standing(n.comparer.standing.Load()) }

// noteRefusedReplace records that a leader wants to replace a committed entry.
func (s *stateComparer) noteRefusedReplace(from uint64) {
	if s.refused.Swap(from) != from {
		s.n.cfg.Log.Error("the leader lacks changes that this master has: they stay, and it takes no others", "from", from)
	}
	s.compareSoon()
	// the leader would retry at once, and this follower has nothing else to do
	_ = wait.Sleep(s.n.ctx, heartbeat)
}

// compareSoon makes compareRegularly compare the states soon.
func (s *stateComparer) compareSoon() { wait.Wake(s.doubts) }

// committedIndex returns the newest entry that this node knows to be committed. Raft knows the
// entries that are about to be applied; after a restart only the state knows any.
func (s *stateComparer) committedIndex() uint64 {
	index := s.n.applier.applied.Load()
	select {
	case <-s.n.started:
		index = max(index, s.n.raft.CommitIndex())
	default:
	}
	return index
}

// checkReplace returns kind Conflict if any entry from the given index on is committed.
func (s *stateComparer) checkReplace(from uint64) error {
	committed := s.committedIndex()
	if from > committed {
		return nil
	}
	s.noteRefusedReplace(from)
	return lcfs.Errorf("replace log", lcfs.Conflict, "the leader's entry %d differs, and those up to %d are committed here",
		from, committed)
}

// checkInstall refuses a leader's snapshot if the state already has the snapshot's last entry, or a
// different entry at that index. Raft would go back to the snapshot and drop the later entries. own
// says that the snapshot seems to be this node's own.
func (s *stateComparer) checkInstall(index, term uint64, own bool) error {
	committed := s.committedIndex()
	if index > committed {
		if committed == 0 {
			return nil
		}
		// the leader's log no longer reaches back far enough to show that it had this state's
		// entries
		if now, _, err := s.compareWithPeers(s.n.ctx); err == nil && now != Agrees {
			return s.checkReplace(committed)
		}
		return nil
	}
	var e raft.Log
	if err := s.n.log.GetLog(index, &e); err == nil && e.Term != term {
		return s.checkReplace(index)
	} else if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if own {
		return nil
	}
	return lcfs.Errorf("install snapshot", lcfs.Stale, "the state has entry %d already", index)
}

// compareRegularly compares this node's state with the peers' states, so that no master leads for
// long after it has parted from them.
func (s *stateComparer) compareRegularly() {
	tick := s.n.cfg.Loops.NewTicker(10 * heartbeat)
	defer tick.Stop()
	for {
		select {
		case <-s.n.ctx.Done():
			return
		case <-tick.C:
		case <-s.doubts:
		}
		if s.compareStatesAndAct(); s.n.Standing() == Differs { // no master leads until that has changed
			s.compareSoon()
		}
		// a leader whose entries do not fit repeats them without a pause
		if wait.Sleep(s.n.ctx, heartbeat) != nil {
			return
		}
	}
}

// compareStatesAndAct compares the states once and acts on the result.
func (s *stateComparer) compareStatesAndAct() {
	if now, _, err := s.compareWithPeers(s.n.ctx); err == nil && Standing(s.standing.Swap(int32(now))) != now {
		s.actOnStanding(now)
	}
}

// actOnStanding acts on a new standing.
func (s *stateComparer) actOnStanding(now Standing) {
	switch now {
	case Agrees:
		s.refused.Store(0)
		s.n.cfg.Log.Info("this master's state is that of the others")
	case Differs:
		s.n.cfg.Log.Error("the masters' states differ, and no state is that of more than half of them: none leads until " +
			"one that is away decides, or somebody chooses one")
	case Parted:
		s.n.cfg.Log.Error("this master's state differs from that of the others, which agree")
	}
	if now != Differs && s.n.raft.State() == raft.Leader { // if the node keeps the lead, it begins a new term
		s.n.ceded.Store(s.n.raft.CurrentTerm())
	}
	s.n.signalLeadChange()
}

// markAt returns the mark of the entry at index, or of the state's newest entry if that is earlier.
func (s *stateComparer) markAt(index uint64) historyMark {
	at, committed := s.n.applier.applied.Load(), s.committedIndex()
	var e raft.Log
	// these entries leave the state unchanged
	for at < committed && s.n.log.GetLog(at+1, &e) == nil && e.Type != raft.LogCommand {
		at++
	}
	at = min(at, index)
	_, sum := s.n.applier.machine.Sum(at)
	last, err := s.n.log.IDAt(at)
	if err != nil { // the log has called Fatal
		return historyMark{}
	}
	return historyMark{last, sum}
}

// compare reports whether two marks can be compared, and whether they show the same history. They
// can be compared if they have the same index, and both know the sum or both know the term.
func (m historyMark) compare(other historyMark) (comparable, same bool) {
	sums, terms := m.sum != 0 && other.sum != 0, m.Term != 0 && other.Term != 0
	return m.Index == other.Index && m.Index != 0 && (sums || terms),
		(!sums || m.sum == other.sum) && (!terms || m.Term == other.Term)
}

// divergesFrom reports whether two marks come from logs that have diverged. If both terms are known
// and equal, a different sum means a damaged state instead. A term is unknown only for a very old
// entry.
func (m historyMark) divergesFrom(other historyMark) bool {
	comparable, same := m.compare(other)
	return comparable && !same && (m.Term == 0 || m.Term != other.Term)
}

// compareWithPeers asks the other voters for their states and returns this node's standing. For
// Parted, last is the newest entry that any master of the majority has; this node's log counts,
// too, unless it has diverged from theirs. Kind Unavailable: no peer could be compared, as each is
// away, of an older version, or far behind.
func (s *stateComparer) compareWithPeers(ctx context.Context) (now Standing, last logstore.EntryID, err error) {
	at, all := s.firstDifference(s.askPeerStates(ctx, math.MaxUint64))
	if all == math.MaxUint64 {
		return now, last, lcfs.Errorf("compare states", lcfs.Unavailable, "no other master's state can be compared")
	}
	if at == math.MaxUint64 {
		return Agrees, last, nil
	}
	// ask again for an entry that all peers have, unless the states were still equal there
	answers, half := s.askPeerStates(ctx, all), (1+len(s.n.otherVoters()))/2
	if differs, _ := s.firstDifference(answers); differs == math.MaxUint64 {
		answers = s.askPeerStates(ctx, at)
	} else {
		at = all
	}
	if _, agree := countAgreeing(s.markAt(at), answers); 1+agree > half {
		return Agrees, last, nil
	}
	for _, p := range answers {
		if last, agree := countAgreeing(p.state, answers); p.state.Index == at && agree > half {
			if s.markAt(at).divergesFrom(p.state) {
				return Parted, last, nil
			}
			own, err := s.n.log.LastID()
			return Parted, logstore.Newest(last, own), err
		}
	}
	return Differs, last, nil
}

// firstDifference returns the first entry at which an answer differs from this node's state, and
// the first at which any answer could be compared. Each is math.MaxUint64 if there is none.
func (s *stateComparer) firstDifference(answers []progress) (at, compared uint64) {
	at, compared = math.MaxUint64, math.MaxUint64
	for _, p := range answers {
		comparable, same := s.markAt(p.state.Index).compare(p.state)
		if comparable {
			compared = min(compared, p.state.Index)
		}
		if comparable && !same {
			at = min(at, p.state.Index)
		}
	}
	return at, compared
}

// countAgreeing counts the answers whose state matches a mark. last is the newest entry that any of
// these peers has.
func countAgreeing(state historyMark, answers []progress) (last logstore.EntryID, count int) {
	for _, p := range answers {
		if comparable, same := state.compare(p.state); comparable && same {
			last, count = logstore.Newest(last, logstore.Newest(p.last, p.committed)), count+1
		}
	}
	return last, count
}

// askPeerStates returns the progress of the voters that answer. Each reports its state as of the
// given entry, or as of its last entry if it has not got that far.
func (s *stateComparer) askPeerStates(ctx context.Context, index uint64) (answers []progress) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	for _, peer := range s.n.otherVoters() {
		asking.Go(func() {
			mine, err := s.n.progressFor(peer)
			if err != nil {
				return
			}
			mine.state = s.markAt(index)
			if theirs, err := s.n.streams.exchangeProgress(ctx, peer, mine); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers = append(answers, theirs)
			}
		})
	}
	asking.Wait()
	return answers
}

// checkPeerState returns kind Conflict if a peer's state differs from this node's.
func (s *stateComparer) checkPeerState(ctx context.Context, peer string) error {
	mine, err := s.n.progressFor(peer)
	if err != nil {
		return err
	}
	theirs, err := s.n.streams.exchangeProgress(ctx, peer, mine)
	if err != nil {
		return err
	}
	if comparable, same := s.markAt(theirs.state.Index).compare(theirs.state); comparable && !same {
		return lcfs.Errorf("compare states", lcfs.Conflict, "%s has another state", peer)
	}
	return nil
}

// Leave is Close for a master that has parted. If it returns nil, the majority still has a
// different state, which may replace this master's: see Forget.
//
// A leader may count on this master for entries that the master then forgets. So from now on this
// master votes for no candidate that lacks them.
func (n *Node) Leave() error {
	const op = "leave the masters"
	n.StepDown()
	if !n.gate.close() {
		return lcfs.Errorf(op, lcfs.Unavailable, "this master is being stopped")
	}
	err := n.stopRaft() // the node acknowledges nothing any more
	if err == nil {
		err = n.comparer.requireMajorityLog()
	}
	return errors.Join(err, n.closeResources())
}

func (s *stateComparer) requireMajorityLog() error {
	now, last, err := s.compareWithPeers(context.Background())
	if err != nil {
		return err
	}
	if now != Parted {
		return lcfs.Errorf("leave the masters", lcfs.Conflict, "the others do not agree on another state any more")
	}
	return s.n.vote.requireEntry(last)
}

// Forget removes a node's files from dir, except its votes. It can be repeated after a crash. The
// caller must remove the state first.
func Forget(dir string) error {
	for _, name := range []string{"log", "snapshots"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return lcfs.E("remove log", lcfs.KindOf(err), err)
		}
	}
	if err := disk.SyncDir(dir); err != nil {
		return lcfs.E("remove log", lcfs.IO, err)
	}
	return nil
}
