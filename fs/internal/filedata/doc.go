// Package filedata holds the content of files in a mount. It buffers dirty ranges and flushes them,
// prefetches, and caches blocks.
//
// # Writing
//
// Write copies bytes into the file's buffers and records them in an interval map, the dirty ranges
// (file.go). Sequential writes are flushed at once, in pieces of 4 MiB. Other dirty bytes are
// flushed after 5 s, under memory pressure, or by Flush (write.go, write_flush.go). NoteClose cuts
// the 5 s to 400 ms, and FlushSoon to 20 ms (write_soon.go). A flush moves the bytes to a second
// map, file.flushing, where they never change, and hands them to package chunkio as jobs. When a
// job is committed, its bytes are in the file's extents and leave that map.
//
// The jobs in flight for one file never overlap, so they may be committed in any order. Bytes that
// a program overwrites meanwhile stay dirty until their older version is committed.
//
// A job that fails loses the file's uncommitted bytes (write_lost.go). The exception is a file with
// pages from a mapping, on a full cluster: its bytes become dirty again, while all such files
// together have at most three quarters of the memory for dirty data (write_mapped.go). They are
// lost after all if another mount changes the file's content meanwhile. To tell that, the file
// learns of each new version of its record (NoteVersion), whatever the metadata cache forgets.
// The pages of an open file outlive the end of a session, under the same check (write_guard.go).
//
// # Closed files
//
// Package metadata lets no change overtake the bytes of a closed file. It asks for these files
// before each change (write_closed.go), and either waits for their commit or has its next batch
// carry them. All pending bytes of a carried file must fit into that batch, and must be in flight
// at once. So a later write waits for the batch if it needs further extents, or if jobs have begun.
// Bytes that wait for room, or that the sync log has, hold no change back.
//
// # The sync log
//
// On a local volume, fsync may give a file's new bytes to the sync log (package synclog), and leave
// them dirty (write_synclog.go). The file is then logged, until a checkpoint has committed its
// bytes and ended its records. After a crash, the next mount makes the bytes of the records dirty
// again (write_replay.go). These rules keep a replay right:
//
//   - The records and the committed extents together have all bytes that fsync has confirmed. So an
//     entry has all ranges that were written since the file's last entry. If a flush has taken one
//     of them out of memory, fsync makes a commit.
//   - A flush that a caller waits for ends the records of its files, and these get no new entry
//     until it returns. Truncation, holes, copies, a new mtime, a rename and the return of a lease
//     all begin with such a flush. So a replay undoes none of them.
//   - A background flush ends no record. A replay may thus replace bytes that no fsync has
//     confirmed, with the confirmed ones.
//   - The bytes of a logged file wait for room, and outlive the session. They are lost writes only
//     if no commit can ever take them, as in a file with damaged extents. A file has few of them: a
//     write that would not fit into the next entry ends the records first.
//
// # Reading
//
// A read takes dirty bytes first, then bytes in flight, then extents (read.go). The order matters,
// because a commit moves bytes from the second source to the third.
//
// Blocks are fetched in segments of up to 1 MiB and opened in place. A segment stays cached until
// the kernel has received all of it (read_cache.go). A read that needs a block which is being
// fetched waits for that fetch. Adjacent segments form a span, which takes one request
// (read_spans.go). A chunk's bytes never change, so the cache is never stale. A far mount also
// caches the small files that it has written, and sends them early (write_far.go).
//
// Large sequential reads of a replica on this machine need neither cache nor prefetch: their blocks
// are opened straight into the caller's buffer (read_stream.go). After any failure, the read takes
// the usual way.
//
// # Prefetch
//
// Sequential, strided and dense reads prefetch in their file (read_ahead.go). A sequential prefetch
// grows with the bytes that the program has read, because many programs want only a file's start.
// Package metadata chooses the small files to prefetch. Their segments wait in a queue
// (read_queue.go), as do all prefetched segments of a far mount. Rate and round trip decide how
// many are in flight (line.go). The line carries stored bytes, so a far reader of compressed files
// looks further ahead.
//
//   - A queued segment is part of the cache. So it counts against the limit, may be evicted, and is
//     not fetched twice.
//   - A read goes first. It takes its segments out of the queue, and has its own slots for
//     requests.
//   - A span gets one try. If that fails, each read fetches its own segments, and gets only their
//     errors.
//
// A near mount sends its requests at once, so they arrive in any order. To keep a rotating disk's
// head in place, neighbouring spans form a sweep (client.WithSweep), and a sequential prefetch
// stops at the end of a full chunk.
//
// # Memory
//
// Half of Config.MemoryLimit is for dirty data and data in flight; Write waits while its party
// has its share of that half (write_budget.go, package shares). A quarter is for the cache,
// including prefetched data. An eighth is for free buffers that await reuse, and an eighth for the
// sealed bytes of streamed reads. The requests being handled, one or two from the kernel, can
// exceed each limit. While the segments in use exceed the cache's limit by half, reads wait and
// nothing is prefetched. An ending mount takes all dirty pages of mappings (WithOverdraft).
//
// With Config.Shared, dirty data lies outside Go's heap, where the next process finds it
// (inherit.go). The next process also finds a copy of the lost bytes that are not saved yet.
//
// # Slow lines
//
// A mount returns a write lease only after a flush, and another mount waits meanwhile. So Write
// also waits while the unsent bytes exceed what the line sends in 3 s and four round trips
// (write_meter.go). The rate is that of the commits, during the time in which many bytes are in
// flight. It thus includes replicas, the servers' disks, and other users of the line. Small flushes
// show only the latency, and do not count. On a fast line, the limit is the memory for dirty data.
//
// Flushes shrink with the limit: a piece has at most half of it, and a commit begins at a quarter.
// So one part travels while another one is committed. A write is never split, and may exceed the
// limit; 1 MiB takes 4 s at 2 Mbit/s.
//
//   - A recall. Later writes would share the line with the flush, and could make it several times
//     as long. So the 3 s shrink to a quarter, until a moment after the flush: the other mount's
//     program may need a further lease.
//   - The start. A short round trip proves no fast line, so the limit begins at 1 MiB. The first
//     commit gives a rate. A fast line reaches the full limit with that commit or the next one.
//   - A far, fast line. The limit grows with each commit while a flush takes less than its time.
//   - The line becomes faster: likewise. It becomes slower: the next commit lowers the limit. The
//     bytes that the mount has taken until then still need their time, and may cost its session.
//   - An idle time. After a minute without a load the rate is unknown again, as the machine may
//     have moved. Sleep counts.
//   - An outage. A measured limit stays, or each gap in a slow line would fill the memory. An
//     unknown one doubles each second after 10 s without a commit, so the memory absorbs writes. A
//     line below 0.5 Mbit/s looks the same until its first commit.
//   - A full cluster counts as an outage. Pages that wait for room do not count as unsent.
//   - Servers that need over 3 s for each commit look like a slow line, and get small commits.
//   - Small files and compression. The limit counts memory, of which the line carries only a part.
//     The next bytes may save nothing, so a job counts with at most three times that part.
//   - A commit that waits for further jobs shows no slow line; see estimateSendTime.
//   - Small writes beside an upload get an eighth of the limit more, so editors and logs go on.
//   - Several parties. A party with less than an eighth of the limit does not wait for the others.
//   - Compaction and salvage neither count nor wait. They lower the rate that programs get.
//   - A takeover. The rate is unknown, and the inherited bytes count and measure it.
//
// # Goroutines and locks
//
// Run flushes in the background, and has a goroutine for checkpoints. Each span that is being
// fetched has a goroutine. Close waits for these goroutines and for those of chunkio. Lock order:
// the turn of checkpoints, file.mu, then Data.mu, budget.mu, sendMeter.mu, cache.mu, or the lock of
// the Writer, of the sync log or of Config.Losses.
// prefetchQueue.mu comes before cache.mu. No mutex is held over a request.
package filedata
