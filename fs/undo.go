package fs

import (
	"bytes"
	"cmp"
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/fs/internal/undo"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// PlanUndo plans how to undo one machine's changes, for 'lcfs undo'. It changes nothing. The error
// kinds are those of Log.
func (v *Volume) PlanUndo(ctx context.Context, q undoplan.Request) (*undoplan.Plan, error) {
	ctx = metadata.ForFewInodes(ctx)
	return readWithSnapshots(ctx, v, func(all []SnapshotInfo) (*undoplan.Plan, error) {
		first, err := when.When{Text: q.Since, Time: q.SinceTime}.Choose(snapshotfs.ListDates(all))
		if err != nil {
			return nil, err
		}
		cfg, err := v.prepareUndo(ctx, q, all[first:])
		if err != nil {
			return nil, err
		}
		plan, err := undo.MakePlan(ctx, cfg)
		if err != nil {
			return nil, err
		}
		plan.Snapshot, plan.Taken = all[first].Name, all[first].Taken
		plan.SnapshotsDir, err = v.snapshots.Dir(ctx)
		return plan, err
	})
}

// prepareUndo finds the machine, has all mounts flush, and opens the snapshots.
func (v *Volume) prepareUndo(ctx context.Context, q undoplan.Request, infos []SnapshotInfo) (cfg undo.Config,
	err error) {
	cfg = undo.Config{Edits: v.newEditReader(), Top: v.top, Path: string(q.Path), Now: q.Now,
		ListChanged: v.changedInodes, PlanSearch: v.planSearch, FindDirs: v.findDirs}
	if cfg.Machines, err = cfg.Edits.ListMachines(ctx); err != nil {
		return cfg, err
	}
	if cfg.Culprit, err = cfg.Machines.Find(q.Machine); err != nil {
		return cfg, err
	}
	if err := cfg.Edits.Flush(ctx); err != nil {
		return cfg, err
	}
	snapshots := make([]*Snapshot, len(infos))
	for i, info := range infos {
		if snapshots[i], err = v.snapshots.Find(ctx, info.Name); err != nil {
			return cfg, err
		}
		cfg.Moments = append(cfg.Moments, undo.Moment{Moment: snapshots[i], Name: info.Name, Number: info.Number})
	}
	cfg.Moments = append(cfg.Moments, undo.Moment{Moment: v.ops})
	cfg.SameContent = func(ctx context.Context, moment int, was, is Attr) (bool, error) {
		return v.hasSameContent(ctx, snapshots[moment], was, is)
	}
	return cfg, nil
}

// hasSameContent compares a file in a snapshot with a live one of the same type and size.
func (v *Volume) hasSameContent(ctx context.Context, s *Snapshot, was, is Attr) (bool, error) {
	switch was.Mode & meta.TypeMask {
	case meta.TypeFile:
		return sameFiles(ctx, [2]contentSource{{snapshotfs.MetadataOf(s), s}, {v.db, v.ops}}, [2]Attr{was, is})
	case meta.TypeSymlink:
		old, err := s.Readlink(ctx, was.Ino)
		now, other := v.ops.Readlink(ctx, is.Ino)
		if lcfs.KindOf(other) == lcfs.Stale {
			return false, err
		}
		return bytes.Equal(old, now), cmp.Or(err, other)
	}
	return true, nil
}
