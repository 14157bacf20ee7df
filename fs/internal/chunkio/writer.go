package chunkio

import (
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/slots"
)

const (
	maxOpen = 6 // with more open chunks than this, large files share chunks
	// another file may take over a file's own chunk after this long without a job
	adoptAfter = 100 * time.Millisecond
	idleLife   = 2 * time.Minute  // a chunk is closed after this long without a job
	maxLife    = 45 * time.Minute // age limit of an open chunk: its capabilities last an hour
	// how long a failed server is avoided, if there are others: each failure can cost 15 s and more
	avoidFor   = time.Minute
	maxBackoff = time.Second // longest wait before a chunk is opened after failures
)

// MaxJob is the most plaintext that one job may have, in bytes.
const MaxJob = 16 << 20

// Run is a contiguous piece of a file's content that lies within one window.
type Run struct {
	Off      int64
	Parts    [][]byte // plaintext; none is empty
	Compress Compress
}

// Compress says whether the Writer compresses a run.
type Compress uint8

// The values of Compress.
const (
	Never Compress = iota
	Later          // the run stays plain, and its extent gets meta.FlagMayCompress
	// Now may turn the run into several extents; the plain ones are as with Later. It needs the
	// block size lcfs.BlockSize, and no Job.Stored.
	Now
)

// CompressOf returns the value with which the bytes of an extent keep their form.
func CompressOf(e *meta.Extent) Compress {
	switch {
	case e.Codec != 0:
		return Now
	case e.Flags == meta.FlagMayCompress:
		return Later
	}
	return Never
}

// Job is dirty data of one file that goes into one chunk and into one commit. The Writer reads Runs
// until it calls Done; the caller must not change them before.
type Job struct {
	Ino     lcfs.Ino
	FID     lcfs.FID
	Runs    []Run // ascending, disjoint, at least one and at most 2,000
	Mtime   int64
	Append  bool           // as in FileUpdate
	Note    *handover.Note // as in FileUpdate
	Instead []meta.Extent  // as in FileUpdate
	Group   Group          // if Instead is set
	Stored  *meta.Extent   // not nil: gets the extent of the only run before Done, and no file changes
	Extents []meta.Extent  // not nil: gets the extents of the runs before Done
	Own     bool           // large or part of something large: goes into a chunk of the file's own
	Later   bool           // more jobs follow: the commit may wait for them, or for Hurry

	Overtaken func(isGone bool) bool // as in FileUpdate
	Class     lcfs.StorageClass      // of the file's project; jobs of different classes share no chunk
	// Wait says that a caller waits for the job. If the job is small, the commit carries its bytes
	// as redo, and the replicas sync afterwards.
	Wait   bool
	Synced bool // the caller is a program's fsync
	Attend bool // the caller calls Writer.Attend next
	// Done is called once, when the data is durable and committed, or lost for good. Write never
	// calls it; the goroutine that does holds no lock of a caller. Done must not block.
	Done func(error)

	session uint64    // the session in which the job was written
	size    int64     // sealed size
	pieces  []piece   // nil unless the job has passed compressJob
	plain   int64     // the sealed size without compression
	queued  bool      // the job has passed startCompressing
	hurries uint64    // Writer.hurries at that time
	again   bool      // was in a chunk that failed
	alone   bool      // was refused together with others
	refused bool      // was refused alone
	full    time.Time // when the job first found no room
}

// spare is the owner of a chunk that no file has taken yet. Owner 0 has the chunk that small files
// share.
const spare = lcfs.Ino(1<<64 - 1)

// Group sorts the bytes that are sealed again by the way in which they will become garbage. Each
// group has its own chunk. Otherwise bytes that last would move whenever their neighbours have
// gone, and each snapshot would keep a copy of them.
type Group uint8

// The values of Group.
const (
	AnyGroup Group = iota // room is short, or the bytes should fill one chunk
	Lasting               // files and large pieces, which go when a program deletes them
	Pieces                // small pieces of files that programs overwrite
	Joined                // runs of such files, which go at their next join
)

