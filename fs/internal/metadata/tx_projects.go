package metadata

import (
	"cmp"
	"context"

	"lcfs/fs/internal/quota"
	"lcfs/pkg/lcfs"
)

// projectWork is what an operation has learnt about projects. It lasts over all runs of its Tx.
type projectWork struct {
	claim quota.Claim
	full  bool // claim has all room that its project has left
	// the last two projects that the leader was asked about, and its answer
	asked  [2]lcfs.ProjectID
	joined bool
	// the allowance that the operation has spent, and in which project
	spent   int64
	spentIn lcfs.ProjectID
}

// ClaimRoom claims room for the growth of an operation in the project of n. It returns less than
// need only if the project is full. Call it once, before the first write.
func (tx *Tx) ClaimRoom(n *Node, need lcfs.Amount) (lcfs.Amount, error) {
	id, all, w := n.Rec.Project(), tx.v.rooms, &tx.projects
	if id == 0 || all == nil {
		return need, nil
	}
	if w.claim.Project == id && (w.full || w.claim.Covers(need)) {
		return need.Min(w.claim.Amount), nil
	}
	w.claim.End()
	var ok bool
	if w.claim, ok = all.TryClaim(id, need); ok {
		w.full = false
		return need, nil
	}
	return lcfs.Amount{}, tx.requestFetch(func(ctx context.Context) (err error) {
		if w.claim, ok, err = all.ClaimFreeRoom(ctx, id, quota.Need{Amount: need}); !ok && err == nil {
			w.claim, err = all.ClaimAfterFlush(ctx, id, quota.Need{Amount: need})
		}
		w.full = !w.claim.Covers(need)
		return err
	})
}

// NeedRoom is like ClaimRoom, but fails with Kind Quota unless all of need fits.
func (tx *Tx) NeedRoom(n *Node, need lcfs.Amount) error {
	got, err := tx.ClaimRoom(n, need)
	if err == nil && got != need {
		return ProjectFullError(n.Rec.Project())
	}
	return err
}

// ProjectFullError returns the error of an operation that finds no room in a project.
func ProjectFullError(id lcfs.ProjectID) error {
	return lcfs.Errorf("reserve room", lcfs.Quota, "project %s is full", id)
}

// SpendAllowance takes the cost of the metadata that an operation adds from the allowance of the
// project of n. Kind Quota. Call it once, before the first write, and after ClaimRoom: the answer
// to that request renews the mount's credit.
func (tx *Tx) SpendAllowance(n *Node, bytes int64) error {
	return tx.spendCost(n, quota.Cost{Bytes: bytes})
}

// OverdrawAllowance is like SpendAllowance, for an operation that frees data; see quota.Cost.
func (tx *Tx) OverdrawAllowance(n *Node, bytes int64) error {
	return tx.spendCost(n, quota.Cost{Bytes: bytes, Frees: true})
}

func (tx *Tx) spendCost(n *Node, cost quota.Cost) error {
	id, all, w := n.Rec.Project(), tx.v.rooms, &tx.projects
	if id == 0 || all == nil || w.spentIn == id && w.spent >= cost.Bytes {
		return nil
	}
	if all.TrySpend(id, cost) {
		w.spent, w.spentIn = cost.Bytes, id
		return nil
	}
	return tx.requestFetch(func(ctx context.Context) error {
		if ok, err := all.Spend(ctx, id, cost); !ok {
			return cmp.Or(err, NoAllowanceError(id))
		}
		w.spent, w.spentIn = cost.Bytes, id
		return nil
	})
}

// NoAllowanceError returns the error of an operation whose metadata does not fit into a project.
func NoAllowanceError(id lcfs.ProjectID) error {
	return lcfs.Errorf("add metadata", lcfs.Quota, "project %s has as much metadata as its quota allows", id)
}

// CheckBorder fails with Kind CrossDomain if the border of a project lies between two inodes. Call
// it before the first write.
func (tx *Tx) CheckBorder(a, b *Node) error {
	pair, all, w := [2]lcfs.ProjectID{a.Rec.Project(), b.Rec.Project()}, tx.v.rooms, &tx.projects
	switch {
	case pair[0] == pair[1] || all == nil || all.AreJoined(pair[0], pair[1]) || w.asked == pair && w.joined:
		return nil
	case w.asked == pair:
		return &lcfs.Error{Op: "cross projects", Kind: lcfs.CrossDomain, Ino: a.Rec.Ino}
	}
	return tx.requestFetch(func(ctx context.Context) (err error) {
		w.asked = pair
		w.joined, err = all.AskJoined(ctx, pair[0], pair[1])
		return err
	})
}

// SendJournal submits the changes that the journal has collected. It waits only if they wait for
// the bytes of closed files.
func (v *DB) SendJournal(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.journal.sendNextBatch()
	return v.journal.awaitCargo(ctx)
}

// Rooms returns Config.Rooms.
func (v *DB) Rooms() *quota.Rooms { return v.rooms }
