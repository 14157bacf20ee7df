package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

// cedeEvery keeps the lead from circling among the masters when all their disks are slow.
const cedeEvery = time.Minute

var errCeded = lcfs.Errorf("lead", lcfs.Unavailable, "this master has given up the lead of that term")

// watchDisk gives up the lead while the disk of this node's log does not answer. Raft sends
// heartbeats from memory, so they would keep this node leading and the whole cluster waiting. Raft
// itself is blocked on the disk, so the node suppresses its heartbeats for the rest of the term.
// The other masters then elect a new leader, and raft steps down here for lack of answers once the
// disk is back.
func (n *Node) watchDisk() {
	tick := n.cfg.Loops.NewTicker(n.cfg.DiskPatience / 10)
	defer tick.Stop()
	hangs := false
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		before := hangs
		hangs = n.log.CurrentWriteAge() >= n.cfg.DiskPatience
		switch {
		case hangs && !before:
			n.cfg.Log.Error("the disk of the masters' log does not answer", "dir", n.cfg.Dir)
		case !hangs && before:
			n.cfg.Log.Warn("the disk of the masters' log answers again", "dir", n.cfg.Dir)
		}
		canCede := hangs && n.raft.State() == raft.Leader && !n.isOnlyVoter()
		if !canCede || n.HasLatelyCeded() {
			continue
		}
		n.cededAt.Store(new(time.Now()))
		n.ceded.Store(n.raft.CurrentTerm())
		n.cfg.Log.Warn("another master should lead", "term", n.ceded.Load())
		n.signalLeadChange()
	}
}

// HasLatelyCeded reports whether this node's disk has cost it the lead so recently that the node
// would not give up the lead again.
func (n *Node) HasLatelyCeded() bool {
	at := n.cededAt.Load()
	return at != nil && time.Since(*at) < cedeEvery
}

// DiskStallSeconds returns the time that the disk of this node's log has lately lost to stalls, or
// 0: see package diskstall.
func (n *Node) DiskStallSeconds() uint32 { return uint32(n.log.Stalled() / time.Second) }

// DiskBusyPercent returns the share of the last seconds in which the log has waited for its disk.
func (n *Node) DiskBusyPercent() uint32 { return n.log.BusyPercent() }
