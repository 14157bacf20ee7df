package chunkservers

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// report handles a server's report on one replica.
func (c *Stream) report(r *wire.Report) {
	var cmd state.Command
	var chunk lcfs.ChunkID
	var epoch lcfs.Epoch
	switch b := r.Body.(type) {
	case *wire.Report_Finalized:
		f := b.Finalized
		if len(f.Root) != len(lcfs.Hash{}) {
			return
		}
		chunk, epoch = lcfs.ChunkID(f.Chunk), lcfs.Epoch(f.Epoch)
		cmd = &state.ReportReplica{Chunk: chunk, Server: c.id, Epoch: epoch, Length: f.Length, Root: lcfs.Hash(f.Root)}
	case *wire.Report_Erased:
		chunk, epoch = lcfs.ChunkID(b.Erased.Chunk), lcfs.Epoch(b.Erased.Epoch)
		cmd = &state.ConfirmErase{Chunk: chunk, Server: c.id, Epoch: epoch}
	case *wire.Report_Damaged:
		chunk, epoch = lcfs.ChunkID(b.Damaged.Chunk), lcfs.Epoch(b.Damaged.Epoch)
		c.all.log.Warn("damaged replica", "server", c.id, "chunk", chunk, "why", b.Damaged.Why)
		cmd = &state.MarkStale{Chunk: chunk, Server: c.id, Epoch: epoch}
	default:
		return
	}
	if r.Kind != 0 {
		cmd = c.failed(r, chunk, epoch)
	}
	if cmd == nil {
		return
	}
	c.all.term.Go(func() {
		_, err := c.all.term.Propose(cmd)
		switch lcfs.KindOf(err) {
		case lcfs.Unavailable, lcfs.Unknown:
			return // the next leader asks again
		}
		c.all.mu.Lock()
		if o := c.orders[chunk]; o != nil && o.id == r.Id && r.Kind == 0 {
			if f := r.GetFinalized(); o.copies && f != nil && err == nil {
				c.all.cfg.Copied.Add(uint64(f.Length))
			}
			delete(c.orders, chunk)
		}
		c.all.mu.Unlock()
		c.all.repair.CheckSoon(chunk)
		c.all.term.Wake()
	})
}

// failed records that an order has failed, so that it is not repeated at once. If the replica is
// missing, does not match or could not be copied, failed returns a command that marks it STALE;
// repair decides where to try next. A replica that the server is still copying stays as it is.
func (c *Stream) failed(r *wire.Report, chunk lcfs.ChunkID, epoch lcfs.Epoch) state.Command {
	c.all.log.Warn("order failed", "server", c.id, "chunk", chunk, "err", r.Error)
	k, copies := lcfs.Kind(r.Kind), false
	c.all.mu.Lock()
	if o := c.orders[chunk]; o != nil && o.id == r.Id {
		copies = o.copies && k != lcfs.Busy
		o.copies, o.until = false, time.Now().Add(orderPause)
		switch {
		case copies, k == lcfs.NotFound:
			o.failed = lcfs.NotFound
		case k == lcfs.Corrupt:
			o.failed = k
		}
	}
	c.all.mu.Unlock()
	if r.GetFinalized() != nil && (k == lcfs.NotFound || k == lcfs.Corrupt || copies) {
		return &state.MarkStale{Chunk: chunk, Server: c.id, Epoch: epoch}
	}
	return nil
}
