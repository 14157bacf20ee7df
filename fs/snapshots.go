package fs

import (
	"context"
	"strings"
	"time"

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

// SnapshotHistory names a further attribute there, which has the result of History.
const SnapshotHistory = snapshotfs.HistoryAttr

// ErrNoSnapshots is the error of all calls that would open a snapshot of a volume with
// Config.NoSnapshots. Its Kind is Unsupported.
var ErrNoSnapshots = snapshotfs.ErrOff

// ShowsSnapshots reports whether the volume was opened without Config.NoSnapshots.
func (in *inspector) ShowsSnapshots() bool { return !in.snapshots.Off() }

// Snapshots lists the snapshots, oldest first.
func (in *inspector) Snapshots(ctx context.Context) ([]SnapshotInfo, error) {
	return in.snapshots.All(ctx)
}

// History is Snapshots with the recent snapshots and those of clean-ups, which are never "latest".
func (in *inspector) History(ctx context.Context) ([]SnapshotInfo, error) {
	return in.snapshots.History(ctx, time.Time{}, "")
}

// Snapshot returns the snapshot with this name; "latest" means the newest. Kind NotFound: there is
// no such snapshot.
func (in *inspector) Snapshot(ctx context.Context, name string) (*Snapshot, error) {
	if name == snapshotfs.Latest {
		all, err := in.snapshots.All(ctx)
		if err != nil {
			return nil, err
		}
		if len(all) > 0 {
			name = all[len(all)-1].Name
		}
	}
	return in.snapshots.Find(ctx, name)
}

// SnapshotDir returns the name under which each directory shows its snapshots, usually .snapshots.
// "" means that they show none.
func (in *inspector) SnapshotDir(ctx context.Context) (string, error) { return in.snapshots.Dir(ctx) }

const maxTag = 128 // bytes in the tag of a temporary snapshot

// TakeTemporarySnapshot takes a snapshot that only this mount sees, after all mounts have flushed.
// It returns a relative path that leads into the snapshot from every directory. The snapshot is in
// no list. It ends with the session, after a day, when disks run full, or when the same tag is used
// again. The masters learn only a keyed hash of the tag. Error kinds:
//   - NotPermitted: this member may manage no projects, or the mount is read-only.
//   - Invalid: the tag is empty, or longer than 128 bytes.
//   - Limit: the session or the volume has too many temporary snapshots.
//   - Unsupported: the mount shows no snapshots.
func (v *Volume) TakeTemporarySnapshot(ctx context.Context, tag string) (string, error) {
	const op = "take a temporary snapshot"
	if err := checkTag(op, tag); err != nil {
		return "", err
	}
	if !v.ShowsSnapshots() {
		return "", ErrNoSnapshots
	}
	if v.cfg.ReadOnly {
		return "", lcfs.Errorf(op, lcfs.NotPermitted, "this mount is read-only").
			WithRemedy("use a mount that may write")
	}
	name, err := v.session.TakeTemporary(ctx, v.cfg.Keys.HashTag(tag))
	if err != nil {
		return "", err
	}
	dir, err := v.snapshots.Dir(ctx) // the cached list has the new snapshot from now on
	if err != nil {
		return "", err
	}
	// The path must not lead to files of the present, or to another snapshot.
	if !strings.HasPrefix(name, "-") || strings.Contains(name, "/") || !isValidName(dir) {
		return "", lcfs.Errorf(op, lcfs.Corrupt, "the masters answer with the name %q in %q", name, dir)
	}
	return dir + "/" + name, nil
}

// TakeCleanUpSnapshot takes a snapshot that stays for seven days, after all mounts have flushed. It
// serves 'lcfs clean-up'. Error kinds:
//   - NotPermitted: this member may not write, or the volume's snapshots are off.
//   - Limit: the volume has too many such snapshots.
//   - Unsupported: the mount shows no snapshots.
func (v *Volume) TakeCleanUpSnapshot(ctx context.Context) (SnapshotInfo, error) {
	const op = "take the snapshot of a clean-up"
	if !v.ShowsSnapshots() {
		return SnapshotInfo{}, ErrNoSnapshots
	}
	name, err := v.session.TakeCleanUp(ctx)
	if err != nil {
		return SnapshotInfo{}, err
	}
	s, err := v.snapshots.Find(ctx, name)
	if err != nil {
		return SnapshotInfo{}, err
	}
	if s.Expires.IsZero() {
		return SnapshotInfo{}, lcfs.Errorf(op, lcfs.Corrupt, "the masters answer with the snapshot %q", name)
	}
	return s.Info, nil
}

func isValidName(s string) bool { return s != "" && s != "." && s != ".." && !strings.Contains(s, "/") }

// DropTemporarySnapshot drops the snapshot with this tag. Success means that the snapshot has
// existed until now. Kind NotFound: it may have gone while it was read.
func (v *Volume) DropTemporarySnapshot(ctx context.Context, tag string) error {
	if err := checkTag("drop a temporary snapshot", tag); err != nil {
		return err
	}
	return v.session.DropTemporary(ctx, v.cfg.Keys.HashTag(tag))
}

func checkTag(op, tag string) error {
	if tag == "" || len(tag) > maxTag {
		return lcfs.Errorf(op, lcfs.Invalid, "the tag must have 1 to %d bytes", maxTag)
	}
	return nil
}

// allFiles finds the extents of files, both in the present volume and in snapshots.
type allFiles struct {
	ops.ExtentStore
	snapshots *snapshotfs.Snapshots
}

func (a allFiles) Extents(ctx context.Context, ino lcfs.Ino, r lcfs.Range) ([]meta.Extent, int64, error) {
	if snapshotfs.IsNode(ino) {
		return a.snapshots.Extents(ctx, ino, r)
	}
	return a.ExtentStore.Extents(ctx, ino, r)
}
