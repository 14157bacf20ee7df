package quota

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// A request that meets the end of a session is repeated in the next one, at most so often.
const (
	sessionTries = 40
	sessionPause = 50 * time.Millisecond
)

// request describes one ReserveRoom.
type request struct {
	need     lcfs.Amount // for the operation that waits; zero for a return or a top-up
	exact    bool        // give up the spare room, and ask for none
	freed    bool        // the leader has freed the removed files, so less than need may be all there is
	overdraw bool        // as in Need
	last     bool        // the operation takes less than its need in any case
	cost     Cost        // if not zero, the operation waits for this instead of need
}

// requestRoom replaces the reservation, and claims room for q. ok says that the claim is final.
func (rs *Rooms) requestRoom(ctx context.Context, r *room, q request) (c Claim, ok bool, err error) {
	select {
	case r.turn <- struct{}{}:
	case <-ctx.Done():
		return c, false, interruptedError(ctx)
	}
	defer func() { <-r.turn }()
	if q.need != (lcfs.Amount{}) {
		if c, ok := rs.TryClaim(r.id, q.need); ok { // the previous holder of the turn has reserved enough
			return c, true, nil
		}
	}
	if q.cost.Bytes > 0 && rs.TrySpend(r.id, q.cost) {
		return c, true, nil
	}
	for tries := 1; ; tries++ {
		c, ok, err = rs.sendReservation(ctx, r, q)
		if lcfs.KindOf(err) != lcfs.Fenced || tries == sessionTries {
			return c, ok, err
		}
		if err := sleepOrInterrupt(ctx, sessionPause); err != nil {
			return c, false, err
		}
	}
}

// sendReservation sends the command. The caller has the turn.
func (rs *Rooms) sendReservation(ctx context.Context, r *room, q request) (Claim, bool, error) {
	sent := rs.master.Clock()
	rs.mu.Lock()
	if q.exact || q.overdraw || sent >= r.trusted {
		r.spare = lcfs.Amount{}
	}
	session, pending, spare, taken, step := rs.session, r.claimed, r.spare, r.taken, r.spareToRequest(q)
	r.holds, r.low = true, lowMarks{}
	rs.mu.Unlock()
	pending.Bytes += rs.uncommittedBytes(r)
	settled := rs.settledCosts(r)
	if err := rs.sendJournal(ctx); err != nil {
		return Claim{}, false, err
	}
	keep := pending.Add(spare)
	need := keep.Add(q.need)
	want := need.Max(pending.Add(q.need).Add(step))
	result, err := rs.master.Do(ctx, &wire.Command{Body: &wire.Command_ReserveRoom{ReserveRoom: &wire.ReserveRoom{
		Project: uint64(r.id), Keep: toWireAmount(keep), Need: toWireAmount(need), Want: toWireAmount(want),
		Overdraw: q.overdraw}}})
	answer := result.GetReservation()
	if err != nil {
		return Claim{}, false, err
	}
	held := lcfs.Amount{Bytes: answer.GetHeld().GetBytes(), Files: answer.GetHeld().GetFiles()}

	rs.mu.Lock()
	defer rs.mu.Unlock()
	if session != rs.session {
		return Claim{}, false, lcfs.E("reserve room", lcfs.Fenced, nil)
	}
	r.class = lcfs.StorageClass{Replicas: uint8(min(answer.GetReplicas(), lcfs.MaxReplicas)),
		NoSnapshots: answer.GetNoSnapshots()}
	if answer.GetUnlimited() {
		rs.setRulingProject(r.id, 0)
	}
	held = held.Max(lcfs.Amount{}).Min(want)
	r.spare = held.Sub(pending).Sub(r.taken.Sub(taken)).Max(lcfs.Amount{})
	r.trusted, r.holds = sent+trustFor, held != lcfs.Amount{}
	if q.need.Bytes > 0 {
		r.scarce = held.Bytes < want.Bytes || q.exact
	}
	if r.allowance.applyAnswer(answer, settled); q.cost.Bytes > 0 {
		return Claim{}, r.allowance.spendBeyondCredit(q.cost), nil
	}
	if held == want && !q.exact {
		r.setLowMarks(step)
	}
	if c, ok := rs.tryClaim(r.id, q.need); ok {
		return c, true, nil
	}
	if rs.master.Clock() >= r.trusted { // the answer is too old to say anything
		return Claim{}, false, lcfs.E("reserve room", lcfs.Fenced, nil)
	}
	// The masters give a part only if the whole can never fit. Without any part, the project is
	// full unless room may still come back.
	part := q.need.Min(r.spare)
	full := !answer.GetOthers() && !shareResource(pending, q.need)
	if q.last || q.freed && (full || answer.GetOthers() && part != lcfs.Amount{}) {
		c, _ := rs.tryClaim(r.id, part)
		return c, true, nil
	}
	return Claim{}, false, nil
}

// spareToRequest returns how much spare room a request asks for. mu is held.
func (r *room) spareToRequest(q request) lcfs.Amount {
	if q.exact || q.cost.Bytes > 0 {
		return lcfs.Amount{}
	}
	step := r.step
	if q.need.Bytes > 0 || r.spare.Bytes < r.low.spare.Bytes {
		r.step.Bytes = min(2*max(step.Bytes, q.need.Bytes), lastStep.Bytes)
	}
	if q.need.Files > 0 || r.spare.Files < r.low.spare.Files {
		r.step.Files = min(2*max(step.Files, q.need.Files), lastStep.Files)
	}
	return step
}

// shareResource reports whether a and b both have bytes, or both have files.
func shareResource(a, b lcfs.Amount) bool { return a.Min(b) != lcfs.Amount{} }

func toWireAmount(a lcfs.Amount) *wire.Amount { return &wire.Amount{Bytes: a.Bytes, Files: a.Files} }
