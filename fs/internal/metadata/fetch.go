package metadata

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// pageSize is how many names or records are read at a time.
const pageSize = 2000

// fetcher reads missing rows from the masters, verifies them and caches them. Callers of its
// methods do not hold the lock, unless a comment says otherwise.
type fetcher struct {
	cache          *cache
	master         Master
	journal        *journal   // sends an inode's pending changes before more of its rows are read
	chunks         chunkCache // guarded by DB.mu
	files          filePrefetch
	dirsToPrefetch chan lcfs.Ino // directories whose next inodes should be prefetched
	roundTrip      func() time.Duration
	trees          treePrefetch
	spares         spareLeases
}

// isFar reports whether a request costs enough waiting that guesses pay. It takes no lock.
func (f *fetcher) isFar() bool { return f.roundTrip() > 0 }

type upkeepKey struct{}

// ForUpkeep returns a context for operations that no program waits for. They end the session of no
// other mount: if one does not return its write lease, they fail with Kind Busy.
func ForUpkeep(ctx context.Context) context.Context { return context.WithValue(ctx, upkeepKey{}, true) }

// getRows reads rows, and returns them with the moment just before the request.
func (f *fetcher) getRows(ctx context.Context, g *wire.Get) (*wire.Rows, uint64, error) {
	if settled := f.journal.inherited.settled; settled != nil {
		if err := awaitChannel(ctx, settled); err != nil {
			return nil, 0, err
		}
	}
	f.cache.mu.Lock()
	at := f.cache.advanceClock()
	f.cache.mu.Unlock()
	g.Upkeep = ctx.Value(upkeepKey{}) != nil
	g.HoldMillis = uint32(f.holdLength().Milliseconds())
	if g.Series || g.Firm != nil {
		defer f.cache.countQueuedRead()()
	}
	rows, err := f.master.Get(ctx, g)
	f.cache.newBytes.Add(int64(answerBytes(g, rows)))
	return rows, at, err
}

// getIfFree is getRows for a prefetch, which never recalls a lease and never waits for one. Kind
// Busy: this mount can get no lease on some of the rows. Kind Unsupported: the leader is too old.
func (f *fetcher) getIfFree(ctx context.Context, g *wire.Get) (*wire.Rows, uint64, error) {
	g.IfFree = true
	return f.getRows(ctx, g)
}

func (f *fetcher) fetchInodes(ctx context.Context, inos ...lcfs.Ino) error {
	for part := range slices.Chunk(inos, pageSize) {
		if err := f.fetchPageOfInodes(ctx, part, nil); err != nil {
			return err
		}
	}
	return nil
}

// fetchPageOfInodes reads inodes with one request. u may be nil.
func (f *fetcher) fetchPageOfInodes(ctx context.Context, inos []lcfs.Ino, u *catchUp) error {
	g := &wire.Get{Inodes: make([]uint64, len(inos))}
	for i, ino := range inos {
		g.Inodes[i] = uint64(ino)
	}
	rows, at, err := f.getAndCatchUp(ctx, g, u)
	if err != nil {
		return err
	}
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if err := f.cache.installInodes(rows, at, nil); err != nil {
		return err
	}
	if u != nil || len(rows.Inodes) < len(inos) {
		f.cache.markMissingInodesGone(inos, rows, at)
	}
	f.applyCatchUp(u, rows, at)
	return nil
}

// readWhenIdle marks an inode as busy, waits until none of its changes is pending, and runs read
// without the lock.
func (f *fetcher) readWhenIdle(ctx context.Context, ino lcfs.Ino, read func(*Node) error) error {
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	// A cargo may wait for long, and other operations must be able to use the inode meanwhile.
	if n := f.cache.nodes[ino]; n != nil && n.batch != nil && n.batch == f.journal.next {
		if err := f.journal.awaitCargoAndGoFirst(ctx); err != nil {
			return err
		}
	}
	n := f.cache.nodes[ino]
	if n == nil || n.gone {
		return nil // the operation finds out when it starts again
	}
	if wait := n.busy; wait != nil {
		return f.cache.runUnlocked(func() error { return awaitChannel(ctx, wait) })
	}
	mine := make(chan struct{})
	n.busy = mine
	defer func() {
		n.busy = nil
		close(mine)
	}()
	for n.batch != nil {
		if err := f.journal.awaitBatch(ctx, n.batch); err != nil {
			return err
		}
	}
	return f.cache.runUnlocked(func() error { return read(n) })
}

// fetchXattrs reads all extended attributes of an inode.
func (f *fetcher) fetchXattrs(ctx context.Context, ino lcfs.Ino) error {
	return f.readWhenIdle(ctx, ino, func(n *Node) error {
		rows, at, err := f.getRows(ctx, &wire.Get{Inodes: []uint64{uint64(ino)}, Xattrs: []uint64{uint64(ino)}})
		if err != nil {
			return err
		}
		f.cache.mu.Lock()
		defer f.cache.mu.Unlock()
		if ok, err := f.cache.refreshNode(n, ino, rows, at); err != nil || !ok {
			return err
		}
		if err := n.installXattrs(f.cache, rows); err != nil {
			return &lcfs.Error{Op: "read attributes", Kind: lcfs.Corrupt, Ino: ino, Err: err}
		}
		return nil
	})
}

func (n *Node) installXattrs(c *cache, rows *wire.Rows) error {
	k, err := c.rowKeysOf(&n.Rec)
	if err != nil {
		return err
	}
	var sum seal.Digest
	all := map[string]xattr{}
	for _, b := range rows.Xattrs {
		row, err := meta.ParseXattr(b)
		if err != nil {
			return err
		}
		name, x, err := decryptXattr(k, n.Rec.FID, &row)
		if err != nil {
			return err
		}
		sum.Add(x.item)
		all[name] = x
	}
	if sum != n.sums.Xattrs {
		return lcfs.Errorf("verify", lcfs.Corrupt, "extended attributes are not those that were written")
	}
	n.xattrs = all
	return nil
}
