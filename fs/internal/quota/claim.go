package quota

import (
	"context"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// Claim is room that one operation may use. The zero Claim has none.
type Claim struct {
	lcfs.Amount
	Project lcfs.ProjectID

	rooms *Rooms
	room  *room // nil: the claim needs no reservation
}

// End ends a claim whose change is in the journal, is applied or has failed. It may be called
// again.
func (c *Claim) End() { c.EndWrite(0) }

// EndWrite ends a claim whose bytes are now dirty data of a file.
func (c *Claim) EndWrite(ino lcfs.Ino) {
	if r := c.room; r != nil {
		c.rooms.mu.Lock()
		defer c.rooms.mu.Unlock()
		if r.claimed = r.claimed.Sub(c.Amount); ino != 0 {
			r.noteWritten(ino, c.Bytes)
		}
	}
	*c = Claim{}
}

// TryClaim claims spare room. It never waits.
func (rs *Rooms) TryClaim(id lcfs.ProjectID, need lcfs.Amount) (Claim, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.tryClaim(id, need)
}

// tryClaim is TryClaim with mu held.
func (rs *Rooms) tryClaim(id lcfs.ProjectID, need lcfs.Amount) (Claim, bool) {
	if ruling, known := rs.rulings[id]; known && ruling == 0 || need == (lcfs.Amount{}) {
		return Claim{Amount: need, Project: id}, true
	}
	r, now := rs.of[id], rs.master.Clock()
	if r == nil || now >= r.trusted || !r.spare.Covers(need) {
		return Claim{}, false
	}
	r.spare, r.claimed, r.taken, r.used = r.spare.Sub(need), r.claimed.Add(need), r.taken.Add(need), now
	if r.isLow() {
		wait.Wake(rs.due)
	}
	return Claim{Amount: need, Project: id, rooms: rs, room: r}, true
}

// IsNearlyFull reports whether a project is nearly full. A write should then claim no room for the
// stored bytes that it replaces.
func (rs *Rooms) IsNearlyFull(id lcfs.ProjectID) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.of[id]
	return r != nil && r.scarce
}

// Need is the room for which an operation asks the masters.
type Need struct {
	lcfs.Amount
	// Overdraw lets the bytes exceed the quotas by a fixed amount. The masters add no spare room
	// from that amount, so no other operation gets any of it.
	Overdraw bool
}

// ClaimFreeRoom is like TryClaim, but asks the masters for free room if too little is spare.
func (rs *Rooms) ClaimFreeRoom(ctx context.Context, id lcfs.ProjectID, need Need) (c Claim, ok bool, err error) {
	if c, ok := rs.TryClaim(id, need.Amount); ok {
		return c, true, nil
	}
	r, leave := rs.pinRoom(id)
	defer leave()
	return rs.requestRoom(ctx, r, request{need: need.Amount, overdraw: need.Overdraw})
}

// ClaimAfterFlush claims room after ClaimFreeRoom has failed. It flushes the mount's changes in the
// project, and has the leader recall other mounts' room and free removed files. If the project is
// full even then, the claim has the room that is left for this mount, which may be none.
func (rs *Rooms) ClaimAfterFlush(ctx context.Context, id lcfs.ProjectID, need Need) (Claim, error) {
	if c, ok := rs.TryClaim(id, need.Amount); ok {
		return c, nil
	}
	r, leave := rs.pinRoom(id)
	defer leave()
	defer waits.For(ctx, waits.Space).End()
	q, waited := request{need: need.Amount, overdraw: need.Overdraw, exact: true}, time.Duration(0)
	expected, _ := rs.expectedAndReleasedCounts(r)
	for pause := time.Duration(0); ; pause = min(max(2*pause, firstPause), lastPause) {
		if err := rs.flushProject(ctx, r); err != nil {
			return Claim{}, err
		}
		c, ok, err := rs.requestRoom(ctx, r, q)
		if ok || err != nil {
			return c, err
		}
		_, released := rs.expectedAndReleasedCounts(r)
		began := rs.master.Clock()
		again, err := rs.master.MakeRoom(ctx, id, waited)
		if err == nil {
			err = sleepOrInterrupt(ctx, pause)
		}
		if err != nil {
			return Claim{}, err
		}
		// the other mounts have no time while this one flushes, or while no master leads
		waited += min(rs.master.Clock()-began, longestRound)
		q.freed, q.last = !again && released >= expected, waited >= patience
	}
}

// ExpectRoom says that the mount holds a removed file of a project for a moment longer, although no
// program has the file open. Until the call of released, no claim finds the project full.
func (rs *Rooms) ExpectRoom(id lcfs.ProjectID) (released func()) {
	r, leave := rs.pinRoom(id)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.expected++
	return func() {
		defer leave()
		rs.mu.Lock()
		defer rs.mu.Unlock()
		r.released++
	}
}

func (rs *Rooms) expectedAndReleasedCounts(r *room) (expected, released int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return r.expected, r.released
}

// pinRoom returns the room of a project, which stays in rs.of until leave.
func (rs *Rooms) pinRoom(id lcfs.ProjectID) (r *room, leave func()) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r = rs.findOrCreate(id)
	r.users, r.used = r.users+1, rs.master.Clock()
	return r, func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		r.users--
	}
}

func sleepOrInterrupt(ctx context.Context, d time.Duration) error {
	if d != 0 && wait.Sleep(ctx, d) != nil {
		return interruptedError(ctx)
	}
	return nil
}

func interruptedError(ctx context.Context) error {
	return lcfs.E("reserve room", lcfs.Interrupted, ctx.Err())
}
