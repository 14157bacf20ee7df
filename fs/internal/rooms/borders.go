package rooms

import (
	"context"

	"lcfs/pkg/lcfs"
)

// Joined reports whether the inodes of two projects are known to lie inside one border. That is so
// once the inner project is deleted, and then for ever. It never waits.
func (rs *Rooms) Joined(a, b lcfs.ProjectID) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.ruling(a) == rs.ruling(b)
}

func (rs *Rooms) ruling(id lcfs.ProjectID) lcfs.ProjectID {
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
	rs.remember(a, rulings[0])
	rs.remember(b, rulings[1])
	return rulings[0] == rulings[1], nil
}

// remember records whose rules hold for the inodes of a project. mu is held.
func (rs *Rooms) remember(id, ruling lcfs.ProjectID) {
	if id == ruling || id == 0 {
		return
	}
	if len(rs.rulings) >= lcfs.MaxProjects {
		clear(rs.rulings)
	}
	rs.rulings[id] = ruling
}
