package session

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Clock returns the reading of Config.Clock.
func (cs *calls) Clock() time.Duration { return cs.clock() }

// MakeRoom asks the leader to recall the reservations that compete with a project, and to free
// removed files, for an operation that has waited so long. again says that the leader has not
// finished.
func (cs *calls) MakeRoom(ctx context.Context, id lcfs.ProjectID, waited time.Duration) (again bool, err error) {
	request := &wire.MakeRoom{Project: uint64(id), Waited: uint32(waited.Milliseconds())}
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_MakeRoom{MakeRoom: request}})
	return d.GetRoomMade().GetAgain(), err
}

// FindRuling returns, for each of a few projects, the project whose border surrounds its inodes.
func (cs *calls) FindRuling(ctx context.Context, ids ...lcfs.ProjectID) ([]lcfs.ProjectID, error) {
	find := &wire.FindRuling{}
	for _, id := range ids {
		find.Projects = append(find.Projects, uint64(id))
	}
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_FindRuling{FindRuling: find}})
	rulings := make([]lcfs.ProjectID, len(ids))
	switch found := d.GetRuling().GetProjects(); {
	case err != nil:
		return nil, err
	case len(found) != len(ids):
		return nil, lcfs.Errorf("find projects", lcfs.Corrupt, "%d answers for %d projects", len(found), len(ids))
	default:
		for i, id := range found {
			rulings[i] = lcfs.ProjectID(id)
		}
	}
	return rulings, nil
}

// FindClass returns the class of a project's bytes.
func (cs *calls) FindClass(ctx context.Context, id lcfs.ProjectID) (class lcfs.StorageClass, err error) {
	find := &wire.FindRuling{Projects: []uint64{uint64(id)}}
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_FindRuling{FindRuling: find}})
	if found := d.GetRuling().GetReplicas(); len(found) > 0 {
		class.Replicas = uint8(min(found[0], lcfs.MaxReplicas))
	}
	class.NoSnapshots = slices.Contains(d.GetRuling().GetNoSnapshots(), true)
	return class, err
}

// StatProject is like StatFS, within the quotas of a project.
func (cs *calls) StatProject(ctx context.Context, id lcfs.ProjectID) (*wire.StatFSReply, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_StatFs{StatFs: &wire.StatFS{Project: uint64(id)}}})
	return d.GetStatFs(), err
}
