package fs

import (
	"context"
	"sync"
	"time"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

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
	if cfg.IsPerson {
		shared.Require(handover.PersonLayout)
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
	tick := wait.LoopsOf(ctx).NewTicker(time.Second)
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

func (o *openChunks) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.records)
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