// owner returns the owner of the group's chunk.
func (g Group) owner() lcfs.Ino { return spare - 1 - lcfs.Ino(g) }

// Writer puts jobs into open chunks. Writer is safe for concurrent use.
type Writer struct {
	cfg  Config
	ctx  context.Context // ends with Close
	stop context.CancelFunc
	wg   sync.WaitGroup

	compressors chan struct{} // has an element for each job that is being compressed

	mu       sync.Mutex
	chunks   []*chunk             // the chunks that take jobs; guarded by mu
	avoid    map[string]time.Time // servers that failed; guarded by mu
	failures int                  // chunks given up since the last commit; guarded by mu
	full     time.Time            // since when there has been no room; guarded by mu
	noRoomAt time.Time            // see LacksRoom; guarded by mu
	progress uint64               // see Progress; guarded by mu
	hurries  uint64               // counts the calls of CommitSoon; guarded by mu
	// see queueForCompression: each channel is closed when the latest job of its line has a chunk;
	// guarded by mu
	compressing map[lcfs.Ino]chan struct{}
}

// NewWriter returns a Writer. It opens chunks and starts goroutines only when jobs need them; Close
// ends them.
func NewWriter(cfg Config) *Writer {
	w := &Writer{cfg: cfg.withDefaults(), avoid: map[string]time.Time{},
		compressors: make(chan struct{}, slots.Workers()), compressing: map[lcfs.Ino]chan struct{}{}}
	w.ctx, w.stop = context.WithCancel(context.Background())
	return w
}

// Close fails all uncommitted jobs with Kind Interrupted, and waits for all goroutines. Open chunks
// stay open until the session ends.
func (w *Writer) Close() {
	w.mu.Lock() // so that assignJobs starts no chunk after the wait has begun
	w.stop()
	w.mu.Unlock()
	w.wg.Wait()
}

// Write queues a job and never blocks. The caller must bound the data in flight.
func (w *Writer) Write(j *Job) {
	j.session = w.cfg.Commits.Session()
	for _, r := range j.Runs {
		j.size += int64(Blocks{Plain: int(lengthOf(r.Parts))}.StoredSize(w.cfg.BlockSize))
	}
	if j.plain = j.size; !w.queueForCompression(j) {
		w.assignJobs(j)
	}
}

func lengthOf(parts [][]byte) (n int64) {
	for _, p := range parts {
		n += int64(len(p))
	}
	return n
}

func (w *Writer) assignJobs(jobs ...*Job) {
	w.mu.Lock()
	closed := w.ctx.Err()
	for _, j := range jobs {
		if closed != nil {
			break
		}
		c := w.pickChunk(j)
		c.queue = append(c.queue, j)
		c.room -= j.size
		c.jobs++
		c.hurry = c.hurry || !j.Later || j.again || j.queued && j.hurries != w.hurries
		if j.Attend && !j.again {
			c.awaitsCaller = true
		} else {
			c.wakeUp()
		}
		if j.Own && c.room < lcfs.MaxChunkSize/2 && w.findChunk(spare, j.Class) == nil {
			w.startChunk(spare, j.Class)
		}
	}
	w.mu.Unlock()
	if closed != nil {
		go func() { // the caller may hold locks that Done needs
			for _, j := range jobs {
				j.Done(lcfs.E("write chunk", lcfs.Interrupted, closed))
			}
		}()
	}
}

// Attend starts to commit the jobs that have Job.Attend set. It does the quick steps in the
// caller's goroutine, which is about to wait anyway, so that no other goroutine has to wake. The
// caller must hold no locks.
func (w *Writer) Attend() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		i := slices.IndexFunc(w.chunks, func(c *chunk) bool { return c.awaitsCaller })
		if i < 0 {
			return
		}
		c := w.chunks[i]
		c.awaitsCaller = false
		w.mu.Unlock()
		c.doQuickWork()
		w.mu.Lock()
	}
}

