package fs

import (
	"context"
	"slices"

	"lcfs/fs/internal/changelog"
	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

type (
	// LogQuery selects the entries of a Log.
	LogQuery = changelog.Query
	// Log lists the changes of a file or a directory.
	Log = changelog.Log
	// LogEntry is one change in a Log.
	LogEntry = changelog.Entry
)

// Log returns the changes at or below a path, which need not exist any more. Error kinds:
//   - NotFound: the path, the snapshot or the machine is unknown.
//   - Limit: too many files have changed since the newest snapshot. The text names the machines.
//   - Unsupported: the mount shows no snapshots, or a master runs an older release.
//   - Busy: snapshots were deleted during each of several tries.
func (v *Volume) Log(ctx context.Context, q LogQuery) (Log, error) {
	ctx = metadata.ForFewInodes(ctx)
	return readWithSnapshots(ctx, v, func(all []SnapshotInfo) (Log, error) {
		return changelog.Read(ctx, changelog.Volume{Top: v.top, Snapshots: all, Edits: v.newEditReader(),
			Open: v.openMoments, PlanSearch: v.planSearch}, q)
	})
}

// readWithSnapshots calls read with the list of snapshots, and again if one was deleted meanwhile.
func readWithSnapshots[T any](ctx context.Context, v *Volume, read func([]SnapshotInfo) (T, error)) (none T, _ error) {
	if !v.ShowsSnapshots() {
		return none, ErrNoSnapshots
	}
	if err := persistWhatFits(ctx, v.ops); err != nil {
		return none, err
	}
	const tries = 3
	for range tries {
		used, err := v.Snapshots(ctx)
		if err != nil {
			return none, err
		}
		result, failure := read(used)
		left, err := v.Snapshots(ctx)
		if err != nil {
			return none, err
		}
		if hasAllSnapshots(left, used) { // a deleted snapshot looks like one without files
			return result, failure
		}
	}
	return none, lcfs.Errorf("read snapshots", lcfs.Busy, "snapshots were deleted meanwhile").WithRemedy("try again")
}

// hasAllSnapshots reports whether a later list begins with all snapshots of an earlier one.
func hasAllSnapshots(later, earlier []SnapshotInfo) bool {
	return slices.EqualFunc(later[:min(len(later), len(earlier))], earlier,
		func(a, b SnapshotInfo) bool { return a.Number == b.Number })
}

// openMoments implements changelog.Volume.Open.
func (v *Volume) openMoments(ctx context.Context, names [2]string) ([2]changelog.Moment, diff.SameBytes, error) {
	at, bytes := [2]changelog.Moment{v.ops, v.ops}, [2]contentSource{{v.db, v.ops}, {v.db, v.ops}}
	for i, name := range names {
		if name != "" {
			s, err := v.snapshots.Find(ctx, name)
			if err != nil {
				return at, nil, err
			}
			at[i], bytes[i] = s, contentSource{snapshotfs.MetadataOf(s), s}
		}
	}
	return at, func(ctx context.Context, a Attr) (bool, error) { return sameBytes(ctx, bytes, a) }, nil
}
