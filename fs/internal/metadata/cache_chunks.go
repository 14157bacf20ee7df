package metadata

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Chunk rows are cached only for a while, because their capabilities expire and replicas move.
const (
	chunkAge  = 10 * time.Minute
	maxChunks = 1 << 14
	doubtAge  = 5 * time.Second // of a row that a chunkserver contradicts
)

// chunkCache holds chunk rows. Guarded by DB.mu.
type chunkCache struct {
	rows map[lcfs.ChunkID]*wire.ChunkRow
	read map[lcfs.ChunkID]time.Time
}

func (c *chunkCache) put(rows []*wire.ChunkRow) {
	if c.read == nil || len(c.rows) > maxChunks {
		c.rows, c.read = map[lcfs.ChunkID]*wire.ChunkRow{}, map[lcfs.ChunkID]time.Time{}
	}
	for _, r := range rows {
		c.rows[lcfs.ChunkID(r.Id)], c.read[lcfs.ChunkID(r.Id)] = r, time.Now()
	}
}

// Chunk returns a chunk's row, with capabilities to read the chunk. fresh bypasses the cache. Kind
// NotFound if the chunk does not exist.
func (v *DB) Chunk(ctx context.Context, id lcfs.ChunkID, fresh bool) (*wire.ChunkRow, error) {
	return v.fetch.fetchChunkRow(ctx, id, fresh)
}

// DoubtChunk drops a chunk's row from the cache, unless the masters have just sent it.
func (v *DB) DoubtChunk(id lcfs.ChunkID) {
	f := v.fetch
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if time.Since(f.chunks.read[id]) > doubtAge {
		delete(f.chunks.rows, id)
		delete(f.chunks.read, id)
	}
}

func (f *fetcher) fetchChunkRow(ctx context.Context, id lcfs.ChunkID, fresh bool) (*wire.ChunkRow, error) {
	f.cache.mu.Lock()
	row := f.chunks.rows[id]
	old := row == nil || time.Since(f.chunks.read[id]) > chunkAge
	f.cache.mu.Unlock()
	if !old && !fresh {
		return row, nil
	}
	rows, err := f.master.Get(ctx, &wire.Get{Chunks: []uint64{uint64(id)}})
	if err != nil {
		return nil, err
	}
	if len(rows.Chunks) != 1 || rows.Chunks[0].Id != uint64(id) {
		return nil, &lcfs.Error{Op: "find", Kind: lcfs.NotFound, Chunk: id}
	}
	f.cache.mu.Lock()
	f.chunks.put(rows.Chunks)
	f.cache.mu.Unlock()
	return rows.Chunks[0], nil
}