// pickChunk finds the chunk for a job. The caller holds mu.
func (w *Writer) pickChunk(j *Job) *chunk {
	var owner lcfs.Ino
	if j.Own {
		owner = j.Ino
	} else if j.Instead != nil {
		owner, j.Class = w.chooseGroupChunk(j)
	}
	if c := w.findChunk(owner, j.Class); c != nil {
		// A window of a large file begins a new chunk, so that it becomes a single extent.
		// Compressed windows share a chunk, which would be small otherwise.
		at := j.Runs[0].Off
		border := j.Own && at > 0 && at%lcfs.WindowSize == 0 && !j.Append && c.room < chunkRoom-(1<<20) &&
			w.full.IsZero() && j.size == j.plain
		if c.room >= j.size && !border {
			return c
		}
		w.retireChunk(c)
	}
	if c := w.roomiestChunkIfFull(j); c != nil && j.Instead == nil {
		return c
	}
	if !j.Own {
		return w.startChunk(owner, j.Class)
	}
	var other *chunk
	for _, c := range slices.Clone(w.chunks) {
		switch {
		case c.owner == 0 || c.compacts || c.class != j.Class:
		case c.room < j.size:
			if c.jobs == 0 {
				w.retireChunk(c)
			}
		case c.owner == spare || c.jobs == 0 && (len(w.chunks) > maxOpen || time.Since(c.lastCommit) > adoptAfter):
			c.owner = owner
			return c
		case other == nil || c.room > other.room:
			other = c
		}
	}
	if other != nil && len(w.chunks) > maxOpen {
		return other
	}
	return w.startChunk(owner, j.Class)
}

// chooseGroupChunk returns the owner and the class of the chunk for bytes that are sealed again.
// Where room is short, any such chunk with enough replicas will do. The caller holds mu.
func (w *Writer) chooseGroupChunk(j *Job) (lcfs.Ino, lcfs.StorageClass) {
	if j.Group == AnyGroup || !w.full.IsZero() {
		for _, c := range w.chunks {
			if c.compacts && c.class.Replicas == j.Class.Replicas {
				return c.owner, c.class
			}
		}
	}
	return j.Group.owner(), j.Class
}

// findChunk returns the chunk of an owner for a class, or nil. The caller holds mu.
func (w *Writer) findChunk(owner lcfs.Ino, class lcfs.StorageClass) *chunk {
	for _, c := range w.chunks {
		if c.owner == owner && c.class == class {
			return c
		}
	}
	return nil
}

// roomiestChunkIfFull returns the open chunk with the most room, regardless of its owner, if the
// cluster has no room for a new chunk. The chunk has the job's number of replicas. The call also
// closes nearly full chunks, because only closed chunks can be compacted. The caller holds mu.
func (w *Writer) roomiestChunkIfFull(j *Job) (most *chunk) {
	if w.full.IsZero() {
		return nil
	}
	for _, c := range slices.Clone(w.chunks) {
		switch {
		case !c.isOpen || c.compacts:
		case c.room < chunkRoom/16 && c.jobs == 0:
			w.retireChunk(c)
		case c.class.Replicas == j.Class.Replicas && c.room >= j.size && (most == nil || c.room > most.room):
			most = c
		}
	}
	return most
}

// startChunk starts a chunk. The caller holds mu.
func (w *Writer) startChunk(owner lcfs.Ino, class lcfs.StorageClass) *chunk {
	now := time.Now()
	isGroup := owner >= Joined.owner() && owner != spare
	c := &chunk{w: w, owner: owner, compacts: isGroup, class: class, room: chunkRoom,
		opened: now, lastCommit: now, wake: make(chan struct{}, 1), results: make(chan func() *failure, 2)}
	w.chunks = append(w.chunks, c)
	w.wg.Add(1)
	go c.run()
	return c
}

// retireChunk takes a chunk out of use; it ends when its jobs are done. The caller holds mu.
func (w *Writer) retireChunk(c *chunk) {
	if i := slices.Index(w.chunks, c); i >= 0 {
		w.chunks = slices.Delete(w.chunks, i, i+1)
	}
	c.retired = true
	c.wakeUp()
}

