package fs

import (
	"context"

	"lcfs/pkg/lcfs"
)

// Flush is FlushFile for a caller that has no File.
func (f Files) Flush(ctx context.Context, ino lcfs.Ino) error {
	return f.operations.Flush(ctx, ino)
}

// Fsync is FsyncFile for a caller that has no File.
func (f Files) Fsync(ctx context.Context, ino lcfs.Ino) error {
	return f.operations.Fsync(ctx, ino)
}

// SyncNames is FsyncDir for a caller that has no File.
func (f Files) SyncNames(ctx context.Context, ino lcfs.Ino) error {
	return f.operations.SyncNames(ctx, ino)
}

// Persist waits until earlier writes to these files, and all changes of names and attributes, are
// durable or lost. Without inos it covers all files. It reports no loss; FsyncFile does.
func (f Files) Persist(ctx context.Context, inos ...lcfs.Ino) error {
	return f.operations.Persist(ctx, inos...)
}

// SyncAll persists all files, and returns the losses since its last call.
func (f Files) SyncAll(ctx context.Context) error {
	return f.operations.SyncAll(ctx)
}
