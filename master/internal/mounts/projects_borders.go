package mounts

import (
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// projectsMovedBy returns the projects that a commit would move. ok is false if the commit marks a
// directory that the state would not move now. A project's top never changes, so the result still
// holds when the commit is applied.
func projectsMovedBy(v *state.View, c *meta.Commit) (projects []lcfs.ProjectID, ok bool) {
	for ino := range c.Crossers() {
		n, exists := v.Inode(ino)
		if exists && !n.IsDir() {
			continue
		}
		p, _ := v.Project(n.Project())
		if p.Top != ino || p.Deleted {
			return nil, false
		}
		projects = append(projects, p.ID)
	}
	return projects, true
}

// checkBorderCrossing returns an error unless the member has the right over each project that a
// commit takes across a border.
func (q *commandPipeline) checkBorderCrossing(seq uint64, c *meta.Commit) error {
	if !slices.ContainsFunc(c.Inodes, isCrossingDir) || q.wasApplied(seq) {
		return nil
	}
	var projects []lcfs.ProjectID
	var ok bool
	if q.t.all.view(func(v *state.View) { projects, ok = projectsMovedBy(v, c) }); !ok {
		return lcfs.Errorf("move a directory", lcfs.CrossDomain, "only a project crosses a border")
	}
	for _, id := range projects {
		if err := q.t.checkMayManageProject(seq, (*uint64)(&id)); err != nil {
			return err
		}
	}
	return nil
}

func isCrossingDir(n meta.Inode) bool { return n.Quota == meta.Crossing && n.IsDir() }

// recallRoomForCrossing recalls the reservations that may have kept a commit from crossing a
// border: those under the quota that has refused it, and those that a moved project would take
// along. The mount tries again.
func (all *Mounts) recallRoomForCrossing(c *meta.Commit, full lcfs.ProjectID) {
	if full == 0 || len(c.Dentries) == 0 || c.Crossers() == nil {
		return
	}
	var list []state.Reservation
	all.view(func(v *state.View) {
		projects, _ := projectsMovedBy(v, c)
		concerned := func(p state.Project) bool { return p.ID == full || slices.Contains(projects, p.ID) }
		list = slices.DeleteFunc(v.Reservations(), func(r state.Reservation) bool {
			return !slices.ContainsFunc(v.ProjectChain(r.Project), concerned)
		})
	})
	all.recallReservations(list)
}
