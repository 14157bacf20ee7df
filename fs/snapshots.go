package fs

import (
	"context"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

type (
	// Snapshot is the read-only state of the volume at one moment. It has the reading methods of
	// Files, and its inodes have the same numbers as in the volume.
	Snapshot = snapshotfs.Snapshot
	// SnapshotInfo is the masters' description of a snapshot.
	SnapshotInfo = snapshotfs.Info
)

// SnapshotTimes names an extended attribute of .snapshots. Its value is a JSON object that maps
// each snapshot's name to the time it was taken.
const SnapshotTimes = snapshotfs.Times

// ErrNoSnapshots is the error of all calls that would open a snapshot of a volume with
// Config.NoSnapshots. Its Kind is Unsupported.
var ErrNoSnapshots = snapshotfs.ErrOff

// ShowsSnapshots reports whether the volume was opened without Config.NoSnapshots.
func (in *inspector) ShowsSnapshots() bool { return !in.past.Off() }

// Snapshots lists the snapshots, oldest first.
func (in *inspector) Snapshots(ctx context.Context) ([]SnapshotInfo, error) { return in.past.All(ctx) }

// Snapshot returns the snapshot with this name; "latest" means the newest. Kind NotFound: there is
// no such snapshot.
func (in *inspector) Snapshot(ctx context.Context, name string) (*Snapshot, error) {
	if name == snapshotfs.Latest {
		all, err := in.past.All(ctx)
		if err != nil {
			return nil, err
		}
		if len(all) > 0 {
			name = all[len(all)-1].Name
		}
	}
	return in.past.Find(ctx, name)
}

// allFiles finds the extents of files, both in the present volume and in snapshots.
type allFiles struct {
	ops.ExtentStore
	past *snapshotfs.Snapshots
}

func (a allFiles) Extents(ctx context.Context, ino lcfs.Ino, r lcfs.Range) ([]meta.Extent, int64, error) {
	if snapshotfs.Is(ino) {
		return a.past.Extents(ctx, ino, r)
	}
	return a.ExtentStore.Extents(ctx, ino, r)
}
