package consensus

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

// Member describes a master that the log lists.
type Member struct {
	ID    lcfs.ServerID
	Peer  string // its name with the nonce of its directory
	Voter bool   // false while the master only follows, until it has kept up for long enough
}

// Peer returns the name under which a leader can Add this node.
func (n *Node) Peer() string { return n.peer }

// Members lists the masters, as of the newest entry that this node has.
func (n *Node) Members() []Member {
	var out []Member
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		id, _, _ := strings.Cut(string(s.ID), ".")
		out = append(out, Member{lcfs.ServerID(id), string(s.ID), s.Suffrage == raft.Voter})
	}
	return out
}

// Add makes the node named peer (Node.Peer) a member; call it on the leader. The new member first
// only follows. It becomes a voter once it has kept up for Config.CatchUpTime, and Add returns
// then. Add removes a member with the same name and another directory, whose log is gone. Add can
// be repeated.
//
// Kinds: Unavailable if this node does not lead, or if the new member has not kept up within three
// times Config.CatchUpTime; it keeps following, and Add must be called again. Unknown if the lead
// ends meanwhile. Stale once wanted returns false; Add then changes nothing more.
func (n *Node) Add(ctx context.Context, peer string, wanted func() bool) error {
	return n.AddTogether(ctx, []string{peer}, wanted)
}

// AddTogether is Add for several nodes. No node becomes a voter until all of them keep up at the
// same time. Raft changes one member at a time, so the votes follow one another by one commit.
func (n *Node) AddTogether(ctx context.Context, peers []string, wanted func() bool) error {
	peers = slices.DeleteFunc(slices.Clone(peers), func(peer string) bool {
		return slices.ContainsFunc(n.Members(), func(m Member) bool { return m.Peer == peer && m.Voter })
	})
	if len(peers) == 0 {
		return nil
	}
	for _, peer := range peers {
		if err := n.Follow(peer, wanted); err != nil {
			return err
		}
	}
	if err := n.awaitCatchUp(ctx, peers, wanted); err != nil {
		return err
	}
	for _, peer := range peers {
		err := n.changeMembersIfWanted(wanted, func() raft.IndexFuture {
			return n.raft.AddVoter(raft.ServerID(peer), raft.ServerAddress(peer), 0, 0)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Follow is the first half of Add: the node becomes a member without a vote, unless it is a member
// already.
func (n *Node) Follow(peer string, wanted func() bool) error {
	name, nonce, _ := strings.Cut(peer, ".")
	if b, err := hex.DecodeString(nonce); err != nil || len(b) != 8 || !lcfs.ServerID(name).Valid() {
		return lcfs.Errorf("add master", lcfs.Invalid, "%q is no master's name", peer)
	}
	for _, m := range n.Members() {
		if m.Peer == peer {
			return nil
		}
		if string(m.ID) != name {
			continue
		}
		err := n.changeMembersIfWanted(wanted, func() raft.IndexFuture {
			return n.raft.RemoveServer(raft.ServerID(m.Peer), 0, 0)
		})
		if err != nil {
			return err
		}
	}
	return n.changeMembersIfWanted(wanted, func() raft.IndexFuture {
		return n.raft.AddNonvoter(raft.ServerID(peer), raft.ServerAddress(peer), 0, 0)
	})
}

var errUnwanted = lcfs.Errorf("add master", lcfs.Stale, "the master has been removed meanwhile")

// changeMembersIfWanted makes one membership change for Add, unless the master was removed in the
// meantime.
func (n *Node) changeMembersIfWanted(wanted func() bool, f func() raft.IndexFuture) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	if !wanted() {
		return errUnwanted
	}
	return n.changeMembers("add master", f)
}

// awaitCatchUp waits until the peers have kept up for Config.CatchUpTime: at each check, each peer
// has at least the entries that the leader had at the previous check. It gives up after a while, as
// other masters may be waiting to join behind one that has died.
func (n *Node) awaitCatchUp(ctx context.Context, peers []string, wanted func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 3*n.cfg.CatchUpTime)
	defer cancel()
	tick := time.NewTicker(min(n.cfg.CatchUpTime/10, time.Second))
	defer tick.Stop()
	_, before := n.log.Bounds()
	since, slow := time.Now(), peers[0]
	for time.Since(since) < n.cfg.CatchUpTime {
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return lcfs.Errorf("add master", lcfs.Unavailable, "this master is being stopped")
		case <-ctx.Done():
			return lcfs.Errorf("add master", lcfs.KindOf(ctx.Err()), "%s has not kept up: %w", slow, ctx.Err())
		}
		if n.leadingTerm() == 0 {
			return n.notLeaderError("add master", nil)
		}
		if !wanted() {
			return errUnwanted
		}
		_, last := n.log.Bounds()
		for _, peer := range peers {
			if at, _, err := n.streams.askIndexes(ctx, peer); err != nil || at < before {
				since, slow = time.Now(), peer
			}
		}
		before = last
	}
	return nil
}

// Remove removes a master from the members for good; call it on the leader, which may remove
// itself. Removing a master that is no member is no error. Kind Invalid: the last voter must stay.
func (n *Node) Remove(_ context.Context, id lcfs.ServerID) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	voters := 0
	for _, m := range n.Members() {
		if m.Voter && m.ID != id {
			voters++
		}
	}
	if voters == 0 {
		return lcfs.Errorf("remove master", lcfs.Invalid, "%s is the last master that votes", id)
	}
	for _, m := range n.Members() {
		if m.ID == id {
			if err := n.changeMembers("remove master",
				func() raft.IndexFuture { return n.raft.RemoveServer(raft.ServerID(m.Peer), 0, 0) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *Node) changeMembers(op string, f func() raft.IndexFuture) error {
	if n.leadingTerm() == 0 {
		return n.notLeaderError(op, nil)
	}
	return n.callRaft(op, func() error {
		err := n.singleVoter.runPaused(func() error { return f().Error() })
		switch err {
		case nil:
			return nil
		case raft.ErrNotLeader, raft.ErrLeadershipTransferInProgress:
			return n.notLeaderError(op, err)
		}
		return lcfs.E(op, lcfs.Unknown, err)
	})
}
