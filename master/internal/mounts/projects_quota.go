package mounts

import (
	"context"
	"maps"
	"slices"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	maxMakingRoom = 16          // most MakeRoom requests of one mount that run at once
	makeRoomLimit = time.Second // the longest wait of a MakeRoom
	// the longest wait of a SetProject for reservations that exceed the new quota
	returnLimit = 2 * time.Second
	returnPoll  = 10 * time.Millisecond
	recallAgain = time.Second // least time between two recalls of a reservation that is not renewed
	// twice as long as a mount keeps a file open that a rename has replaced
	replacedFor = 4 * time.Second
)

func amountFromWire(a *wire.Amount) lcfs.Amount {
	return lcfs.Amount{Bytes: a.GetBytes(), Files: a.GetFiles()}
}

func buildReserveRoom(r *wire.ReserveRoom) state.Command {
	plain := state.ReserveRoom{Project: lcfs.ProjectID(r.Project), Keep: amountFromWire(r.Keep),
		Need: amountFromWire(r.Need), Want: amountFromWire(r.Want)}
	if r.Overdraw {
		return &state.OverdrawRoom{ReserveRoom: plain}
	}
	return &plain
}

// reservationReply returns the answer to a ReserveRoom, or nil if the state has refused the
// command.
func reservationReply(r *state.Result) *wire.Reservation {
	switch held := r.ReservedRoom(); r.Kind {
	case 0:
		return &wire.Reservation{Held: &wire.Amount{Bytes: held.Bytes, Files: held.Files}, Others: r.More}
	case lcfs.NotFound:
		return &wire.Reservation{Unlimited: true}
	}
	return nil
}

// answerMakeRoom answers a MakeRoom from a goroutine of its own.
func (t *mountStream) answerMakeRoom(id uint64, request *wire.MakeRoom) {
	answer := func(again bool) {
		t.out.push(&wire.Down{Id: id, Body: &wire.Down_RoomMade{RoomMade: &wire.RoomMade{Again: again}}})
	}
	if !t.mayWrite() {
		t.sendError(id, errOnlyReads)
		return
	}
	if t.makingRoom.Add(1) > maxMakingRoom {
		t.makingRoom.Add(-1)
		answer(true)
		return
	}
	t.term.Streams.Go(func() {
		ctx, cancel := context.WithTimeout(t.ctx, makeRoomLimit)
		defer cancel()
		done := t.all.makeRoom(ctx, t.sid, lcfs.ProjectID(request.Project),
			time.Duration(request.Waited)*time.Millisecond)
		t.makingRoom.Add(-1)
		answer(!done)
	})
}

// makeRoom recalls the reservations that compete with a session's reservation in a project, and
// frees the removed files under the same quotas. It does not wait for the mounts, and reports
// whether it has done the rest. waited is as in wire.MakeRoom.
func (all *Mounts) makeRoom(ctx context.Context, sid lcfs.SessionID, project lcfs.ProjectID,
	waited time.Duration) (done bool) {
	var rivals []state.Reservation
	var widest lcfs.ProjectID // the outermost project with a quota
	var orphans bool
	all.view(func(v *state.View) {
		chain := v.ProjectChain(project)
		for _, p := range chain {
			if p.Quota != (lcfs.Amount{}) {
				widest = p.ID
			}
		}
		rivals, orphans = reservationsWithin(v, chain, countsAgainstQuota), v.Counters().Orphans > 0
	})
	done = all.recallReservations(slices.DeleteFunc(rivals, func(r state.Reservation) bool {
		return r.Session == sid && r.Project == project
	}))
	if !orphans || widest == 0 {
		return done
	}
	round := all.nextFreeRound(widest)
	select {
	case <-round.over:
		return done && round.complete && (waited >= replacedFor || !all.holdsReplacedFile(widest, sid, project))
	case <-ctx.Done():
		return false
	}
}

