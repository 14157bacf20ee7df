package fs

import (
	"context"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

type (
	// Snapshot is the volume as it was at some moment. It has the methods of Files that read, and
	// inodes the same numbers.
	Snapshot = snapshotfs.Snapshot
	// SnapshotInfo is what the masters tell of one.
	SnapshotInfo = snapshotfs.Info
)

// SnapshotTimes is an extended attribute of .snapshots: when each was taken, by name, as JSON.
const SnapshotTimes = snapshotfs.Times

// Snapshots returns which snapshots there are, the oldest first.
func (in *inspector) Snapshots(ctx context.Context) ([]SnapshotInfo, error) { return in.past.All(ctx) }

// Snapshot returns the one with a name, of which "latest" is the newest. Kind NotFound.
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

// allFiles finds the bytes of files, also of those in snapshots.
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
