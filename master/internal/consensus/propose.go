package consensus

import (
	"context"
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

// slack is the room in a command beyond the bytes that the mount sent.
const slack = 8 << 10

// Propose commits and applies a command, and returns the Machine's answer. cmd must not change
// afterwards. Propose waits for the outcome even if ctx ends: soon after a majority is lost, the
// outcome is known, or known to be unknown.
//
// Kinds Unavailable, NoSpace and Limit mean that the command was not taken. Unavailable: this node
// does not lead; Server names the leader, if known. NoSpace: the disk is full. Limit: cmd is too
// long. Kind Unknown: the command may or may not take effect, now or later.
func (n *Node) Propose(ctx context.Context, cmd []byte) (any, error) {
	return n.propose(ctx, cmd, false)
}

// ProposeFreeing is Propose for commands that free space or close chunks and sessions. A part of
// the log is reserved for them when the disk is full.
func (n *Node) ProposeFreeing(ctx context.Context, cmd []byte) (any, error) {
	return n.propose(ctx, cmd, true)
}

func (n *Node) propose(ctx context.Context, cmd []byte, freeing bool) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, lcfs.E("propose", lcfs.KindOf(err), err)
	}
	return n.Submit(cmd, freeing)()
}

// Submit is Propose in two steps, for commands that must keep their order without waiting for one
// another. When Submit returns, cmd is queued after all commands submitted earlier. wait returns
// the outcome, as Propose does. The caller must call wait exactly once: Close waits for that.
// freeing marks a command that ProposeFreeing would take.
func (n *Node) Submit(cmd []byte, freeing bool) (wait func() (any, error)) {
	refuse := func(err error) func() (any, error) { return func() (any, error) { return nil, err } }
	switch {
	case n.log.LacksRoom() || !freeing && n.log.IsInReserve():
		return refuse(lcfs.Errorf("propose", lcfs.NoSpace, "the disk of the masters' log is full"))
	case len(cmd) > lcfs.MaxCommand+slack:
		return refuse(lcfs.Errorf("propose", lcfs.Limit, "a command of %d bytes", len(cmd)).
			WithRemedy("at most %d", lcfs.MaxCommand))
	case n.leadingTerm() == 0:
		return refuse(n.notLeaderError("propose", nil))
	case !n.gate.enter():
		return refuse(lcfs.Errorf("propose", lcfs.Unavailable, "this master is being stopped"))
	}
	if err := n.cfg.Fault.At("consensus.propose"); err != nil {
		n.gate.leave()
		return refuse(lcfs.E("propose", lcfs.Unavailable, err))
	}
	outcome := n.singleVoter.submit(cmd)
	return func() (any, error) {
		defer n.gate.leave()
		return outcome()
	}
}

// MayWaitForRoom reports whether a command that the node has just taken may have to wait
// indefinitely for room on the disk.
func (n *Node) MayWaitForRoom() bool { return n.log.MayWaitForRoom() }

// IsReserveHalfUsed reports whether the disk is full, and half of the log's part for ProposeFreeing
// is used.
func (n *Node) IsReserveHalfUsed() bool { return n.log.IsReserveHalfUsed() }

// replicateCommand gives a command to raft.
func (n *Node) replicateCommand(cmd []byte) (wait func() (any, error)) {
	f := n.raft.Apply(cmd, 0)
	return func() (any, error) {
		switch err := f.Error(); {
		case err == nil:
			return f.Response(), nil
		case errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress):
			return nil, n.notLeaderError("propose", err)
		default:
			return nil, lcfs.E("propose", lcfs.Unknown, err)
		}
	}
}

func (n *Node) notLeaderError(op string, err error) error {
	e := lcfs.E(op, lcfs.Unavailable, err)
	e.Server, _, _ = n.Leader()
	return e
}

// callRaft runs f, which waits for an answer from raft, unless the node is closed.
func (n *Node) callRaft(op string, f func() error) error {
	if !n.gate.enter() {
		return lcfs.Errorf(op, lcfs.Unavailable, "this master is being stopped")
	}
	defer n.gate.leave()
	return f()
}

// gate counts the calls that wait for an answer from raft. Raft never answers those that are made
// while it shuts down.
type gate struct {
	mu      sync.Mutex
	closed  bool // guarded by mu
	waiting sync.WaitGroup
}

// enter reports whether the gate is open. If so, the caller must call leave.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.waiting.Add(1)
	}
	return !g.closed
}

func (g *gate) leave() { g.waiting.Done() }

func (g *gate) isClosed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed
}

// close refuses later calls and waits for those under way. It reports whether the gate was open.
func (g *gate) close() bool {
	g.mu.Lock()
	first := !g.closed
	g.closed = true
	g.mu.Unlock()
	g.waiting.Wait()
	return first
}