// holdsReplacedFile reports whether a mount may be holding a file within a project only because a
// rename has replaced it. It leaves out the files of one session in one project, which that mount
// knows better.
func (all *Mounts) holdsReplacedFile(within lcfs.ProjectID, sid lcfs.SessionID, project lcfs.ProjectID) (found bool) {
	for after, more := lcfs.Ino(0), true; more && !found; {
		all.view(func(v *state.View) {
			page := v.Orphans(after, term.PageSize)
			if more = len(page) == term.PageSize; more {
				after = page[len(page)-1].Ino
			}
			page = slices.DeleteFunc(page, func(o state.Orphan) bool {
				return o.Held == lcfs.SessionID{} || time.Since(time.Unix(0, o.Since)).Abs() > replacedFor
			})
			found = slices.ContainsFunc(orphansWithin(v, within, page), func(o state.Orphan) bool {
				n, _ := v.Inode(o.Ino)
				return o.Held != sid || n.Project() != project
			})
		})
	}
	return found
}

// EnforceQuota recalls the reservations in a project if they exceed its quota, which may be new. It
// waits a moment for the mounts to return them.
func (all *Mounts) EnforceQuota(ctx context.Context, project lcfs.ProjectID) {
	ctx, cancel := context.WithTimeout(ctx, returnLimit)
	defer cancel()
	for {
		var excess []state.Reservation
		all.view(func(v *state.View) {
			p, _ := v.Project(project)
			excess = reservationsWithin(v, []state.Project{p}, countsAgainstExceededQuota)
		})
		if len(excess) == 0 {
			return
		}
		all.recallReservations(excess)
		if wait.Sleep(ctx, returnPoll) != nil {
			return
		}
	}
}

// countsAgainstQuota reports whether reserved room counts against a quota of a project.
func countsAgainstQuota(p state.Project, held lcfs.Amount) bool {
	return p.Quota.Bytes > 0 && held.Bytes > 0 || p.Quota.Files > 0 && held.Files > 0
}

// countsAgainstExceededQuota is countsAgainstQuota for the quotas that are below the project's use
// plus its reservations.
func countsAgainstExceededQuota(p state.Project, held lcfs.Amount) bool {
	return countsAgainstQuota(p, held.Min(p.Used.Add(p.Reserved).Sub(p.Quota)))
}

// reservationsWithin returns the reservations inside one of these projects for which limits is
// true.
func reservationsWithin(v *state.View, quotas []state.Project,
	limits func(state.Project, lcfs.Amount) bool) []state.Reservation {
	if !slices.ContainsFunc(quotas, func(p state.Project) bool { return limits(p, p.Reserved) }) {
		return nil
	}
	chains := map[lcfs.ProjectID][]state.Project{}
	return slices.DeleteFunc(v.Reservations(), func(r state.Reservation) bool {
		if chains[r.Project] == nil {
			chains[r.Project] = v.ProjectChain(r.Project)
		}
		return !slices.ContainsFunc(chains[r.Project], func(p state.Project) bool {
			return limits(p, r.Held) && slices.ContainsFunc(quotas, func(q state.Project) bool { return q.ID == p.ID })
		})
	})
}

// recallReservations asks the mounts to return reservations, and deletes the reservations that no
// mount trusts any more, as it is silent. It reports whether the log took all deletions.
func (all *Mounts) recallReservations(list []state.Reservation) (done bool) {
	var expired []state.Reservation
	now := time.Now()
	all.mu.Lock()
	maps.DeleteFunc(all.roomRecalls, func(_ state.Reservation, at time.Time) bool { return now.Sub(at) >= recallAgain })
	for _, r := range list {
		r.Held = lcfs.Amount{} // the mount's commits change it
		_, recalled := all.roomRecalls[r]
		// Renewed may be by the clock of an earlier leader, and so lie in the future.
		old := now.Sub(time.Unix(0, r.Renewed)).Abs() > sessions.SilentLimit
		t := all.byID[r.Session]
		if old && all.table.Silent(now, r.Session) && !all.table.IsPausing(now) {
			expired = append(expired, r)
		} else if t != nil && !recalled {
			all.roomRecalls[r] = now
			recall := &wire.RecallRoom{Project: uint64(r.Project)}
			t.out.push(&wire.Down{Body: &wire.Down_RecallRoom{RecallRoom: recall}})
		}
	}
	all.mu.Unlock()
	waits := make([]func() error, min(len(expired), freeWorkers))
	for i := range waits {
		waits[i] = all.term.Submit(&state.ExpireReservation{Reservation: expired[i]})
	}
	done = len(waits) == len(expired)
	for _, await := range waits {
		done = await() == nil && done
	}
	return done
}
