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
	"lcfs/pkg/wire"
)

// Master is what the operations ask of the session themselves.
type Master interface {
	StatFS(context.Context) (*wire.StatFSReply, error)
	Locker
}

// Volume is a mounted volume. Safe for concurrent use. Its parts are embedded, as their operations
// are the volume's; those of its own change names, attributes and sizes.
type Volume struct {
	*inodes
	*xattrs
	*openFiles
	*heldLocks
	*defragmenter

	names    *metadata.DB
	data     *filedata.Data
	master   Master
	losses   *losses.Log
	space    *freeSpace
	replaced replaced
	running  context.Context // ends with Run
	stop     context.CancelFunc
}

// New joins the parts of a volume; Run goes beside it. d must have been made with a Store that has
// the same Written and Fragmented, n and d with the same Losses.
func New(n *metadata.DB, d *filedata.Data, m Master, written *Written, fragmented Fragmented, lost *losses.Log,
	log *slog.Logger) *Volume {
	written.data = d
	in := &inodes{names: n, data: d}
	space := &freeSpace{master: m}
	space.written.Store(true)
	files := &openFiles{inodes: in, names: n, data: d, losses: lost, space: space}
	running, stop := context.WithCancel(context.Background())
	return &Volume{
		inodes:    in,
		xattrs:    &xattrs{readXattrs{names: n}},
		openFiles: files,
		heldLocks: newHeldLocks(m, files),
		defragmenter: &defragmenter{names: n, data: d, fragmented: fragmented, compact: make(chan *wire.Compact, 1),
			log: log},
		names: n, data: d, master: m, losses: lost, space: space, running: running, stop: stop,
	}
}

// Run keeps an eye on the free space, returns idle leases on locks, lets go of replaced files, and
// defragments others, until ctx ends.
func (v *Volume) Run(ctx context.Context) error {
	defer v.stop()
	var defragmenting sync.WaitGroup
	defer defragmenting.Wait()
	defragmenting.Go(func() { v.defragmentOn(ctx) })
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		v.space.check(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		v.returnIdle()
		for _, ino := range v.replaced.next() {
			v.letGo(ino)
		}
	}
}

// Caller is who asks. Umask is taken from the mode of what it makes, unless the directory has a
// list of its own for that.
type Caller struct{ UID, GID, Umask uint32 }

// StatFS is freeSpace's.
func (v *Volume) StatFS(ctx context.Context) (*wire.StatFSReply, error) { return v.space.StatFS(ctx) }

// Persist returns when what was written to these files before, or without any to all, and all
// changes of names and attributes are durable or lost. Who has to hear of a loss still does.
func (v *Volume) Persist(ctx context.Context, inos ...lcfs.Ino) error {
	return errors.Join(v.data.WriteOut(ctx, inos...), v.names.Flush(ctx))
}

// Leave is Persist for a mount that ends: it says what was lost if nobody has heard of it.
func (v *Volume) Leave(ctx context.Context) error {
	err := v.Persist(ctx)
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	return v.losses.Unheard()
}

// SyncAll is Persist for all, and says what was lost since it was called last.
func (v *Volume) SyncAll(ctx context.Context) error {
	err := v.Persist(ctx)
	if lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	return v.losses.Sync()
}
