package consensus

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// Leader returns the leader, or "" if none is known, and whether it is this node. self is true from
// when all entries of earlier terms are applied until the lead is lost. With self, term is the term
// in which this node leads; otherwise it is the newest term that the node has heard of.
func (n *Node) Leader() (id lcfs.ServerID, self bool, term uint64) {
	if term := n.leadingTerm(); term != 0 {
		return n.cfg.ID, true, term
	}
	_, peer := n.raft.LeaderWithID()
	name, _, _ := strings.Cut(string(peer), ".")
	if name == string(n.cfg.ID) { // elected, but not ready
		name = ""
	}
	return lcfs.ServerID(name), false, n.raft.CurrentTerm()
}

// leadingTerm returns the term in which this node leads, or 0.
func (n *Node) leadingTerm() uint64 {
	if term := n.term.Load(); term > n.ceded.Load() && n.Standing() == Agrees {
		return term
	}
	return 0
}

// Changes signals that this node has gained or lost the lead; Leader says which. The channel is for
// one reader. A lead that was lost and regained in between shows as a new term.
func (n *Node) Changes() <-chan struct{} { return n.changes }

// watchLeadership follows raft's reports about the lead. The lead counts once a barrier of its term
// is applied.
func (n *Node) watchLeadership() {
	for {
		select {
		case gained := <-n.gained:
			n.updateLeadership(gained)
		case <-n.ctx.Done():
			n.updateLeadership(false)
			return
		}
	}
}

func (n *Node) updateLeadership(gained bool) {
	var term uint64
	if gained {
		err := n.callRaft("lead", func() error {
			return n.singleVoter.runPaused(func() error {
				last, err := n.appendBarrier()
				term = last.Term
				return err
			})
		})
		if err != nil {
			n.cfg.Log.Info("elected but not leading", "err", err)
			return
		}
		n.cfg.Log.Info("leading the masters", "term", term)
	}
	if n.term.Swap(term) != term {
		n.signalLeadChange()
	}
	n.singleVoter.wakeLoop()
}

// appendBarrier has raft append an entry, and returns that entry once all earlier ones are applied.
// The entry gives the term even if the lead is lost again by then.
func (n *Node) appendBarrier() (logstore.EntryID, error) {
	f := n.raft.Barrier(0)
	if err := f.Error(); err != nil {
		return logstore.EntryID{}, err
	}
	var e raft.Log
	err := n.log.GetLog(f.(raft.IndexFuture).Index(), &e)
	return logstore.EntryID{Term: e.Term, Index: e.Index}, err
}

func (n *Node) signalLeadChange() { wait.Wake(n.changes) }

// leaderCheck is one round trip to a majority, shared by all calls of Verify that came before it
// began.
type leaderCheck struct {
	done chan struct{}
	err  error // set before done is closed
}

// Verify returns nil if this node was the leader at some moment after the call began, and kind
// Unavailable otherwise. After nil, the state includes every command that was answered before the
// call. Concurrent callers share a round trip.
func (n *Node) Verify(ctx context.Context) error {
	if n.leadingTerm() == 0 {
		return n.notLeaderError("verify leader", nil)
	}
	if n.isOnlyVoter() {
		return nil
	}
	n.verifying.Lock()
	if n.next == nil {
		n.next = &leaderCheck{done: make(chan struct{})}
	}
	c := n.next
	if !n.running {
		n.running = true
		go n.runLeaderChecks()
	}
	n.verifying.Unlock()
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return lcfs.E("verify leader", lcfs.KindOf(ctx.Err()), ctx.Err())
	}
}

// runLeaderChecks runs checks until no caller waits for one.
func (n *Node) runLeaderChecks() {
	for {
		n.verifying.Lock()
		c := n.next
		n.next, n.running = nil, c != nil
		n.verifying.Unlock()
		if c == nil {
			return
		}
		c.err = n.callRaft("verify leader", func() error {
			if err := n.raft.VerifyLeader().Error(); err != nil {
				return n.notLeaderError("verify leader", err)
			}
			return nil
		})
		close(c.done)
	}
}

// compactLog takes a snapshot whenever the log has grown enough since the last one, and
// runs the trimmer.
func (n *Node) compactLog() {
	tick := n.cfg.Loops.NewTicker(time.Second)
	defer tick.Stop()
	var index uint64 // of the newest snapshot that is known here
	var size int64
	grown := func() bool { return n.log.SizeAfter(index) >= max(n.cfg.SnapshotBytes, size/2) }
	machine, trimmable := n.applier.machine.(Trimmable)
	trimmer := &trimmer{n: n, machine: machine}
	for pause := 0; ; pause-- {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		if trimmable {
			if err := trimmer.runRound(); err != nil {
				n.cfg.Log.Warn("the log gives no room back to its disk", "err", err)
			}
		}
		if pause > 0 || !grown() {
			continue
		}
		if index, _, size = n.snapshots.nthNewest(0); !grown() {
			continue
		}
		if err := n.Snapshot(); err != nil {
			n.cfg.Log.Warn("no snapshot of the state; the log grows on", "err", err)
			pause = 60
		}
	}
}

// Snapshot writes the state to a file now and trims the log. The node keeps two snapshots, and the
// log from the older one on.
func (n *Node) Snapshot() error {
	err := n.singleVoter.runPaused(func() error { return n.raft.Snapshot().Error() })
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return lcfs.E("snapshot", lcfs.KindOf(err), err)
	}
	return nil
}
