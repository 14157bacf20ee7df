package fs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/fusefs"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/session"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/handover"
	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
)

// ErrNotMounted is the error of Resume if the previous process had not mounted the volume yet, or
// had closed it already.
var ErrNotMounted = errors.New("the previous process has left no mount")

// Resume takes over the mount of a process that has ended, with its session and all that it had not
// written yet. cfg is as for Open, and cfg.Holder has the files of that process. Resume waits for
// no master and does not touch the mount point. If the kernel has ended the mount meanwhile,
// Mount.Wait returns at once.
//
// After an error, this process should end. Another one can try again with the same files.
func Resume(cfg Config, why handover.Reason) (*Volume, *Mount, error) {
	if err := cfg.check(); err != nil {
		return nil, nil, err
	}
	if cfg.Holder == nil {
		return nil, nil, ErrNotMounted
	}
	kernel, file := cfg.Holder.Take(handover.Kernel), cfg.Holder.Take(handover.Shared)
	defer kernel.Close()
	if kernel == nil {
		file.Close()
		return nil, nil, ErrNotMounted
	}
	if file == nil {
		return nil, nil, lcfs.E("take over", lcfs.IO, handover.ErrPartial)
	}
	shared, err := handover.Inherit(file)
	if err != nil {
		return nil, nil, lcfs.E("take over", lcfs.IO, err)
	}
	fd, err := unix.FcntlInt(kernel.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		shared.Close()
		return nil, nil, lcfs.E("take over", lcfs.IO, err)
	}
	v := newVolume(cfg, shared)
	srv, err := v.inheritParts(fd, why)
	if err != nil {
		unix.Close(fd)
		v.prober.Close()
		v.servers.Close()
		shared.Close()
		return nil, nil, lcfs.E("take over", lcfs.IO, err)
	}
	v.cfg.Log.Info("this process has taken the mount over", "mount", cfg.Name, "why", why.Text)
	v.startGoroutines()
	v.kernel.Store(srv)
	v.session.Start()
	srv.Resume(why.Fault)
	cfg.Metrics.noteMounted(v)
	return v, &Mount{srv: srv, volume: v}, nil
}

// inheritParts creates the parts of a volume from the records of the previous process. It sends
// nothing: the session's hello must claim all leases, locks and open files of that process.
func (v *Volume) inheritParts(kernel int, why handover.Reason) (_ *fusefs.Server, err error) {
	cfg := v.sessionConfig()
	cfg.Takeover = why
	if v.session, err = session.Inherit(cfg); err != nil {
		return nil, err
	}
	if err := v.inheritKeyring(v.createParts); err != nil {
		return nil, fmt.Errorf("open the keyring: %w", err)
	}
	if err := v.data.Inherit(); err != nil {
		return nil, err
	}
	v.rooms.Inherit()
	promises, err := v.db.Inherit(v.session.Resend)
	if err != nil {
		return nil, err
	}
	tree := snapshotfs.NewTree(v.snapshots, v.ops, v.shared)
	srv, err := fusefs.Inherit(v.ops, tree, kernel, v.kernelConfig(MountOptions{}))
	if err == nil {
		v.top = srv.Top() // Config.Subdir may name another directory by now
		ops.InheritOpens(v.ops)
		ops.KeepPromises(v.ops, promises)
	}
	return srv, err
}

// createHandoverMemory creates the memory for the next process, or returns nil if there will be
// none.
func createHandoverMemory(cfg Config) (*handover.Memory, error) {
	if cfg.Holder == nil {
		return nil, nil
	}
	shared := handover.New()
	if len(cfg.MapUsers)+len(cfg.MapGroups) > 0 {
		shared.Require(handover.OwnersLayout)
	}
	if cfg.NoSnapshots {
		shared.Require(handover.NoSnapshotsLayout)
	}
	if err := shared.Share(cfg.Holder); err != nil {
		shared.Close()
		return nil, lcfs.E("open volume", lcfs.IO, err)
	}
	return shared, nil
}

// endHandover tells the holder that no process needs to take over any more.
func (v *Volume) endHandover() {
	if v.shared != nil {
		v.cfg.Holder.Drop(handover.Kernel)
		v.cfg.Holder.Drop(handover.Shared)
		v.shared.Close()
	}
}

// Resumable returns an error, with its remedy, if no process could take over from this one. Resume
// then fails for ever with handover.ErrPartial.
func (v *Volume) Resumable() error {
	if v.shared.Whole() {
		return nil
	}
	return lcfs.WithRemedy(handover.ErrPartial, "raise 'ulimit -f' and 'ulimit -v', and mount again")
}

// Persist makes the changes durable that the volume has accepted so far. Unlike Sync, it leaves
// losses for the next Sync to report, and leaves dirty mappings with the kernel.
func (v *Volume) Persist(ctx context.Context) error { return v.ops.Persist(ctx) }

// watchHandoverMemory logs an error if the next process could not take over.
func (v *Volume) watchHandoverMemory(ctx context.Context) {
	tick := wait.NewTicker(time.Second)
	defer tick.Stop()
	for v.shared.Whole() {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
	v.cfg.Log.Error("the mount will end with this process", "err", v.Resumable())
}

// openChunks records the chunks that this process has open. The next process closes them, because
// it does not know where they end. The word of a handover.OpenChunk is the chunk's id.
type openChunks struct {
	shared *handover.Memory

	mu      sync.Mutex
	records map[lcfs.ChunkID]handover.Record
}

func (o *openChunks) add(id lcfs.ChunkID, r handover.Record) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.records[id] = r
}

func (o *openChunks) remove(id lcfs.ChunkID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.records[id]
	r.Drop()
	delete(o.records, id)
}

// closeInherited closes the chunks of the previous process. These commands follow the inherited
// commits, which may lengthen the chunks.
func (c masterChunks) closeInherited(ctx context.Context) {
	for _, r := range c.open.shared.Inherited(handover.OpenChunk) {
		id := lcfs.ChunkID(r.Word(0))
		c.open.add(id, r)
		_ = c.CloseChunk(ctx, id, nil) // the masters close idle chunks, too
	}
}
