package fs

import (
	"bytes"
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/edits"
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
	return readWithSnapshots(ctx, v, resumption{q.Began, q.Since}, func(all []SnapshotInfo) (*undoplan.Plan, error) {
		first, err := when.When{Text: q.Since, Time: q.SinceTime}.Choose(snapshotfs.ListDates(all))
		if err != nil {
			return nil, err
		}
		cfg, err := v.prepareUndo(ctx, q, all[first:])
		if err != nil {
			return nil, err
		}
		silent, err := cfg.Edits.FlushAll(ctx)
		if err != nil {
			return nil, err
		}
		if first > 0 && q.Since != all[first].Name && all[first].Taken.After(q.SinceTime) && !q.SinceTime.IsZero() {
			// The base is from a moment after the time, and may have the first damage.
			if early, err := hasEditsSince(ctx, cfg, all[first-1:first+1], q.SinceTime); err != nil {
				return nil, err
			} else if early {
				first--
				base := undo.Moment{Name: all[first].Name, Number: all[first].Number}
				cfg.Moments = slices.Insert(cfg.Moments, 0, base)
			}
		}
		plan, err := undo.MakePlan(ctx, cfg)
		if err != nil {
			return nil, err
		}
		plan.Snapshot, plan.Taken, plan.IsBrief = all[first].Name, all[first].Taken, all[first].IsBrief()
		plan.Active = plan.Active || cfg.Machines.HasMountAmong(cfg.Culprit, silent)
		plan.SnapshotsDir, err = v.snapshots.Dir(ctx)
		return plan, err
	})
}

// hasEditsSince reports whether the culprit has changed anything between two snapshots, from the
// beginning of a minute on.
func hasEditsSince(ctx context.Context, cfg undo.Config, ends []SnapshotInfo, at time.Time) (found bool, _ error) {
	rest, err := cfg.Edits.Scan(ctx, ends[0].Number, ends[1].Number, func(list []edits.Edit) {
		found = found || slices.ContainsFunc(list, func(e edits.Edit) bool {
			return slices.Contains(cfg.Culprit, e.Machine) && !e.Time.Before(at)
		})
	})
	for _, machine := range cfg.Culprit { // its new files have no edits
		found = found || !rest.Writers[machine].LastMinute.Before(at)
	}
	return found, err
}

// prepareUndo finds the machine, and gives the planner its sources.
func (v *Volume) prepareUndo(ctx context.Context, q undoplan.Request, infos []SnapshotInfo) (cfg undo.Config,
	err error) {
	cfg = undo.Config{Edits: v.newEditReader(), Top: v.top, Whole: v.top == v.RootIno(), Path: string(q.Path),
		Now: q.Now, Open: v.openTree, PlanSearch: v.planSearch, FindDirs: v.findDirs,
		CheckNames: v.snapshots.CheckNames, SameContent: v.hasSameContent, IsPerson: v.cfg.IsPerson}
	if cfg.Machines, err = cfg.Edits.ListMachines(ctx); err != nil {
		return cfg, err
	}
	if cfg.Culprit, err = cfg.Machines.Find(q.Machine); err != nil {
		return cfg, err
	}
	for _, info := range infos {
		cfg.Moments = append(cfg.Moments, undo.Moment{Name: info.Name, Number: info.Number})
	}
	cfg.Moments = append(cfg.Moments, undo.Moment{})
	cfg.Aside = v.prepareAside(undoplan.AsideRequest{Path: q.Path, Now: q.Now}, infos, cfg.Edits)
	return cfg, nil
}

// openTree returns the snapshot with a number, or the present for 0.
func (v *Volume) openTree(ctx context.Context, snapshot uint64) (undo.Tree, error) {
	if snapshot == 0 {
		return v.ops, nil
	}
	return v.snapshots.FindByNumber(ctx, snapshot)
}

// hasSameContent compares two files of one type and size, each in the snapshot with a number; 0 is
// the present.
func (v *Volume) hasSameContent(ctx context.Context, snapshots [2]uint64, files [2]Attr) (bool, error) {
	at := [2]contentSource{{v.db, v.ops}, {v.db, v.ops}}
	var targets [2][]byte
	for i, number := range snapshots {
		readlink := v.ops.Readlink
		if number != 0 {
			s, err := v.snapshots.FindByNumber(ctx, number)
			if err != nil {
				return false, err
			}
			at[i], readlink = contentSource{s.Metadata(), s}, s.Readlink
		}
		if files[i].Mode&meta.TypeMask == meta.TypeSymlink {
			var err error
			targets[i], err = readlink(ctx, files[i].Ino)
			if err != nil && (number != 0 || lcfs.KindOf(err) != lcfs.Stale) {
				return false, err
			}
		}
	}
	if files[0].IsFile() {
		return sameFiles(ctx, at, files)
	}
	return bytes.Equal(targets[0], targets[1]), nil
}
