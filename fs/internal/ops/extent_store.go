package ops

import (
	"context"
	"errors"
	"slices"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// ExtentStore is the metadata as package filedata sees it: it finds the extents of files, and
// commits new extents.
type ExtentStore struct {
	Names      *metadata.DB
	BlockSize  int
	Written    *WriteTimes
	Fragmented Fragmented
}

var (
	_ filedata.Meta   = ExtentStore{}
	_ chunkio.Starter = ExtentStore{}
)

// Extents returns the committed extents that overlap r, and the committed size.
func (s ExtentStore) Extents(ctx context.Context, ino lcfs.Ino,
	r lcfs.Range) (list []meta.Extent, size int64, err error) {
	rec, list, err := ReadExtents(ctx, s.Names.Peek, ino, r)
	return list, rec.Size, err
}

// Viewer runs a transaction that only reads: View, Peek or ViewBytes of a metadata.DB.
type Viewer func(context.Context, func(*metadata.Tx) error) error

// ReadExtents returns the committed record of a file and its extents that overlap r.
func ReadExtents(ctx context.Context, view Viewer, ino lcfs.Ino,
	r lcfs.Range) (rec meta.Inode, list []meta.Extent, err error) {
	err = view(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			rec = n.Rec
			list, err = tx.Extents(n, r)
		}
		return err
	})
	return rec, list, err
}

// ReadRecord returns the record of an inode, without the size and times of uncommitted data.
func ReadRecord(ctx context.Context, view Viewer, ino lcfs.Ino) (meta.Inode, error) {
	rec, _, err := ReadExtents(ctx, view, ino, lcfs.Range{})
	return rec, err
}

// IsGone reports whether an inode is freed, or has neither a name nor a handle.
func IsGone(ctx context.Context, db *metadata.DB, ino lcfs.Ino) (isUnused bool) {
	err := db.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		isUnused = err == nil && inoIfUnused(tx, n) != 0
		return err
	})
	return isUnused || lcfs.KindOf(err) == lcfs.Stale
}

// Span returns the range from the first to the last of some ascending extents.
func Span(extents []meta.Extent) lcfs.Range {
	return lcfs.Range{Off: extents[0].Off, Len: extents[len(extents)-1].Range().End() - extents[0].Off}
}

// Chunk returns a chunk's row with capabilities to read.
func (s ExtentStore) Chunk(ctx context.Context, id lcfs.ChunkID, fresh bool) (*wire.ChunkRow, error) {
	return s.Names.Chunk(ctx, id, fresh)
}

// Session returns a number that changes when a session ends.
func (s ExtentStore) Session() uint64 { return s.Names.Session() }

// Commit commits file updates and chunk lengths; see chunkio.Committer.
func (s ExtentStore) Commit(ctx context.Context, updates []filedata.FileUpdate, chunks []meta.ChunkCommit) error {
	done := make(chan error, 1)
	s.Start(ctx, updates, chunks, func(err error) { done <- err })(false)
	err := <-done
	if deferred, ok := err.(chunkio.Deferred); ok {
		return <-deferred.Result
	}
	return err
}

// Start is like Commit, but does not wait; see chunkio.Starter. It needs more than one command only
// for an update that replaces very many extents.
func (s ExtentStore) Start(ctx context.Context, updates []filedata.FileUpdate, chunks []meta.ChunkCommit,
	done func(error)) (send func(attend bool)) {
	if len(updates) > 0 && !slices.ContainsFunc(updates, func(c filedata.FileUpdate) bool { return c.Instead == nil }) {
		ctx = metadata.ForUpkeep(ctx)
	}
	c := &extentCommit{store: s, ctx: ctx, updates: updates, left: updates, chunks: chunks, done: done}
	return c.start()
}

// fileChange is the change that one command makes to one file.
type fileChange struct {
	n       *metadata.Node
	extents []meta.Extent
	size    int64
	mtime   int64
	appends bool
	note    *handover.Note // of the request that this piece completes, or nil
}

