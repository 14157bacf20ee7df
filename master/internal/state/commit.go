package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

// applyCommit applies a meta.Commit in two atomic steps: first the chunks, then the rows.
func (t *tx) applyCommit(k *SessionCommand, b *Commit) *Result {
	c := b.parsed
	if c == nil {
		return &Result{Kind: lcfs.KindOf(b.err), Text: b.err.Error(), Index: t.index}
	}
	if len(c.Chunks) > 0 {
		r := t.applyOrUndo(func() *Result {
			for i := range c.Chunks {
				if r := t.applyChunkCommit(k.SID, &c.Chunks[i]); r != nil {
					return r
				}
			}
			return &Result{}
		})
		if r.Kind != 0 {
			return r
		}
	}
	return t.applyOrUndo(func() *Result {
		if r := t.confineCommit(c); r != nil {
			return r
		}
		excess := t.metadataOverCeiling()
		v := volume{&t.history, k.SID}
		crossers := t.findBorderCrossers(c)
		rows, grown := meta.Rows(v), map[lcfs.Ino]int64(nil)
		if t.m.totals.Projects > 0 {
			grown = map[lcfs.Ino]int64{}
			rows = metadataMeter{v, grown}
		}
		changes, r := c.ApplyIn(t.volume.Root(), rows, v)
		if r != nil {
			return refusalResult(r)
		}
		if t.m.totals.Projects == 0 {
			stakes{&t.chunkSet}.countSavedByCommit(c, changes)
		} else if r := chargeCommit(v, c, changes, crossers, grown); r != nil {
			return r
		}
		if t.metadataOverCeiling() > excess {
			return refuseCommand(lcfs.Quota, "the volume has more metadata than its quota allows")
		}
		slices.Sort(k.Held)
		for i := range changes {
			v.countInodeAndOrphan(&changes[i], k.Held)
		}
		t.markMovedChunks(c.Extents)
		t.recordEdits(k.SID, c, changes, b.FirstWrite)
		t.m.recent.recordCommit(c)
		t.m.recentDirs.recordCommit(t.index, c)
		return &Result{}
	})
}

// applyChunkCommit applies one ChunkCommit. It returns nil unless it refuses.
func (t *tx) applyChunkCommit(sid lcfs.SessionID, k *meta.ChunkCommit) *Result {
	c := t.loadChunk(k.Chunk)
	switch {
	case c == nil || c.State == ChunkDoomed || c.Volume != t.volume:
		return refuseLostChunk(k.Chunk)
	case c.Session != sid:
		return refuseCommand(lcfs.Invalid, "another session's chunk")
	case c.State == ChunkClosed:
		return &Result{Kind: lcfs.ChunkClosed, Chunk: c.ID, Length: c.Length}
	}
	next, from, refused := c.byteState().Grow(k, c.checkReceipts)
	if refused != nil {
		return refusalResult(refused)
	}
	if before, held := c.redoBytes(), next.Redo(); held > before &&
		(held > lcfs.MaxRedoChunk || t.counters().Redo-before+held > lcfs.MaxRedoCluster) {
		return &Result{Kind: lcfs.Limit, Text: "too much redo: sync first", Chunk: c.ID}
	}
	if k.Length > c.Length {
		t.m.written.addChunkBytes(c, k.Length-c.Length)
		c.Length, c.Root, c.MAC = k.Length, k.Root, k.MAC
	}
	t.dropRedo(c, next.Synced)
	if k.Length > from {
		t.put(redoKey(c.ID, from), append([]byte{version}, k.Redo[from-k.RedoOff:k.Length-k.RedoOff]...))
	}
	return nil
}

// refusalResult returns the result of a command that package meta has refused.
func refusalResult(r *meta.Refusal) *Result {
	return &Result{Kind: r.Kind, Text: r.Text, Inodes: r.Inodes, Chunk: r.Chunk}
}

// refuseLostChunk returns the refusal of a command that refers to a deleted or DOOMED chunk.
func refuseLostChunk(id lcfs.ChunkID) *Result {
	return &Result{Kind: lcfs.ChunkClosed, Text: "its bytes are gone", Chunk: id}
}

// checkReceipts returns a refusal unless every WRITING replica has given a receipt.
func (c *Chunk) checkReceipts(k *meta.ChunkCommit) *meta.Refusal {
	receipts := make([]pki.Receipt, 0, lcfs.MaxReplicas)
	for _, b := range k.Receipts {
		r, rest, err := pki.ParseReceipt(b)
		if err != nil || len(rest) != 0 {
			return &meta.Refusal{Kind: lcfs.Invalid, Text: "no receipt"}
		}
		receipts = append(receipts, r)
	}
	for _, r := range c.Replicas {
		of := func(g pki.Receipt) bool { return g.Server == r.Server && g.Epoch == r.Epoch }
		if !slices.ContainsFunc(receipts, of) {
			return &meta.Refusal{Kind: lcfs.Invalid, Text: "no receipt of " + string(r.Server)}
		}
	}
	return nil
}
