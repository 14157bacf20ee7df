package ops

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// Master is the part of the session that the operations use directly.
type Master interface {
	StatFS(context.Context) (*wire.StatFSReply, error)
	StatProject(context.Context, lcfs.ProjectID) (*wire.StatFSReply, error)
	Refusal() error
	Locker
}

// Volume is a mounted volume. It is safe for concurrent use. Its own methods change names,
// attributes and sizes; the embedded parts provide the other operations.
type Volume struct {
	*inodes
	*xattrs
	*openFiles
	*heldLocks
	*defragmenter

	db       *metadata.DB
	data     *filedata.Data
	master   Master
	losses   *losses.Log
	space    *freeSpace
	replaced replacedFiles
	running  context.Context // ends with Run
	stop     context.CancelFunc

	storesMayWait context.Context // ends with HurryStores
	hurryStores   context.CancelFunc

	linkRetries linkRetries
	walIndexes  walIndexes
}

// New joins the parts of a volume. The caller starts Run in a goroutine. d must use an ExtentStore
// with the same WriteTimes and Fragmented, and n and d must use the same losses.Log.
func New(n *metadata.DB, d *filedata.Data, m Master, written *WriteTimes, fragmented Fragmented, lost *losses.Log,
	log *slog.Logger) *Volume {
	written.data = d
	in := &inodes{db: n, data: d}
	space := &freeSpace{master: m}
	space.written.Store(true)
	files := &openFiles{inodes: in, db: n, data: d, losses: lost, space: space, rules: newRuleFinder(n)}
	held := newHeldLocks(m, files)
	n.JoinClosedFiles(d)
	n.WatchVersions(func(v metadata.Version, own bool) {
		d.NoteVersion(v.Ino, filedata.Version{V: v.V, Mtime: v.Mtime, Ctime: v.Ctime, Layout: v.Layout}, own)
	})
	joiner := &defragmenter{db: n, data: d, finder: files.rules, fragmented: fragmented,
		compact: make(chan *wire.Compact, 1), log: log}
	files.quotas = quotas{files: files, defragmenter: joiner, rooms: n.Rooms()}
	running, stop := context.WithCancel(context.Background())
	mayWait, hurry := context.WithCancel(context.Background())
	return &Volume{
		inodes:       in,
		xattrs:       &xattrs{xattrReader{db: n}},
		openFiles:    files,
		heldLocks:    held,
		defragmenter: joiner,
		db:           n, data: d, master: m, losses: lost, space: space, running: running, stop: stop,
		storesMayWait: mayWait, hurryStores: hurry,
	}
}

// Run watches the free space, returns idle lock leases, releases replaced files and defragments
// files, until ctx ends.
func (v *Volume) Run(ctx context.Context) error {
	defer v.stop()
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { v.defragmentLoop(ctx) })
	loops.Go(func() { v.rules.loadMissingRules(ctx, v.data) })
	tick := wait.LoopsOf(ctx).NewTicker(time.Second)
	defer tick.Stop()
	for {
		v.space.updateNearlyFull(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		v.returnIdleLeases()
		v.truncated.removeClosed(v.losses)
		for _, release := range v.replaced.takeDue() {
			release()
		}
	}
}

// Caller is the user who requests an operation. Umask is removed from the mode of a new inode,
// unless the directory has a default access control list.
type Caller struct{ UID, GID, Umask uint32 }

// StatFS returns the capacity and free space of the cluster. If the masters do not answer before
// ctx ends, it returns their last answer.
func (v *Volume) StatFS(ctx context.Context) (*wire.StatFSReply, error) { return v.space.StatFS(ctx) }

// Persist waits until earlier writes to these files, and all changes of names and attributes, are
// durable or lost. Without inos it covers all files. Programs still get the error of a loss from
// their own calls. Kind NoSpace may mean that bytes wait in memory for room.
func (v *Volume) Persist(ctx context.Context, inos ...lcfs.Ino) error {
	return errors.Join(v.data.WriteOut(ctx, inos...), v.db.Flush(ctx))
}

// persistAll is like Persist, but takes the losses from a call of report.
func (v *Volume) persistAll(ctx context.Context, report func() error) error {
	data, names := v.data.WriteOut(ctx), v.db.Flush(ctx)
	if lcfs.KindOf(data) == lcfs.Interrupted || lcfs.KindOf(names) == lcfs.Interrupted {
		return errors.Join(data, names)
	}
	if data != nil {
		return errors.Join(data, report())
	}
	return report()
}

// Leave persists all files of a mount that is ending. It returns the losses that no program has
// been told of.
func (v *Volume) Leave(ctx context.Context) error { return v.persistAll(ctx, v.losses.AnyUnreported) }

// PersistChange runs change, persists all names and these files, and returns a loss of that time.
func (v *Volume) PersistChange(ctx context.Context, change func() error, files ...lcfs.Ino) error {
	before := v.losses.Count()
	if err := change(); err != nil {
		return err
	}
	var data error
	if len(files) > 0 {
		data = v.data.WriteOut(ctx, files...)
	}
	return errors.Join(data, v.db.Flush(ctx), v.losses.FindSince(before))
}

// SyncAll persists all files, and returns the losses since its last call.
func (v *Volume) SyncAll(ctx context.Context) error { return v.persistAll(ctx, v.losses.Sync) }
