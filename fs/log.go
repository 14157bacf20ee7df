package fs

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/changelog"
	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/metadata"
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
//   - Unsupported: the mount shows no snapshots.
//   - Busy: snapshots were deleted during each of several tries.
func (v *Volume) Log(ctx context.Context, q LogQuery) (Log, error) {
	ctx = metadata.ForFewInodes(ctx)
	return readWithSnapshots(ctx, v, resumption{snapshot: q.Since}, func(all []SnapshotInfo) (Log, error) {
		return changelog.Read(ctx, changelog.Volume{Top: v.top, Snapshots: all, Edits: v.newEditReader(),
			Open: v.openMoments, PlanSearch: v.planSearch}, q)
	})
}

// resumption says which expired snapshots a command still needs; see snapshotfs.Snapshots.History.
type resumption struct {
	began    time.Time
	snapshot string
}

// readWithSnapshots calls read with the history, and again if a snapshot was deleted meanwhile.
func readWithSnapshots[T any](ctx context.Context, v *Volume, r resumption,
	read func([]SnapshotInfo) (T, error)) (none T, _ error) {
	if !v.ShowsSnapshots() {
		return none, ErrNoSnapshots
	}
	if err := persistWhatFits(ctx, v.ops); err != nil {
		return none, err
	}
	const mostTries, mostWithRecent = 3, 20 // recent snapshots give way one by one, until none is left
	for all, tries := 0, 0; tries < mostTries && all < mostWithRecent; all++ {
		used, err := v.snapshots.History(ctx, r.began, r.snapshot)
		if err != nil {
			return none, err
		}
		result, failure := read(used)
		gone, err := v.snapshots.ListGone(ctx, used)
		if err != nil {
			return none, err
		}
		if len(gone) == 0 { // a deleted snapshot looks like one without files
			return result, failure
		}
		if slices.ContainsFunc(gone, func(i SnapshotInfo) bool { return !i.Recent }) {
			tries++
		}
	}
	return none, lcfs.Errorf("read snapshots", lcfs.Busy, "snapshots were deleted meanwhile").WithRemedy("try again")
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
			at[i], bytes[i] = s, contentSource{s.Metadata(), s}
		}
	}
	return at, func(ctx context.Context, a Attr) (bool, error) { return sameBytes(ctx, bytes, a) }, nil
}
