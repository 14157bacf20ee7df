package daemon

import (
	"context"
	"strings"
	"time"

	"lcfs/fs"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// This file has a method for each request that control.go serves, but for Unmount and Replace. q
// names the mount and a path in it, as Serving returns them. The errors are those of Client.call.

// fetch sends a request, and returns its answer.
func fetch[T any](ctx context.Context, c *Client, name string, q Request) (result T, err error) {
	err = c.call(ctx, name, q, &result)
	return result, err
}

// AddMount has the process mount its volume at point, too. The error has kind Busy if the process
// is ending.
func (c *Client) AddMount(ctx context.Context, point string, how Showing) error {
	return c.call(ctx, "mount-as", Request{Mount: point, Show: &how}, nil)
}

// HoldMount returns when the mount at point is over, and reports whether to mount again.
func (c *Client) HoldMount(ctx context.Context, point string) (again bool, err error) {
	return fetch[bool](ctx, c, "hold", Request{Mount: point})
}

// ReleaseMount removes and flushes the mount at point, even if programs use it.
func (c *Client) ReleaseMount(ctx context.Context, point string) error {
	return c.call(ctx, "release", Request{Mount: point}, nil)
}

// Sync is fs.Volume.Sync.
func (c *Client) Sync(ctx context.Context, q Request) error { return c.call(ctx, "sync", q, nil) }

// Info is fs.Volume.Info.
func (c *Client) Info(ctx context.Context, q Request) (fs.Info, error) {
	return fetch[fs.Info](ctx, c, "info", q)
}

// Safety is fs.Volume.Safety.
func (c *Client) Safety(ctx context.Context, q Request) (fs.Safety, error) {
	return fetch[fs.Safety](ctx, c, "safety", q)
}

// Contents is fs.Volume.Contents.
func (c *Client) Contents(ctx context.Context, q Request) (fs.Contents, error) {
	return fetch[fs.Contents](ctx, c, "contents", q)
}

// Verify is fs.Volume.Verify.
func (c *Client) Verify(ctx context.Context, q Request, chunks []lcfs.ChunkID) (fs.Verification, error) {
	q.Chunks = chunks
	return fetch[fs.Verification](ctx, c, "verify", q)
}

// DamagedFiles is fs.Volume.Damaged.
func (c *Client) DamagedFiles(ctx context.Context, q Request, chunks []lcfs.ChunkID) ([]string, error) {
	q.Chunks = chunks
	return fetch[[]string](ctx, c, "damaged", q)
}

// FilesIn is fs.Volume.FilesIn.
func (c *Client) FilesIn(ctx context.Context, q Request, chunks []lcfs.ChunkID) ([]string, error) {
	q.Chunks = chunks
	return fetch[[]string](ctx, c, "files-in", q)
}

// Warm is fs.Volume.Warm for q.Paths. q.ID names the call for WarmProgress.
func (c *Client) Warm(ctx context.Context, q Request) (fs.WarmReport, error) {
	return fetch[fs.WarmReport](ctx, c, "warm", q)
}

// WarmProgress returns the progress of a running Warm, or zeros.
func (c *Client) WarmProgress(ctx context.Context, id string) (fs.WarmReport, error) {
	return fetch[fs.WarmReport](ctx, c, "warm-progress", Request{ID: id})
}

// CacheStatus is fs.Volume.CacheStatus.
func (c *Client) CacheStatus(ctx context.Context, point string) (fs.CacheStatus, error) {
	return fetch[fs.CacheStatus](ctx, c, "cache-status", Request{Mount: point})
}

// SalvagedDirs is fs.Volume.Salvaged.
func (c *Client) SalvagedDirs(ctx context.Context, q Request) ([]string, error) {
	return fetch[[]string](ctx, c, "salvaged", q)
}

// SalvagedDirsAbove is like SalvagedDirs, but a mount of one directory answers, too.
func (c *Client) SalvagedDirsAbove(ctx context.Context, q Request) ([]string, error) {
	return fetch[[]string](ctx, c, "salvaged-above", q)
}

// Log is fs.Volume.Log for q.Path.
func (c *Client) Log(ctx context.Context, q Request, query fs.LogQuery) (fs.Log, error) {
	q.Log = query
	q.Log.Path = []byte(q.Path)
	return fetch[fs.Log](ctx, c, "log", q)
}

// PlanUndo is fs.Volume.PlanUndo.
func (c *Client) PlanUndo(ctx context.Context, q Request, undo undoplan.Request) (*undoplan.Plan, error) {
	q.Undo = undo
	return fetch[*undoplan.Plan](ctx, c, "plan-undo", q)
}

// ListSnapshots is fs.Volume.History.
func (c *Client) ListSnapshots(ctx context.Context, q Request) ([]when.Snapshot, error) {
	return fetch[[]when.Snapshot](ctx, c, "history", q)
}

// TakeCleanUpSnapshot is fs.Volume.TakeCleanUpSnapshot.
func (c *Client) TakeCleanUpSnapshot(ctx context.Context, q Request) (fs.SnapshotInfo, error) {
	return fetch[fs.SnapshotInfo](ctx, c, "snapshot-take-clean-up", q)
}

// JudgeAside is fs.Volume.JudgeAside.
func (c *Client) JudgeAside(ctx context.Context, q Request, aside undoplan.AsideRequest) (*undoplan.AsidePage, error) {
	q.Aside = aside
	return fetch[*undoplan.AsidePage](ctx, c, "judge-aside", q)
}

// FindOpen is fs.Volume.FindOpenFiles.
func (c *Client) FindOpen(ctx context.Context, q Request, inos []uint64) (map[uint64]string, error) {
	q.Open = inos
	return fetch[map[uint64]string](ctx, c, "find-open", q)
}

// FindSaved is fs.Volume.FindSavedVersions.
func (c *Client) FindSaved(ctx context.Context, q Request, saved undoplan.SavedRequest) (map[uint64]undoplan.Version,
	error) {
	q.Saved = saved
	return fetch[map[uint64]undoplan.Version](ctx, c, "find-saved", q)
}

// NameMachine is fs.Volume.NameMachine.
func (c *Client) NameMachine(ctx context.Context, q Request) (string, error) {
	return fetch[string](ctx, c, "name-machine", q)
}

// Diff is fs.Volume.Diff.
func (c *Client) Diff(ctx context.Context, q Request, from, to string) ([]fs.Difference, error) {
	q.From, q.To = from, to
	return fetch[[]fs.Difference](ctx, c, "changes", q)
}

// TakeTemporarySnapshot returns the snapshot's path below any directory.
func (c *Client) TakeTemporarySnapshot(ctx context.Context, q Request, tag string) (path string, err error) {
	q.From = tag
	return fetch[string](ctx, c, "snapshot-take-temporary", q)
}

// DropTemporarySnapshot fails if the snapshot has gone earlier.
func (c *Client) DropTemporarySnapshot(ctx context.Context, q Request, tag string) error {
	q.From = tag
	return c.call(ctx, "snapshot-drop-temporary", q, nil)
}

// ListProjects returns the projects of the volume. q is from ServingDir.
func (c *Client) ListProjects(ctx context.Context, q Request, withPaths bool) (ProjectList, error) {
	q.Project.Paths = withPaths
	return fetch[ProjectList](ctx, c, "project-list", q)
}

// CreateProject makes the directory r.Name in r.Dir, as a project.
func (c *Client) CreateProject(ctx context.Context, q Request, r ProjectRequest) (lcfs.ProjectID, error) {
	q.Project = r
	return fetch[lcfs.ProjectID](ctx, c, "project-create", q)
}

// SetProject is fs.Volume.SetProject.
func (c *Client) SetProject(ctx context.Context, q Request, id lcfs.ProjectID, change fs.ProjectChange) error {
	q.Project.ID, q.Project.Change = id, change
	return c.call(ctx, "project-set", q, nil)
}

// SetCompression is fs.Volume.SetCompression.
func (c *Client) SetCompression(ctx context.Context, q Request, dir lcfs.Ino, rule fs.Compression) error {
	q.Compression = CompressionRequest{dir, rule}
	return c.call(ctx, "compression", q, nil)
}

// DeleteProject is fs.Volume.DeleteProject.
func (c *Client) DeleteProject(ctx context.Context, q Request, id lcfs.ProjectID) error {
	q.Project.ID = id
	return c.call(ctx, "project-delete", q, nil)
}

// ListKeys is fs.Volume.Slots.
func (c *Client) ListKeys(ctx context.Context, q Request) ([]fs.Slot, error) {
	return fetch[[]fs.Slot](ctx, c, "key-list", q)
}

// RotateKey changes the volume's key, and removes the members with these recipients.
func (c *Client) RotateKey(ctx context.Context, q Request, remove []string) error {
	q.Recipients = remove
	return c.call(ctx, "key-rotate", q, nil)
}

// RenameKey is fs.Volume.RenameSlot.
func (c *Client) RenameKey(ctx context.Context, q Request, recipient, label string) error {
	q.From, q.To = recipient, label
	return c.call(ctx, "key-rename", q, nil)
}

// KeyRight says what a member may do. Each right has a request of its own, so that an older process
// refuses a right that it does not know.
type KeyRight string

// The rights for AddKey. The last three also change the right of an existing member.
const (
	ReadsAndWrites     KeyRight = "key-add"
	OnlyReads          KeyRight = "key-add-reader"
	ManagesProjects    KeyRight = "key-add-manager"
	ManagesOwnProjects KeyRight = "key-add-own-manager"
	ManagesNoProjects  KeyRight = "key-add-no-manager"
)

// AddKey lets a member open the volume.
func (c *Client) AddKey(ctx context.Context, q Request, right KeyRight, label, recipient, member string) error {
	q.Path = strings.Join([]string{label, recipient, member}, " ")
	return c.call(ctx, string(right), q, nil)
}

// AddKeyUntil is AddKey for a key that expires. For an existing member it changes only the time.
func (c *Client) AddKeyUntil(ctx context.Context, q Request, until time.Time, right KeyRight,
	label, recipient, member string) error {
	q.Until, q.Rights = until, keys.RightRead|keys.RightWrite
	switch right {
	case OnlyReads:
		q.Rights = keys.RightRead
	case ManagesProjects:
		q.Rights |= keys.RightProjects
	case ManagesOwnProjects:
		q.Rights |= keys.RightOwnProjects
	}
	return c.AddKey(ctx, q, "key-add-until", label, recipient, member)
}

// ProveKey returns the signature with which an inviter shows that a machine has the mounts' key.
func (c *Client) ProveKey(ctx context.Context, machine string) (proof []byte, err error) {
	err = c.call(ctx, "key-prove", Request{From: machine}, &proof)
	return proof, err
}

// changesKeys reports whether a request is one that only a person may repeat.
func changesKeys(name string) bool {
	return name == "key-rotate" || strings.HasPrefix(name, string(ReadsAndWrites))
}
