package chunkio

import (
	"context"
	"log/slog"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// FileUpdate describes the extents that a commit adds to one file: the file's dirty ranges of one
// moment.
type FileUpdate struct {
	Ino     lcfs.Ino
	Extents []meta.Extent // ascending, disjoint; they replace the file's extents in their ranges
	Size    int64         // the file is at least this long afterwards
	Mtime   int64         // time of the last write, nanoseconds since 1970
	Session uint64        // the session in which the bytes were written; see Committer
	// Append moves the extents, which begin at offset 0, to the end that the file has at the
	// commit. Size is then their length.
	Append bool
	Note   *handover.Note // of the request that appends, or nil
	// Instead is set if the bytes were only sealed again. It lists the old extents, or the parts of
	// them that the update covers. The update takes effect only if the file still has exactly these
	// extents there, and is skipped otherwise. It changes neither size nor times.
	Instead []meta.Extent
	// Overtaken is set for bytes that have waited. It reports whether another mount has changed the
	// content since, as far as the mount has read the file's record. The update is skipped then.
	// isGone says that the file no longer exists.
	Overtaken func(isGone bool) bool
}

// Committer commits file updates and chunk lengths to the volume's metadata.
type Committer interface {
	// Session returns a number that changes when a session with the masters ends. Bytes written in
	// one session must not be committed in a later one, because another mount may have written
	// since. Session must take no lock.
	Session() uint64
	// Commit applies the file updates and chunk lengths, and waits until they are applied.
	// It may use several commands: the first has the chunks, and no update is split. Commit itself
	// resolves unknown outcomes. It skips updates of deleted inodes without an error. After an
	// error, the Writer acts on the kind:
	//   - ChunkClosed: no update took effect. The bytes are sealed again into another chunk.
	//   - Limit: the masters have no room for redo. The commit is repeated without redo.
	//   - any other: no update took effect. Each update is retried alone, and a second failure is
	//     reported to the program.
	Commit(ctx context.Context, updates []FileUpdate, chunks []meta.ChunkCommit) error
}

// Starter is a Committer that can commit without a waiting goroutine.
type Starter interface {
	// Start prepares a commit, which leaves when the caller calls send. done is called once with
	// the outcome, and must not block. attend says that the caller holds no lock and waits for the
	// outcome next; send may then do the masters' work itself, and call done.
	Start(ctx context.Context, updates []FileUpdate, chunks []meta.ChunkCommit,
		done func(error)) (send func(attend bool))
}

// Deferred is an outcome of Starter.Start. The chunk lengths are committed, but the updates wait
// for further commits, perhaps of the same chunk. Result gets their outcome, as in
// Committer.Commit.
type Deferred struct{ Result <-chan error }

type previousKey struct{}

// PreviousCommit returns a channel that is closed when the earlier Deferred commits of the chunk
// have ended, or nil if they have. The commit of ctx must not overtake them, or a growing file
// would have a hole for a moment.
func PreviousCommit(ctx context.Context) <-chan struct{} {
	previous, _ := ctx.Value(previousKey{}).(chan struct{})
	select {
	case <-previous:
		return nil
	default:
		return previous
	}
}

func (Deferred) Error() string { return "the updates wait for further commits" }

// Master opens and closes chunks.
type Master interface {
	// Open returns a new chunk of this session, with capabilities to append. avoid names servers
	// that have just failed. Kind NoSpace: there is no room for the chunk. compact marks a chunk
	// for bytes that are only sealed again; the masters reserve some room for such chunks.
	// replicas is as in lcfs.StorageClass.
	Open(ctx context.Context, avoid []string, compact bool, replicas uint8) (*wire.ChunkRow, error)
	// CloseChunk closes a chunk at its committed length. Closing a closed chunk is no error.
	CloseChunk(ctx context.Context, id lcfs.ChunkID, suspects []string) error
	// ReadRedo returns committed bytes of a chunk that the masters keep until all replicas have
	// synced them.
	ReadRedo(ctx context.Context, id lcfs.ChunkID, off, n uint32) ([]byte, error)
}

// Chain writes to all replicas of one open chunk. One goroutine may call AppendHashed while another
// calls Sync. Errors name the server that failed (lcfs.Error.Server). A server that stops answering
// causes an error, too.
type Chain interface {
	// AppendHashed sends the next bytes of the chunk and does not retain p. root covers the chunk
	// up to the end of p. An error may stem from an earlier call.
	AppendHashed(off uint32, p []byte, root lcfs.Hash) error
	// Sync waits until [0, upTo) is durable on all replicas, and returns a receipt from each.
	Sync(ctx context.Context, upTo uint32, root lcfs.Hash) ([][]byte, error)
	// Close ends the chain and interrupts a running Sync. Bytes already appended are still
	// delivered if possible.
	Close()
}

// Taker is a Chain that may keep the buffer of an append, and so saves a copy and a hash.
type Taker interface {
	// HandOver is like AppendHashed. tree covers the chunk up to the end of p. HandOver always
	// returns an empty buffer with the capacity of p.
	HandOver(off uint32, p []byte, tree *merkle.Tree) ([]byte, error)
}

// Servers is the client of the chunkservers.
type Servers interface {
	Open(ctx context.Context, row *wire.ChunkRow) (Chain, error)
	// Read fills dst with the chunk's bytes from off on and calls accept(dst), which may change the
	// bytes in place. If accept returns an error, Read tries another replica. Error kinds:
	//   - Unauthenticated: row is out of date.
	//   - Unavailable: no replica answers, or none has these bytes yet.
	//   - Corrupt: no replica is good.
	Read(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte, accept func([]byte) error) error
	// ReadNear fills dst only if the bytes are available at once. It does not verify them.
	ReadNear(row *wire.ChunkRow, off uint32, dst []byte) bool
	// Stream passes n bytes of a replica on this machine to accept, which may change them. It calls
	// ctx.Done only before it waits. If it returns false, Read may still succeed.
	Stream(ctx context.Context, row *wire.ChunkRow, off uint32, n int, accept func([]byte) error) bool
	// CanStream reports whether Stream is likely to succeed, so that a prefetch would be wasted.
	CanStream(ctx context.Context, row *wire.ChunkRow) bool
}

// Config holds the settings and dependencies of a Writer or a Reader.
type Config struct {
	Master  Master
	Servers Servers
	Commits Committer                             // Writer only
	Keys    func(d, e uint32) (*seal.Keys, error) // returns the keys of a chunk's domain and epoch
	// BlockSize and Tree are parameters of the volume; 0 = lcfs.BlockSize and BLAKE3.
	BlockSize int
	Tree      merkle.Algo
	// CommitBytes returns how many bytes of plaintext make a chunk sync and commit even if no
	// caller waits. It must take no lock; nil = 32 MiB.
	CommitBytes func() int64
	// CountMemory gets the bytes that a job's compressed blocks take beside its plaintext, and the
	// negative number before Done; nil = none.
	CountMemory func(bytes int64)
	// Full is how long a job waits for room before it fails with NoSpace; 0 = 3 s.
	Full    time.Duration
	Uploads *waits.Uploads // gets the Writer's waits; may be nil
	Log     *slog.Logger   // nil = none
	Fault   *fault.Set     // points: chunkio.open, .append, .commit, .close
}

func (c Config) withDefaults() Config {
	if c.BlockSize == 0 {
		c.BlockSize = lcfs.BlockSize
	}
	if c.Tree == 0 {
		c.Tree = merkle.BLAKE3
	}
	if c.CommitBytes == nil {
		c.CommitBytes = func() int64 { return 32 << 20 }
	}
	if c.Full == 0 {
		c.Full = 3 * time.Second
	}
	if c.CountMemory == nil {
		c.CountMemory = func(int64) {}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}