// RetireChunks sends later jobs to new chunks. Call it when the session has ended: the session's
// chunks end with it, because the servers end their chains. These servers are healthy, so the
// Writer does not avoid them.
func (w *Writer) RetireChunks() {
	w.forEachChunk(func(c *chunk) {
		c.sessionEnded = true
		w.retireChunk(c)
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.avoid)
}

// CloseChunks sends later jobs to new chunks, and closes each open chunk after its last job.
func (w *Writer) CloseChunks() { w.forEachChunk(w.retireChunk) }

// NoteDeletion tells the Writer that a file was deleted. If the cluster was full, it may soon have
// room, so later jobs wait for room for the whole of Config.Full again.
func (w *Writer) NoteDeletion() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.full.IsZero() {
		w.full, w.failures = time.Time{}, 0
	}
}

// CommitSoon commits all jobs written so far as soon as possible.
func (w *Writer) CommitSoon() {
	w.mu.Lock()
	w.hurries++ // for the jobs that are being compressed
	w.mu.Unlock()
	w.forEachChunk(func(c *chunk) { c.hurry = true })
}

// SyncRedo makes the replicas sync the bytes that the masters still hold as redo, and closes idle
// or old chunks. Call it every second.
func (w *Writer) SyncRedo() {
	w.forEachChunk(func(c *chunk) {
		c.syncRedo = true
		if c.jobs == 0 && time.Since(c.lastCommit) > idleLife || time.Since(c.opened) > maxLife {
			w.retireChunk(c)
		}
	})
}

func (w *Writer) forEachChunk(f func(*chunk)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range slices.Clone(w.chunks) {
		f(c)
		c.wakeUp()
	}
}

// Progress returns a number that grows with each committed job. On a slow line a commit is rare, so
// appends count too, except after a failure: these may repeat for ever.
func (w *Writer) Progress() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.progress
}

// LacksRoom reports whether the last try to store a program's bytes has found no room, a moment
// ago.
func (w *Writer) LacksRoom() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.noRoomAt) < 2*maxBackoff
}

// causeOfBackoff returns the reason for the pause before a new chunk.
func (w *Writer) causeOfBackoff() waits.Cause {
	if w.LacksRoom() {
		return waits.Space
	}
	return waits.Chunkservers
}

// noteAppend is called after each append.
func (w *Writer) noteAppend() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failures == 0 {
		w.progress++
	}
}

// noteCommit is called after each commit.
func (w *Writer) noteCommit(c *chunk, jobs int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures, w.full, w.noRoomAt = 0, time.Time{}, time.Time{}
	w.progress += uint64(jobs)
	c.jobs -= jobs
	c.lastCommit = time.Now()
}

// noteFailure records that c has failed with err, and returns the servers to blame. New chunks
// avoid these servers. They avoid a full server, too, but it gets no blame: the leader would soon
// leave it out like a broken one, and give the chunks too few replicas.
func (w *Writer) noteFailure(c *chunk, err error) (servers []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures++
	if c.sessionEnded {
		return nil
	}
	for _, s := range blamedServers(err) {
		servers = append(servers, string(s))
	}
	for _, s := range servers {
		w.avoid[s] = time.Now()
	}
	if lcfs.KindOf(err) == lcfs.NoSpace {
		return nil
	}
	return servers
}

// avoidListAndBackoff returns the servers that failed recently, and how long to wait before opening
// the next chunk.
func (w *Writer) avoidListAndBackoff() (servers []string, wait time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s, at := range w.avoid {
		if time.Since(at) > avoidFor {
			delete(w.avoid, s)
			continue
		}
		servers = append(servers, s)
	}
	slices.Sort(servers)
	if w.failures > 1 {
		wait = min(10*time.Millisecond<<min(w.failures, 10), maxBackoff)
	}
	return servers, wait
}