// planChanges reads all rows that the updates need. It returns the pieces that fit into one
// command, and the remaining updates. It skips files that are gone, and overtaken updates.
func (s ExtentStore) planChanges(tx *metadata.Tx,
	updates []filedata.FileUpdate) (plan []fileChange, rest []filedata.FileUpdate, err error) {
	inos, room := make([]lcfs.Ino, len(updates)), cutRows
	for i, c := range updates {
		inos[i] = c.Ino
	}
	if err := tx.Inodes(inos); err != nil {
		return nil, nil, err
	}
	for i, c := range updates {
		if c.Session != tx.Session() {
			return nil, nil, &lcfs.Error{Op: "commit", Kind: lcfs.IO, Ino: c.Ino,
				Err: errors.New("the session in which this was written has ended")}
		}
		n, err := tx.Inode(c.Ino)
		if (err == nil || lcfs.KindOf(err) == lcfs.Stale) && mustSkip(&c, err != nil || inoIfUnused(tx, n) != 0) {
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		if c.Instead != nil {
			p, used, err := planReseal(tx, n, updates, c)
			if err != nil {
				return nil, nil, err
			}
			if room -= used; room < 0 && len(plan) > 0 {
				return plan, updates[i:], nil
			}
			if used > 0 {
				plan = append(plan, p)
			}
			continue
		}
		if c.Append {
			end := n.Rec.Size
			for _, p := range plan {
				if p.n == n {
					end = max(end, p.size)
				}
			}
			c.Extents, c.Size, c.Append = shiftExtents(c.Extents, end), c.Size+end, false
		}
		p := fileChange{n: n, size: c.Size, mtime: c.Mtime, appends: updates[i].Append, note: c.Note}
		for j, e := range c.Extents {
			var taken int64 // up to here, this update replaces the cached extents
			if len(p.extents) > 0 {
				taken = p.extents[len(p.extents)-1].Range().End()
			}
			e, old, err := s.joinWithPrevious(tx, n, e, taken)
			if err != nil {
				return nil, nil, err
			}
			if room -= len(old) + 1; room < 0 && (len(p.extents) > 0 || len(plan) > 0) {
				p.size, p.note = 0, nil
				c.Extents = c.Extents[j:]
				return append(plan, p), append([]filedata.FileUpdate{c}, updates[i+1:]...), nil
			}
			if len(old) > cutRows {
				head, tail := splitExtent(e, old[cutRows].Off)
				c.Extents = append([]meta.Extent{tail}, c.Extents[j+1:]...)
				return append(plan, fileChange{n: n, extents: []meta.Extent{head}, mtime: c.Mtime}),
					append([]filedata.FileUpdate{c}, updates[i+1:]...), nil
			}
			p.extents = append(p.extents, e)
		}
		plan = append(plan, p)
	}
	return plan, nil, nil
}

// mustSkip reports whether an update is overtaken, or its file is gone. Overtaken must hear of
// both, because it decides whether the bytes are saved.
func mustSkip(c *filedata.FileUpdate, isGone bool) bool {
	return c.Overtaken != nil && c.Overtaken(isGone) || isGone
}

func splitExtent(e meta.Extent, at int64) (head, tail meta.Extent) {
	return e.Slice(lcfs.Range{Off: e.Off, Len: at - e.Off}), e.Slice(lcfs.Range{Off: at, Len: e.Range().End() - at})
}

// joinWithPrevious merges e with the preceding extent if e also continues that extent in the chunk.
// It also returns the old extents that e overlaps or follows. An extent that begins before taken is
// being overwritten, and is not merged.
func (s ExtentStore) joinWithPrevious(tx *metadata.Tx, n *metadata.Node, e meta.Extent,
	taken int64) (meta.Extent, []meta.Extent, error) {
	r := e.Range()
	if r.Off%lcfs.WindowSize != 0 {
		r.Off, r.Len = r.Off-1, r.Len+1
	}
	old, err := tx.Extents(n, r)
	if err == nil && len(old) > 0 && old[0].Off >= taken {
		if j, ok := chunkio.JoinExtents(old[0], e, s.BlockSize); ok {
			e = j
		}
	}
	return e, old, err
}

// shiftExtents moves extents by an offset, and splits them at the borders of windows.
func shiftExtents(extents []meta.Extent, by int64) []meta.Extent {
	out := make([]meta.Extent, 0, len(extents)+1)
	for _, e := range extents {
		e.Off += by
		for e.Range().End() > (e.Off/lcfs.WindowSize+1)*lcfs.WindowSize {
			border := (e.Off/lcfs.WindowSize + 1) * lcfs.WindowSize
			out = append(out, e.Slice(lcfs.Range{Off: e.Off, Len: border - e.Off}))
			e = e.Slice(lcfs.Range{Off: border, Len: e.Range().End() - border})
		}
		out = append(out, e)
	}
	return out
}

func (s ExtentStore) applyChange(tx *metadata.Tx, p fileChange) error {
	before, mtime := extentsInWindow(p), s.Written.mtimeForCommit(tx, p)
	if err := tx.PutExtents(p.n, p.extents); err != nil {
		return err
	}
	s.Fragmented.queueIfFragmented(p, before)
	tx.CompleteRequest(p.note, p.n.Rec.Ino)
	rec := tx.Edit(p.n)
	dense := rec.Size // how far the file would reach without new holes
	rec.Size = max(rec.Size, p.size)
	for _, e := range p.extents {
		if e.Off <= dense {
			dense = max(dense, e.Range().End())
		}
		rec.Size = max(rec.Size, e.Range().End())
	}
	if dense < rec.Size {
		rec.Flags |= metadata.FlagHoles
	}
	if mtime != 0 {
		rec.Mtime, rec.Ctime = mtime, max(rec.Ctime, mtime)
	}
	return nil
}
