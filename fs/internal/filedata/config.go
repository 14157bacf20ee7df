package filedata

import (
	"context"
	"log/slog"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/losses"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// Cut is what one file gains by a commit.
type FileUpdate = chunkio.FileUpdate

// Meta is the metadata core.
type Meta interface {
	// Extents gives the committed extents that touch r, ascending, and the committed size at the
	// same moment.
	Extents(ctx context.Context, ino lcfs.Ino, r lcfs.Range) (list []meta.Extent, size int64, err error)
	// Chunk gives a chunk's row; fresh asks the master, after all replicas of a cached row have
	// failed.
	Chunk(ctx context.Context, id lcfs.ChunkID, fresh bool) (*wire.ChunkRow, error)
	chunkio.Committer
}

// Config is what New needs.
type Config struct {
	Meta   Meta
	Chunks chunkio.Config // Commits and CommitBytes are filled in
	// MemoryLimit bounds dirty data, data under way and cache together, in bytes; 0 =
	// 256 MiB, at least 16 MiB.
	MemoryLimit int64
	// Keep takes what is lost of a file, so that somebody can look after it; nil: it is
	// dropped. It may be called with locks held, also those of package names, and must
	// neither block nor call back.
	Keep   func(*Lost)
	Losses *losses.Log  // gets what cannot be written; nil = one of its own
	Log    *slog.Logger // nil = none
	Now    func() time.Time
}
