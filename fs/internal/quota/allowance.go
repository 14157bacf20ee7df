package quota

import (
	"context"
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Between two answers of the masters, a mount spends at most mostCredit of a project's allowance
// for metadata, and at most one part in creditShare of what is left.
const (
	mostCredit  = 4 << 20
	creditShare = 4
)

// overdraft is by how many bytes an operation that frees data may exceed an allowance. It needs a
// bound, because stores through a mapping could add rows with the freed bytes again and again.
const overdraft = 64 << 20

// allowance is the mount's view of the room for metadata in one project, in bytes.
type allowance struct {
	answered int64 // what the masters' last answer has left; negative beyond the allowance
	left     int64 // answered, less the costs that it may not include
	credit   int64 // the part of left that operations may spend without a request
	// the costs that the masters may not have seen: of the writes to each file, and under inode 0
	// of all other changes
	unseen map[lcfs.Ino]int64
}

// Cost is an upper bound for the metadata that one operation adds.
type Cost struct {
	Bytes int64
	Of    lcfs.Ino // the file, if the operation is a write; the metadata then follows with the flush
	Frees bool     // the operation frees data, and so may use the overdraft
}

func (c Cost) fitsInto(left int64) bool {
	if c.Frees {
		left += overdraft
	}
	return c.Bytes <= left
}

// TrySpend takes a cost out of the mount's credit in a project. It never waits.
func (rs *Rooms) TrySpend(id lcfs.ProjectID, c Cost) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if ruling, known := rs.rulings[id]; known && ruling == 0 || c.Bytes <= 0 {
		return true
	}
	r, now := rs.of[id], rs.master.Clock()
	if r == nil || now >= r.trusted || c.Bytes > r.allowance.credit {
		return false
	}
	r.used = now
	r.allowance.spend(c)
	return true
}

func (a *allowance) spend(c Cost) {
	a.left, a.credit = a.left-c.Bytes, a.credit-c.Bytes
	a.unseen[c.Of] += c.Bytes
}

// spendBeyondCredit spends a cost that may exceed the credit, and reports whether it fits.
func (a *allowance) spendBeyondCredit(c Cost) (fits bool) {
	if fits = c.fitsInto(a.left); fits {
		a.spend(c)
	}
	return fits
}

// Spend is like TrySpend, but asks the masters if the credit is too small. It reports false only if
// the masters' own count leaves too little, after the leader has freed the removed files.
func (rs *Rooms) Spend(ctx context.Context, id lcfs.ProjectID, c Cost) (ok bool, err error) {
	if rs.TrySpend(id, c) {
		return true, nil
	}
	r, leave := rs.pinRoom(id)
	defer leave()
	expected, _ := rs.expectedAndReleasedCounts(r)
	freed, waited := false, time.Duration(0)
	for pause := time.Duration(0); ; pause = min(max(2*pause, firstPause), lastPause) {
		if _, ok, err = rs.requestRoom(ctx, r, request{cost: c}); ok || err != nil {
			return ok, err
		}
		switch began := rs.master.Clock(); {
		case !rs.IsExhausted(id, c): // only estimates are in the way
			err = rs.flushUnseenWrites(ctx, r)
		case freed || waited >= patience:
			return false, nil
		default:
			_, released := rs.expectedAndReleasedCounts(r)
			var again bool
			span := waits.For(ctx, waits.Space)
			if again, err = rs.master.MakeRoom(ctx, id, waited); err == nil {
				err = sleepOrInterrupt(ctx, pause)
			}
			span.End()
			waited += min(rs.master.Clock()-began, longestRound)
			freed = !again && released >= expected
		}
		if err != nil {
			return false, err
		}
	}
}

// IsExhausted reports whether the masters' last answer has left too little for a cost.
func (rs *Rooms) IsExhausted(id lcfs.ProjectID, c Cost) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.of[id]
	return r != nil && !c.fitsInto(r.allowance.answered)
}

func (rs *Rooms) copyUnseenCosts(r *room) map[lcfs.Ino]int64 {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return maps.Clone(r.allowance.unseen)
}

// flushUnseenWrites commits the writes whose costs the masters may not have seen.
func (rs *Rooms) flushUnseenWrites(ctx context.Context, r *room) error {
	costs := rs.copyUnseenCosts(r)
	if delete(costs, 0); len(costs) == 0 {
		return nil
	}
	if err := rs.data.WriteOut(ctx, slices.Collect(maps.Keys(costs))...); err != nil {
		return err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.allowance.unseen[0] += r.allowance.dropUnseenCosts(costs) // the next answer includes them
	return nil
}

// dropUnseenCosts takes costs out of unseen, as far as they are still there, and returns their sum.
func (a *allowance) dropUnseenCosts(costs map[lcfs.Ino]int64) (sum int64) {
	for ino, cost := range costs {
		cost = min(cost, a.unseen[ino])
		if a.unseen[ino] -= cost; a.unseen[ino] == 0 {
			delete(a.unseen, ino)
		}
		sum += cost
	}
	return sum
}

// settledCosts returns the costs that the answer to the next request includes. Call it before the
// journal is sent.
func (rs *Rooms) settledCosts(r *room) map[lcfs.Ino]int64 {
	costs := rs.copyUnseenCosts(r)
	maps.DeleteFunc(costs, func(ino lcfs.Ino, _ int64) bool { return ino != 0 && rs.data.PendingBytes(ino) > 0 })
	return costs
}

// applyAnswer takes the answer to a request that was sent behind the settled costs.
func (a *allowance) applyAnswer(answer *wire.Reservation, settled map[lcfs.Ino]int64) {
	a.answered = lcfs.MaxQuota
	if answer != nil && answer.MetadataLeft != nil {
		a.answered = min(max(*answer.MetadataLeft, -lcfs.MaxQuota), a.answered)
	}
	a.dropUnseenCosts(settled)
	a.left = a.answered
	for _, cost := range a.unseen {
		a.left -= cost
	}
	a.credit = min(a.left/creditShare, mostCredit)
}
