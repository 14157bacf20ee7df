package filedata

import (
	"context"
	"log/slog"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/losses"
	"lcfs/internal/handover"
	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// FileUpdate describes the extents that a commit adds to one file.
type FileUpdate = chunkio.FileUpdate

// Meta gives Data access to the metadata of files and chunks.
type Meta interface {
	// Extents returns the committed extents that overlap r, in ascending order, and the committed
	// size at the same moment.
	Extents(ctx context.Context, ino lcfs.Ino, r lcfs.Range) (list []meta.Extent, size int64, err error)
	// Chunk returns a chunk's row. With fresh, it asks the masters instead of the cache; Data sets
	// fresh after all replicas of a cached row have failed.
	Chunk(ctx context.Context, id lcfs.ChunkID, fresh bool) (*wire.ChunkRow, error)
	chunkio.Committer
}

// Config holds the settings and dependencies of a Data.
type Config struct {
	Meta   Meta
	Chunks chunkio.Config // New fills in Commits and CommitBytes
	// MemoryLimit bounds dirty data, data in flight and the cache together, in bytes; 0 = 256 MiB,
	// at least 16 MiB.
	MemoryLimit int64
	// Line returns the line to the chunkservers, and must be cheap; nil = they are near.
	Line func() client.Line
	// Keep receives the lost bytes of a file, in order to salvage them; nil = they are dropped.
	// Keep may be called with locks held, including those of package metadata. It must neither
	// block nor call back.
	Keep func(*Lost)
	// LostPages is called, like Keep, when stores through a mapping are lost for lack of room;
	// nil = none.
	LostPages func()
	// Overtaken is called when a file has lost bytes to a change of another mount, before any call
	// reports that. It must not block; nil = none.
	Overtaken func(lcfs.Ino)
	Losses    *losses.Log  // records failed writes; nil = a private log
	Log       *slog.Logger // nil = none
	Now       func() time.Time
	Shared    *handover.Memory // holds the uncommitted bytes, for the next process; nil = none
	Fault     *fault.Set       // points: filedata.copied, synclog.written, synclog.committed
	SyncLog   *SyncLog         // nil = each fsync makes a commit
}
