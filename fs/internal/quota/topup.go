package quota

import (
	"context"

	"lcfs/pkg/lcfs"
)

// A request waits behind the journal, and for the masters' disks. So a mount that is far from the
// quota tops up its room in the background, when half of the spare room or of the credit is used.

// lowMarks are the amounts below which a room is topped up. The zero value asks for no top-up.
type lowMarks struct {
	spare  lcfs.Amount
	credit int64
}

// setLowMarks is for an answer that has granted the whole step. mu is held.
func (r *room) setLowMarks(step lcfs.Amount) {
	r.low = lowMarks{spare: lcfs.Amount{Bytes: step.Bytes / 2, Files: step.Files / 2}}
	if r.allowance.credit == mostCredit {
		r.low.credit = mostCredit / 2
	}
}

// isLow reports whether the room needs a top-up. mu is held.
func (r *room) isLow() bool {
	return !r.spare.Covers(r.low.spare) || max(r.allowance.credit, 0) < r.low.credit
}

// roomsDueForTopUp returns the rooms to top up now, and takes their turns. So no top-up follows
// the return of a room.
func (rs *Rooms) roomsDueForTopUp() (list []*room) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.of {
		if r.isLow() && r.tryTakeTurn() {
			list = append(list, r)
		}
	}
	return list
}

func (r *room) tryTakeTurn() bool {
	select {
	case r.turn <- struct{}{}:
		return true
	default:
		return false
	}
}

// topUpRoom asks for the next step of spare room, and ends the turn that roomsDueForTopUp took.
func (rs *Rooms) topUpRoom(ctx context.Context, r *room) {
	_, _, _ = rs.sendReservation(ctx, r, request{}) // the operation that lacks room asks again
	<-r.turn
}
