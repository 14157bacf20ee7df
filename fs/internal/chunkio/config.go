package chunkio

import (
	"context"
	"log/slog"
	"time"

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// Cut is what one file gains by a commit: its dirty ranges of one moment, as extents.
type FileUpdate struct {
	Ino     lcfs.Ino
	Extents []meta.Extent // ascending, disjoint; they go over whatever the file has there
	Size    int64         // the file is at least this long afterwards
	Mtime   int64         // of the last write in it, nanoseconds since 1970
	Session uint64        // in which it was written; see Committer
	// the extents, which begin at offset 0, move to the end of the file as it is then; Size is
	// their length
	Append bool
	// Instead, if there are any, are extents, or the parts of them that the cut covers, whose bytes
	// have only been sealed again: the cut takes effect if the file still has exactly these there,
	// and is left out otherwise. It changes neither size nor times.
	Instead []meta.Extent
}

// Committer is the metadata core.
type Committer interface {
	// Session is a number that changes when a session with the masters ends. What was written
	// before must not be committed after: somebody else may have written since. Must take no lock.
	Session() uint64
	// Commit makes cuts and chunk lengths part of the volume, in one command, or in several, the
	// chunks in the first and each cut whole. It returns when they are applied; an unknown outcome
	// is its own affair. Cuts of inodes that are gone are left out without an error. Kinds:
	//   - ChunkClosed: no cut took effect; the bytes are sealed again in another chunk.
	//   - Limit: the masters have no room for redo; the same comes again without it.
	//   - any other: no cut took effect. Each cut is tried again alone; what then fails is
	//     reported to the application.
	Commit(ctx context.Context, cuts []FileUpdate, chunks []meta.ChunkCommit) error
}

// Starter is a Committer that no goroutine has to wait for.
type Starter interface {
	// Start makes a Commit, which leaves when the caller calls send. done is called once with its
	// outcome, and must not block. attend says that the caller has no lock and waits for the
	// outcome next: send may then do the masters' work, and call done.
	Start(ctx context.Context, cuts []FileUpdate, chunks []meta.ChunkCommit, done func(error)) (send func(attend bool))
}

// Master opens and closes chunks.
type Master interface {
	// Open gives a new chunk of this session with capabilities to append; avoid names servers that
	// have just failed. Kind NoSpace if there is no room for it; for a chunk with bytes that are
	// only sealed again some is kept.
	Open(ctx context.Context, avoid []string, compact bool) (*wire.ChunkRow, error)
	// CloseChunk closes a chunk at its committed length. One that is closed already is no error.
	CloseChunk(ctx context.Context, id lcfs.ChunkID, suspects []string) error
	// Redo gives committed bytes of a chunk that the masters keep until all replicas have synced
	// them.
	Redo(ctx context.Context, id lcfs.ChunkID, off, n uint32) ([]byte, error)
}

// Chain writes to all replicas of one open chunk. AppendHashed is called by one goroutine, Sync by
// another at the same time. Errors name the server that failed (lcfs.Error.Server). A server that
// falls silent is an error too.
type Chain interface {
	// AppendHashed sends bytes that follow those sent before; p is not kept. root is over the chunk
	// up to their end. Errors may be those of earlier calls.
	AppendHashed(off uint32, p []byte, root lcfs.Hash) error
	// Sync waits until [0, upTo) is durable everywhere and gives a receipt of each replica.
	Sync(ctx context.Context, upTo uint32, root lcfs.Hash) ([][]byte, error)
	// Close ends Sync, also one under way. What was appended still arrives if it can.
	Close()
}

// Servers is the data plane.
type Servers interface {
	Open(ctx context.Context, row *wire.ChunkRow) (Chain, error)
	// Read fills dst with the chunk's bytes from off on and asks accept(dst), which may change
	// them in place. If it refuses them, dst is filled from another replica. Kinds:
	// Unauthenticated: row is out of date; Unavailable: no replica answers or has these bytes
	// yet; Corrupt: none is good.
	Read(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte, accept func([]byte) error) error
	// ReadNear fills dst if that takes a moment only, with bytes that may be wrong.
	ReadNear(row *wire.ChunkRow, off uint32, dst []byte) bool
}

// Config is what a Writer and a Reader need.
type Config struct {
	Master  Master
	Servers Servers
	Commits Committer                             // Writer only
	Keys    func(d, e uint32) (*seal.Keys, error) // of a chunk's domain and epoch
	// BlockSize and Tree are parameters of the volume; 0 = lcfs.BlockSize and BLAKE3.
	BlockSize int
	Tree      merkle.Algo
	// CommitBytes is how much is appended to a chunk before it is synced and committed
	// without being asked; 0 = 32 MiB.
	CommitBytes int64
	// Full is how long a job waits for room before it fails with NoSpace; 0 = 3 s.
	Full  time.Duration
	Log   *slog.Logger // nil = none
	Fault *fault.Set   // points: chunkio.open, .append, .commit, .close
}

func (c Config) withDefaults() Config {
	if c.BlockSize == 0 {
		c.BlockSize = lcfs.BlockSize
	}
	if c.Tree == 0 {
		c.Tree = merkle.BLAKE3
	}
	if c.CommitBytes == 0 {
		c.CommitBytes = 32 << 20
	}
	if c.Full == 0 {
		c.Full = 3 * time.Second
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}
