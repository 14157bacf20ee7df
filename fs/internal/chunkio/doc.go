// Package chunkio is the mount's side of chunks: it packs dirty data into blocks, seals
// them into open chunks, appends them to all replicas and commits them; and it reads blocks
// back. It is the only place that seals and opens blocks, and the only one that goes on in
// another chunk when one fails.
//
// # The way of a job
//
// Writer.Write gives a Job (writer.go) to an open chunk. Small jobs share one chunk; a large file
// fills chunks of its own, and begins a new one at a window's border, so that 64 MiB are one
// extent. Whoever has the chunk's turn (chunk.go) seals the job's runs into blocks, hashes them
// into the chunk's tree and appends them. When somebody waits, or enough has gathered, all that was
// appended becomes one commit (commit.go) while the next jobs are being appended. The job's Done is
// called when the masters have the commit.
//
// # Invariants
//
//   - No commit names a byte that is not durable: the replicas have given receipts for it,
//     or the commit carries it as redo. Redo is for small data that somebody waits for;
//     the replicas get it when there is more of it or nothing else to do, and SyncRedo has
//     it synced within a second.
//   - A chunk has one commit at a time, and they come in order of length.
//   - An extent names the key of its bytes, and the Reader opens them with no other: the masters,
//     who send the chunk's header, could name an old key.
//   - Nothing is sealed twice at one offset. Plaintext stays with its job until Done, so
//     that whatever is not committed when a chunk fails, or is closed by the masters, is
//     sealed again into another one.
//   - A job whose commit is refused for a reason of its own is tried again alone:
//     others do not suffer from it.
//   - Jobs fail for good only with the session, for lack of room that lasts, or refused
//     alone. Otherwise they wait.
//
// # Goroutines and locks
//
// One goroutine for each open chunk, and one while replicas sync; Close ends them. To wake one
// takes longer than to seal and hash a little data. So the caller that waits for such data
// (Writer.Attend) takes the chunk's turn, if it is free, makes the commit, and sends it once it has
// left the turn. The goroutine that brings the masters' answer calls Done; mostly that is the same
// one. The chunk's goroutine has the rest: what can fail, and what waits for a chunkserver.
//
// Writer.mu guards which chunk takes which job; it is held for moments, never over a call to the
// masters, servers or Done. Callers of Write may hold locks that Done takes, those of Attend not.
package chunkio
