package chunktest

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// Session is always the same.
func (c *Cluster) Session() uint64 { return 0 }

// Commit checks and applies what the masters would.
func (c *Cluster) Commit(_ context.Context, updates []chunkio.FileUpdate, chunks []meta.ChunkCommit) error {
	var id lcfs.ChunkID
	if len(chunks) > 0 {
		id = chunks[0].Chunk
	}
	if err := c.beginCommit(chunks, true); err != nil {
		return err
	}
	err := c.injectedError(OpCommit, id)
	if err == nil {
		err = c.applyCommit(updates, chunks)
	}
	_ = c.beginCommit(chunks, false)
	if err != nil {
		return err
	}
	return c.injectedError(OpDone, id)
}

// beginCommit notes that a commit is under way: a chunk may have one at a time.
func (c *Cluster) beginCommit(chunks []meta.ChunkCommit, busy bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cc := range chunks {
		if busy && c.chunks[cc.Chunk].busy {
			c.Broken("two commits of chunk %d at once", cc.Chunk)
		}
		c.chunks[cc.Chunk].busy = busy
	}
	return nil
}

func (c *Cluster) applyCommit(updates []chunkio.FileUpdate, chunks []meta.ChunkCommit) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range chunks {
		if c.chunks[chunks[i].Chunk].row.State != uint32(meta.ChunkOpen) {
			return &lcfs.Error{Op: "commit", Kind: lcfs.ChunkClosed, Chunk: chunks[i].Chunk}
		}
	}
	c.Stats.Commits++
	command := meta.Commit{Chunks: chunks, Inodes: make([]meta.Inode, len(updates))}
	for i := range chunks {
		c.growChunk(&chunks[i])
	}
	for i := range updates {
		command.Inodes[i].Auth = make([]byte, 81)
		for _, e := range updates[i].Extents {
			command.Extents = append(command.Extents, meta.FileExtent{Ino: updates[i].Ino, Extent: e})
		}
		c.applyUpdate(&updates[i])
	}
	if n := len(command.Append(nil)); n > lcfs.MaxCommand || command.Rows() > lcfs.MaxCommandRows {
		c.Broken("a commit of %d bytes and %d rows", n, command.Rows())
	}
	return nil
}

// growChunk moves a chunk's committed and synced length.
func (c *Cluster) growChunk(cc *meta.ChunkCommit) {
	ch := c.chunks[cc.Chunk]
	row := ch.row
	now := meta.Bytes{Length: row.Length, Synced: row.Synced}
	copy(now.Root[:], row.Root)
	next, from, refused := now.Grow(cc, func(*meta.ChunkCommit) *meta.Refusal {
		if len(cc.Receipts) != len(ch.replicas) {
			c.Broken("chunk %d: %d receipts", cc.Chunk, len(cc.Receipts))
		}
		return nil
	})
	if refused != nil {
		c.Broken("chunk %d has %d bytes, and grows from %d to %d: %v", cc.Chunk, row.Length, cc.Old, cc.Length, refused)
		return
	}
	if err := c.keys.VerifyCommit(row.Header, int64(cc.Length), cc.Root, cc.MAC); err != nil {
		c.Broken("%v", err)
	}
	if cc.Length > from {
		c.Stats.Redo++
		ch.redo = append(ch.redo, cc.Redo[from-cc.RedoOff:cc.Length-cc.RedoOff]...)
	}
	if cc.Synced > 0 {
		c.Stats.Synced++
	}
	ch.redo = ch.redo[len(ch.redo)-int(next.Redo()):]
	if len(ch.redo) > lcfs.MaxRedoChunk {
		c.Broken("chunk %d has %d bytes of redo", cc.Chunk, len(ch.redo))
	}
	row.Length, row.Synced, row.Root = next.Length, next.Synced, next.Root[:]
}

// applyUpdate makes an update part of its file.
func (c *Cluster) applyUpdate(update *chunkio.FileUpdate) {
	f := c.files[update.Ino]
	if f == nil {
		f = &file{}
		c.files[update.Ino] = f
	}
	extents, base := update.Extents, int64(0)
	if update.Append {
		base = f.size
	}
	end := int64(0)
	for _, e := range extents {
		if e.Off < end {
			c.Broken("inode %d: extents overlap or are out of order", update.Ino)
		}
		end = e.Off + int64(e.Len)
		run := chunkio.Blocks{Off: e.Block, Plain: int(e.Sealed), Slot: e.Slot()}
		if row := c.chunks[e.Chunk].row; run.End(lcfs.BlockSize) > row.Length {
			c.Broken("an extent reaches beyond chunk %d, which has %d bytes", e.Chunk, row.Length)
		}
		if _, err := meta.ParseExtent(e.Append(nil)); err != nil {
			c.Broken("%v: %+v", err, e)
		}
		e.Off += base
		f.extents.Put(e.Range(), extent{e})
		if before := f.extents.Before(e.Off); before != nil {
			if j, ok := chunkio.JoinExtents(before.Value.Extent, e, lcfs.BlockSize); ok {
				f.extents.Put(j.Range(), extent{j})
			}
		}
	}
	if end != update.Size {
		c.Broken("inode %d: size %d, extents end at %d", update.Ino, update.Size, end)
	}
	f.size, f.mtime = max(f.size, base+update.Size), max(f.mtime, update.Mtime)
}

// Extents is for filedata.Meta.
func (c *Cluster) Extents(_ context.Context, ino lcfs.Ino, r lcfs.Range) (out []meta.Extent, size int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.files[ino]; f != nil {
		size = f.size
		for _, it := range f.extents.Touching(r) {
			out = append(out, it.Value.Extent)
		}
	}
	return out, size, nil
}

// Chunk is for filedata.Meta.
func (c *Cluster) Chunk(_ context.Context, id lcfs.ChunkID, _ bool) (*wire.ChunkRow, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cloneRow(c.chunks[id].row), nil
}

// Truncate cuts the committed part of a file.
func (c *Cluster) Truncate(ino lcfs.Ino, size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.files[ino]; f != nil {
		f.extents.Cut(lcfs.Range{Off: size, Len: lcfs.MaxFileSize - size})
		f.size = size
	}
}

// Size returns the committed size of a file and how many extents it has.
func (c *Cluster) Size(ino lcfs.Ino) (size int64, extents int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.files[ino]; f != nil {
		return f.size, f.extents.Len()
	}
	return 0, 0
}

// Count returns what happened so far.
func (c *Cluster) Count() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Stats
}
