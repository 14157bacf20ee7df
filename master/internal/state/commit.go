package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

// commit applies a meta.Commit in two atomic steps: first the chunks, then the rows.
func (t *tx) commit(k *SessionCommand, b *Commit) *Result {
	c := b.parsed
	if c == nil {
		return &Result{Kind: lcfs.KindOf(b.err), Text: b.err.Error(), Index: t.index}
	}
	if len(c.Chunks) > 0 {
		r := t.applyOrUndo(func() *Result {
			for i := range c.Chunks {
				if r := t.grow(k.SID, &c.Chunks[i]); r != nil {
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
		v := volume{&t.history, k.SID}
		crossers := t.findCrossers(c)
		rows, grown := meta.Rows(v), map[lcfs.Ino]int64(nil)
		if t.m.sys.Projects > 0 {
			grown = map[lcfs.Ino]int64{}
			rows = meter{v, grown}
		}
		changes, r := c.Apply(rows, v)
		if r != nil {
			return refusal(r)
		}
		if t.m.sys.Projects > 0 {
			if r := chargeCommit(v, c, changes, crossers, grown); r != nil {
				return r
			}
		}
		slices.Sort(k.Held)
		for i := range changes {
			v.countLinks(&changes[i], k.Held)
		}
		t.noteMoves(c.Extents)
		t.m.recent.note(c)
		return &Result{}
	})
}

// grow applies one ChunkCommit. It returns nil unless it refuses.
func (t *tx) grow(sid lcfs.SessionID, k *meta.ChunkCommit) *Result {
	c := t.load(k.Chunk)
	switch {
	case c == nil || c.State == ChunkDoomed:
		return lost(k.Chunk)
	case c.Session != sid:
		return refuse(lcfs.Invalid, "another session's chunk")
	case c.State == ChunkClosed:
		return &Result{Kind: lcfs.ChunkClosed, Chunk: c.ID, Length: c.Length}
	}
	next, from, refused := c.bytes().Grow(k, c.receipts)
	if refused != nil {
		return refusal(refused)
	}
	if before, held := c.redo(), next.Redo(); held > before &&
		(held > lcfs.MaxRedoChunk || t.counters().Redo-before+held > lcfs.MaxRedoCluster) {
		return &Result{Kind: lcfs.Limit, Text: "too much redo: sync first", Chunk: c.ID}
	}
	if k.Length > c.Length {
		t.m.written.note(c, k.Length-c.Length)
		c.Length, c.Root, c.MAC = k.Length, k.Root, k.MAC
	}
	t.dropRedo(c, next.Synced)
	if k.Length > from {
		t.put(redoKey(c.ID, from), append([]byte{version}, k.Redo[from-k.RedoOff:k.Length-k.RedoOff]...))
	}
	return nil
}

// refusal returns the result of a command that package meta has refused.
func refusal(r *meta.Refusal) *Result {
	return &Result{Kind: r.Kind, Text: r.Text, Inodes: r.Inodes, Chunk: r.Chunk}
}

// lost returns the refusal of a command that refers to a deleted or DOOMED chunk.
func lost(id lcfs.ChunkID) *Result {
	return &Result{Kind: lcfs.ChunkClosed, Text: "its bytes are gone", Chunk: id}
}

// receipts returns a refusal unless every WRITING replica has given a receipt.
func (c *Chunk) receipts(k *meta.ChunkCommit) *meta.Refusal {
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
