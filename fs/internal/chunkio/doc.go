// Package chunkio writes and reads chunks for a mount. It packs dirty data into blocks, seals the
// blocks, appends them to all replicas of an open chunk and commits them. It also reads blocks
// back. No other package seals or opens blocks, or moves writes to another chunk when one fails.
//
// # The path of a job
//
// Writer.Write assigns a Job to an open chunk (writer.go). Small jobs share one chunk for each
// number of replicas, whatever their projects. A large file fills chunks of its own and begins a
// new chunk at each window border, so that 64 MiB become one extent.
//
// A job whose runs may be compressed first passes package slots, in a goroutine of its own and
// before it has a chunk (compress.go). Its pieces do not depend on the chunk, so a retry reuses
// them.
//
// The goroutine that holds the chunk's lock, chunk.turn, seals the job's runs into blocks, hashes
// them into the chunk's tree and appends them (chunk.go). When a caller waits, or enough data has
// gathered, all appended jobs become one commit (commit.go). The chunk appends the next jobs
// meanwhile. The Writer calls Job.Done when the masters have applied the commit. The masters may
// get a chunk's new length before the extents (Deferred); the chunk then goes on with the next
// jobs.
//
// # Invariants
//
//   - Every byte that a commit names is durable: either the replicas have given receipts for it, or
//     the commit carries it as redo. Redo is for small writes that a caller waits for. The replicas
//     get these bytes when more have gathered or the chunk is idle, and SyncRedo has them synced
//     within a second. The next commit reports that sync; an idle chunk makes a commit for it.
//   - A chunk has one commit in flight at a time, and its commits come in order of length.
//   - An extent names the key of its bytes, and the Reader opens the bytes with no other key. The
//     chunk's header is not enough: the masters send it, and could name an old key.
//   - No offset of a chunk is sealed twice. A job keeps its plaintext until Done. If a chunk fails
//     or the masters close it, its uncommitted jobs are sealed again into another chunk.
//   - If the masters refuse a commit because of its content, each of its jobs is retried alone, so
//     that one bad job does not fail the others.
//   - A job fails for good only if the session ends, if space stays short, or if the masters refuse
//     the job alone. In all other cases the job waits.
//
// # Goroutines and locks
//
// Each open chunk has one goroutine, one more while its replicas sync, and one for each Deferred
// commit; Close ends them. Waking a goroutine takes longer than sealing and hashing a small write.
// So a caller that waits for a small write does the work itself, in Writer.Attend: it takes
// chunk.turn if that lock is free, builds the commit, releases the lock and sends the commit. The
// goroutine that receives the masters' answer calls Done; usually this is the same caller. The
// chunk's goroutine does all work that can fail or that waits for a chunkserver.
//
// Writer.mu guards the assignment of jobs to chunks. It is held briefly, and never over a call to
// the masters, to a chunkserver or to Done. Callers of Write may hold locks that Done takes;
// callers of Attend must not.
package chunkio
