package master

import (
	"context"
	"slices"
	"time"

	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// ListSnapshots tells which there are, and how they are taken.
func (a admin) ListSnapshots(ctx context.Context, r *wire.ListSnapshotsRequest) (*wire.ListSnapshotsReply, error) {
	if err := a.allowed(ctx, true); err != nil {
		return nil, wire.ToStatus(err)
	}
	return ask(a, ctx, r, func(l *leader) (*wire.ListSnapshotsReply, error) {
		return &wire.ListSnapshotsReply{Snapshots: snapshots.List(l.term), Schedule: l.snapshots.Schedule()}, nil
	}, func(c wire.AdminClient, r *wire.ListSnapshotsRequest) (*wire.ListSnapshotsReply, error) {
		return c.ListSnapshots(ctx, r)
	})
}

// TakeSnapshot keeps the volume as it is now. Clients may ask for that, too, unless they only read.
func (a admin) TakeSnapshot(ctx context.Context, r *wire.TakeSnapshotRequest) (*wire.TakeSnapshotReply, error) {
	err := a.allowed(ctx, true)
	if role, id, e := wire.Peer(ctx); err == nil && e == nil && role == lcfs.RoleClient {
		a.m.state.View(func(v *state.View) { err = mayWrite(v, id) })
	}
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	return ask(a, ctx, r, func(l *leader) (*wire.TakeSnapshotReply, error) {
		s, without, err := l.snapshots.Take(ctx, r.Name)
		return &wire.TakeSnapshotReply{Snapshot: s, Without: without}, err
	}, func(c wire.AdminClient, r *wire.TakeSnapshotRequest) (*wire.TakeSnapshotReply, error) {
		return c.TakeSnapshot(ctx, r)
	})
}

// mayWrite refuses a machine on which nobody may change the volume. If there are such machines, it
// also refuses each that has not mounted yet. Kind AccessDenied.
func mayWrite(v *state.View, machine string) error {
	row, _ := v.Keyring()
	k, err := keys.ParseKeyring(row.Data)
	if err != nil || !slices.ContainsFunc(k.Slots(), keys.Slot.OnlyReads) {
		return nil // there is no volume, or all may write
	}
	for _, visit := range v.Visits() {
		if s, ok := k.Member(visit.MemberKey); ok && !s.OnlyReads() && visit.Client == machine {
			return nil
		}
	}
	return lcfs.Errorf("take a snapshot", lcfs.AccessDenied, "this machine may only read, or has not mounted the volume yet")
}

// DeleteSnapshot drops one. No client may: snapshots are what is left when one was broken into.
func (a admin) DeleteSnapshot(ctx context.Context, r *wire.DeleteSnapshotRequest) (*wire.DeleteSnapshotReply, error) {
	if err := a.allowed(ctx, false); err != nil {
		return nil, wire.ToStatus(err)
	}
	return ask(a, ctx, r, func(l *leader) (*wire.DeleteSnapshotReply, error) {
		return &wire.DeleteSnapshotReply{}, l.snapshots.Delete(r.Name)
	}, func(c wire.AdminClient, r *wire.DeleteSnapshotRequest) (*wire.DeleteSnapshotReply, error) {
		return c.DeleteSnapshot(ctx, r)
	})
}

// ScheduleSnapshots changes how they are taken. No client may, for the same reason.
func (a admin) ScheduleSnapshots(ctx context.Context, r *wire.ScheduleSnapshotsRequest) (
	*wire.ScheduleSnapshotsReply, error) {
	if err := a.allowed(ctx, false); err != nil {
		return nil, wire.ToStatus(err)
	}
	return ask(a, ctx, r, func(l *leader) (*wire.ScheduleSnapshotsReply, error) {
		return &wire.ScheduleSnapshotsReply{}, l.snapshots.SetSchedule(r.Values)
	}, func(c wire.AdminClient, r *wire.ScheduleSnapshotsRequest) (*wire.ScheduleSnapshotsReply, error) {
		return c.ScheduleSnapshots(ctx, r)
	})
}

// snapshotStatus is what `lcfs status` says of them.
type snapshotStatus struct {
	Total int   `json:"total"`
	Bytes int64 `json:"bytes"` // that no file has any more
	// that have gone before their time in the last day, as disks were full; a new leader does not
	// know of earlier ones
	Yielded int `json:"yielded"`
}

const yieldedNews = 24 * time.Hour

func (l *leader) snapshotStatus() snapshotStatus {
	s := l.m.snapshotSums()
	if y := l.snapshots.Yielded(); time.Since(y.Last) < yieldedNews {
		s.Yielded = y.Count
	}
	return s
}

func (m *Master) snapshotSums() (s snapshotStatus) {
	m.state.View(func(v *state.View) {
		for _, row := range v.Snapshots() {
			if s.Bytes += row.Bytes; !row.Going {
				s.Total++
			}
		}
	})
	return s
}
