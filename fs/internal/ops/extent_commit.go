package ops

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// extentCommit is one commit of a chunk on its way to the masters. Usually it is one command. If a
// batch of the journal waits for closed files, the batch takes the updates of these files, and the
// other updates follow it. One goroutine at a time works on an extentCommit.
type extentCommit struct {
	store   ExtentStore
	ctx     context.Context
	updates []filedata.FileUpdate
	left    []filedata.FileUpdate // the updates that the masters have not applied
	chunks  []meta.ChunkCommit    // nil once the masters have applied them
	done    func(error)

	isDeferred bool // the chunk has got chunkio.Deferred, and done sends its result
}

// start sends as many updates as fit into one command, and then the others.
func (c *extentCommit) start() (send func(attend bool)) {
	var rest []filedata.FileUpdate
	return c.store.Names.StartChangeAfter(c.ctx, chunkio.PreviousCommit(c.ctx), func(tx *metadata.Tx) (err error) {
		rest, err = c.store.applyUpdates(tx, c.left, c.chunks)
		return err
	}, func(err error) {
		switch {
		case err == metadata.ErrBatchWaits:
			c.joinBatch()
		case err != nil || len(rest) == 0:
			c.done(err)
		default:
			c.left, c.chunks = rest, nil
			go func() { c.start()(false) }()
		}
	})
}

// applyUpdates adds chunks and updates to a Tx, and returns the updates that do not fit.
func (s ExtentStore) applyUpdates(tx *metadata.Tx, updates []filedata.FileUpdate,
	chunks []meta.ChunkCommit) (rest []filedata.FileUpdate, err error) {
	plan, rest, err := s.planChanges(tx, updates)
	if err != nil {
		return nil, err
	}
	tx.AddChunks(chunks)
	for _, p := range plan {
		if err := s.applyChange(tx, p); err != nil {
			return nil, err
		}
	}
	return rest, nil
}

// joinBatch offers the commit to the batch that waits. If the batch cannot leave with it at once,
// joinBatch commits the chunk alone, so that the chunk can go on with the bytes of further files.
func (c *extentCommit) joinBatch() {
	if c.chunks == nil || len(c.left) == 0 || !c.store.Names.OfferCommit(c.newOffer()) {
		c.joinBatchWithoutChunks()
	}
}

func (c *extentCommit) joinBatchWithoutChunks() {
	if c.chunks != nil {
		if err := c.store.Names.CommitChunks(c.ctx, c.chunks); err != nil || len(c.left) == 0 {
			c.done(err)
			return
		}
		c.chunks = nil
	}
	if !c.isDeferred {
		result := make(chan error, 1)
		c.done(chunkio.Deferred{Result: result})
		c.isDeferred, c.done = true, func(err error) { result <- err }
	}
	if !c.store.Names.OfferCommit(c.newOffer()) {
		c.start()(false) // the batch has left meanwhile
	}
}

var errCargoTooLarge = lcfs.Errorf("commit", lcfs.Limit, "the extents of closed files do not fit into their batch")

func (c *extentCommit) newOffer() *metadata.Offer {
	var others []filedata.FileUpdate
	load := func(tx *metadata.Tx, isCarried func(lcfs.Ino) bool) error {
		var carried []filedata.FileUpdate
		others = nil
		for _, u := range c.left {
			if hasWrittenBytes(&u) && isCarried(u.Ino) {
				carried = append(carried, u)
			} else {
				others = append(others, u)
			}
		}
		rest, err := c.store.applyUpdates(tx, carried, c.chunks)
		if len(rest) > 0 {
			return errCargoTooLarge
		}
		return err
	}
	done := func(isApplied bool, err error) {
		if isApplied {
			c.left, c.chunks = others, nil
		}
		switch {
		case err != nil && c.chunks != nil: // the chunk's own command tells whether it was the cause
			go c.joinBatchWithoutChunks()
		case err != nil || len(c.left) == 0:
			c.done(err)
		default:
			c.start()(false)
		}
	}
	return &metadata.Offer{Bytes: c.sumWrittenBytes(), Chunks: c.chunks, Load: load, Done: done}
}

// sumWrittenBytes returns, for each file, the bytes that stay pending until the whole commit is
// done.
func (c *extentCommit) sumWrittenBytes() map[lcfs.Ino]int64 {
	sums := make(map[lcfs.Ino]int64, len(c.updates))
	for i := range c.updates {
		if u := &c.updates[i]; hasWrittenBytes(u) {
			for _, e := range u.Extents {
				sums[u.Ino] += int64(e.Len)
			}
		}
	}
	return sums
}

// hasWrittenBytes reports whether an update brings bytes that package filedata counts as pending.
func hasWrittenBytes(u *filedata.FileUpdate) bool { return u.Instead == nil && !u.Append }
