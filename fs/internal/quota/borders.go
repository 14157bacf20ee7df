package quota

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
)

// AreJoined reports whether the inodes of two projects are known to lie inside one border. That is
// so once the inner project is deleted, and then for ever. It never waits.
func (rs *Rooms) AreJoined(a, b lcfs.ProjectID) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.rulingProject(a) == rs.rulingProject(b)
}

func (rs *Rooms) rulingProject(id lcfs.ProjectID) lcfs.ProjectID {
	if ruling, known := rs.rulings[id]; known {
		return ruling
	}
	return id
}

// AskJoined is like Joined, but asks the leader.
func (rs *Rooms) AskJoined(ctx context.Context, a, b lcfs.ProjectID) (bool, error) {
	rulings, err := rs.master.FindRuling(ctx, a, b)
	if err != nil {
		return false, err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.setRulingProject(a, rulings[0])
	rs.setRulingProject(b, rulings[1])
	return rulings[0] == rulings[1], nil
}

// setRulingProject records whose rules hold for the inodes of a project. mu is held.
func (rs *Rooms) setRulingProject(id, ruling lcfs.ProjectID) {
	if id == ruling || id == 0 {
		return
	}
	if len(rs.rulings) >= lcfs.MaxProjects {
		clear(rs.rulings)
	}
	rs.rulings[id] = ruling
}

// MoveInto calls try, which asks the masters to move inodes into these projects, until the masters
// give a verdict that freeing room would not change. A move claims no room: only the masters know
// which of the outer projects count the inodes already. Kind Quota: a project is full.
func (rs *Rooms) MoveInto(ctx context.Context, ids []lcfs.ProjectID, try func() error) error {
	var targets []*room
	var expected []int
	for _, id := range ids {
		if id != 0 {
			r, leave := rs.pinRoom(id)
			defer leave()
			n, _ := rs.expectedAndReleasedCounts(r)
			targets, expected = append(targets, r), append(expected, n)
		}
	}
	freed, waited := false, time.Duration(0)
	for pause := time.Duration(0); ; pause = min(max(2*pause, firstPause), lastPause) {
		err := try()
		// Busy: reservations are in the way, and the leader recalls them
		switch kind := lcfs.KindOf(err); {
		case kind != lcfs.Quota && kind != lcfs.Busy || kind == lcfs.Quota && freed:
			return err
		case waited >= patience:
			return lcfs.E("cross projects", lcfs.Quota, err)
		}
		began := rs.master.Clock()
		freed = true
		for i, r := range targets {
			_, released := rs.expectedAndReleasedCounts(r)
			again, err := rs.master.MakeRoom(ctx, r.id, waited)
			if err != nil {
				return err
			}
			freed = freed && !again && released >= expected[i]
		}
		if err := sleepOrInterrupt(ctx, pause); err != nil {
			return err
		}
		waited += min(rs.master.Clock()-began, longestRound)
	}
}
