package fs

import (
	"context"
	"sync/atomic"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/diskcache"
	"lcfs/fs/internal/session"
	"lcfs/internal/handover"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// dataPlane adapts the chunkserver client to chunkio.Servers.
type dataPlane struct {
	*client.Data
	fallbackOf *Volume // nil = only the chunkservers count
}

func (d dataPlane) Open(ctx context.Context, row *wire.ChunkRow) (chunkio.Chain, error) {
	c, err := d.Data.Open(ctx, row)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// describeRead returns the arguments of Read in the form that the disk cache takes.
func (d dataPlane) describeRead(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte,
	accept func([]byte) error) diskcache.Read {
	return diskcache.Read{Name: diskcache.NameOf(row.Header), Off: off, Dst: dst, Accept: accept,
		Upkeep: chunkio.IsUpkeep(ctx),
		Fetch: func(off uint32, dst []byte, accept func([]byte) error) error {
			return d.Read(ctx, row, off, dst, accept)
		}}
}

// cachedPlane puts the disk cache in front of the chunkservers. Code that asks whether the servers
// have some bytes must use dataPlane.
type cachedPlane struct {
	dataPlane
	cache *cacheSwitch
}

func (d cachedPlane) Read(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte,
	accept func([]byte) error) error {
	if c := d.cache.current.Load(); c != nil {
		return c.Read(ctx, d.describeRead(ctx, row, off, dst, accept))
	}
	return d.dataPlane.Read(ctx, row, off, dst, accept)
}

func (d cachedPlane) Open(ctx context.Context, row *wire.ChunkRow) (chunkio.Chain, error) {
	chain, err := d.dataPlane.Open(ctx, row)
	if c := d.cache.current.Load(); err == nil && c != nil && !chunkio.IsUpkeep(ctx) {
		return &cachedChain{Chain: chain, cache: c, name: diskcache.NameOf(row.Header)}, nil
	}
	return chain, err
}

// cachedChain stores the mount's own writes in the disk cache.
type cachedChain struct {
	chunkio.Chain
	cache  *diskcache.Cache
	name   diskcache.Name
	synced atomic.Uint32 // the replicas have these very bytes up to here
}

func (c *cachedChain) AppendHashed(off uint32, p []byte, root lcfs.Hash) error {
	err := c.Chain.AppendHashed(off, p, root)
	if err == nil {
		c.cache.Store(c.name, off, p)
	}
	return err
}

func (c *cachedChain) Sync(ctx context.Context, upTo uint32, root lcfs.Hash) ([][]byte, error) {
	receipts, err := c.Chain.Sync(ctx, upTo, root)
	if err == nil && upTo > c.synced.Load() {
		c.synced.Store(upTo)
	}
	return receipts, err
}

func (c *cachedChain) Close() {
	c.Chain.Close()
	c.cache.Truncate(c.name, c.synced.Load())
}

// masterChunks opens and closes chunks at the masters.
type masterChunks struct {
	s     *session.Session
	vid   lcfs.VolumeID
	ring  *keys.Ring
	suite uint8
	open  *openChunks
}

// Open opens a chunk for this session. The chunk's header names the key that seals its blocks, so
// Open refuses any header other than the requested one.
func (c masterChunks) Open(ctx context.Context, avoid []string, compact bool, replicas uint8) (*wire.ChunkRow, error) {
	want := seal.Header{E: c.ring.Write(0), Suite: c.suite, Salt: lcfs.NewSalt(), VID: [16]byte(c.vid[:16])}
	r, err := c.s.Do(ctx, &wire.Command{Body: &wire.Command_OpenChunk{OpenChunk: &wire.OpenChunk{
		E: want.E, Suite: uint32(want.Suite), Salt: want.Salt[:], Vid: want.VID[:], Avoid: avoid, Compact: compact,
		Replicas: uint32(replicas)}}})
	if err != nil {
		return nil, err
	}
	rows := r.GetRows().GetChunks()
	if len(rows) != 1 {
		return nil, lcfs.Errorf("open chunk", lcfs.Corrupt, "answer without a chunk")
	}
	got, err := seal.ParseHeader(rows[0].GetHeader())
	want.Chunk = lcfs.ChunkID(rows[0].GetId())
	c.open.add(want.Chunk, c.open.shared.Put(handover.OpenChunk, nil, uint64(want.Chunk)))
	if err == nil && got != want {
		err = lcfs.Errorf("open chunk", lcfs.Corrupt, "the master has made another chunk than it was asked for")
	}
	return rows[0], err
}

// CloseChunk closes a chunk at its committed length.
func (c masterChunks) CloseChunk(ctx context.Context, id lcfs.ChunkID, suspects []string) error {
	defer c.open.remove(id)
	_, err := c.s.Do(ctx, &wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{
		Chunk: uint64(id), Suspects: suspects}}})
	if lcfs.KindOf(err) == lcfs.ChunkClosed {
		return nil
	}
	return err
}

// ReadRedo reads committed bytes that no replica may have yet.
func (c masterChunks) ReadRedo(ctx context.Context, id lcfs.ChunkID, off, n uint32) ([]byte, error) {
	return c.s.ReadRedo(ctx, id, off, n)
}
