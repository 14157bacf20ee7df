package session

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// ListEdits returns one page of edits. Kind Stale: the snapshot is gone.
func (cs *calls) ListEdits(ctx context.Context, q *wire.ListEdits) (*wire.Edits, error) {
	q.Touches = true
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_ListEdits{ListEdits: q}})
	return d.GetEdits(), err
}

// FindCreators returns the machine that has created each inode, or 0 if that is unknown.
func (cs *calls) FindCreators(ctx context.Context, inos ...lcfs.Ino) ([]uint64, error) {
	q := &wire.FindCreators{Inodes: InosOnWire(inos)}
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_FindCreators{FindCreators: q}})
	found := d.GetCreators().GetMachines()
	if err == nil && len(found) != len(inos) {
		return nil, lcfs.Errorf("find creators", lcfs.Corrupt, "%d answers for %d inodes", len(found), len(inos))
	}
	return found, err
}

const maxMachines = 1 << 20

// ListMachines lists the machines that have mounted the volume.
func (cs *calls) ListMachines(ctx context.Context) (all []*wire.Machine, err error) {
	for after := uint64(0); len(all) < maxMachines; after = all[len(all)-1].GetId() {
		q := &wire.ListMachines{After: after}
		d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_ListMachines{ListMachines: q}})
		if err != nil {
			return nil, err
		}
		page := d.GetMachines()
		if all = append(all, page.GetMachines()...); !page.GetMore() || len(page.GetMachines()) == 0 {
			return all, nil
		}
	}
	return nil, lcfs.Errorf("list machines", lcfs.Corrupt, "the masters' list has no end")
}

// FlushMounts has all mounts of the volume send their pending changes. It returns the mounts that
// did not confirm in time.
func (cs *calls) FlushMounts(ctx context.Context) (*wire.MountsFlushed, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_FlushMounts{FlushMounts: &wire.FlushMounts{}}})
	return d.GetMountsFlushed(), err
}

// FindOpen finds the other mounts that have some inodes open. It first has their leases on the
// inodes recalled, because a mount reports an open file only when it returns the lease.
func (cs *calls) FindOpen(ctx context.Context, inos []lcfs.Ino) (*wire.OpenFiles, error) {
	q := &wire.FindOpen{Inodes: InosOnWire(inos)}
	if _, err := cs.Get(ctx, &wire.Get{Inodes: q.Inodes, Alone: true}); err != nil {
		return nil, err
	}
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_FindOpen{FindOpen: q}})
	if n := len(d.GetOpenFiles().GetMachines()); err == nil && n != len(inos) {
		return nil, lcfs.Errorf("find open files", lcfs.Corrupt, "%d answers for %d inodes", n, len(inos))
	}
	return d.GetOpenFiles(), err
}
