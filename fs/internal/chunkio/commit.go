package chunkio

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Limits for the bytes of one chunk that the masters keep as redo. A sync of the replicas delays
// the commits that run beside it. So the sync starts late, at syncRedoAt, but leaves room for those
// commits, up to mostRedo.
const (
	syncRedoAt = lcfs.MaxRedoChunk * 7 / 16
	mostRedo   = lcfs.MaxRedoChunk * 15 / 16
)

// syncResult says that all replicas have the first length bytes.
type syncResult struct {
	length   uint32
	root     lcfs.Hash
	receipts [][]byte
}

// isRedoSyncDue reports whether the replicas should now sync the bytes that the masters keep as
// redo: once a second, or when the redo has grown large.
func (c *chunk) isRedoSyncDue() bool {
	if c.syncing || c.synced != nil || c.syncedTo >= c.length {
		return false
	}
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return c.syncRedo || c.length-max(c.syncedTo, lcfs.ChunkHeaderSize) > syncRedoAt
}

// startRedoSync has the replicas sync the committed bytes while further commits go on. The next
// commit reports the sync to the masters.
func (c *chunk) startRedoSync() *failure {
	if f := c.sendSealed(); f != nil {
		return f
	}
	c.w.mu.Lock()
	c.syncRedo = false
	c.w.mu.Unlock()
	c.syncing = true
	s := &syncResult{length: c.length, root: c.root}
	go func() {
		var err error
		s.receipts, err = c.chain.Sync(c.w.ctx, s.length, s.root)
		c.results <- func() *failure {
			c.syncing = false
			if err != nil {
				return &failure{writing, err}
			}
			if s.length > c.syncedTo {
				c.synced = s
			}
			return nil
		}
	}()
	return nil
}

// carriesRedo reports whether the next commit carries its sealed bytes as redo. It does so for a
// small batch that a caller waits for. The replicas get and sync the bytes later.
func (c *chunk) carriesRedo() bool {
	synced := max(c.syncedTo, lcfs.ChunkHeaderSize)
	if c.synced != nil {
		synced = c.synced.length
	}
	b := &c.batch
	return b.wait && b.size <= lcfs.MaxRedoCommand && b.cost+int(b.size) <= maxCost+lcfs.MaxRedoCommand/2 &&
		c.tail-synced <= mostRedo
}

// startCommit starts the commit of all sealed jobs. The chunk can seal further jobs meanwhile.
func (c *chunk) startCommit() *failure {
	c.hashSealed()
	commit := &meta.ChunkCommit{Chunk: c.id, Old: c.length, Length: c.tail, Root: c.tree.Root()}
	commit.MAC = c.keys.CommitMAC(c.header, int64(c.tail), commit.Root)
	if c.carriesRedo() {
		commit.RedoOff, commit.Redo = max(c.length, lcfs.ChunkHeaderSize), c.batch.redo
	} else if f := c.sendSealed(); f != nil {
		return f
	}
	if s := c.synced; s != nil {
		commit.Synced, commit.SyncedRoot, commit.Receipts = s.length, s.root, s.receipts
		c.synced = nil
	}
	b := c.batch
	c.batch, b.previous = batch{}, c.lastDeferred
	c.syncAndCommit(b, commit)
	return nil
}

// syncAndCommit starts a commit. If the commit has new bytes and does not carry them as redo, the
// replicas sync them first.
func (c *chunk) syncAndCommit(b batch, commit *meta.ChunkCommit) {
	c.busy = true
	if err := c.w.cfg.Fault.At("chunkio.commit"); err != nil {
		c.handleCommitResult(b, commit, &failure{committing, err})
		return
	}
	if commit.Redo != nil || commit.Length == commit.Old {
		c.unsent = c.submitCommit(b, commit)
		return
	}
	go func() {
		step := c.beginStep(waits.Chunkservers)
		receipts, err := c.chain.Sync(c.w.ctx, commit.Length, commit.Root)
		step.End()
		if err != nil {
			c.handleCommitResult(b, commit, &failure{writing, err})
			return
		}
		commit.Synced, commit.SyncedRoot, commit.Receipts = commit.Length, commit.Root, receipts
		c.submitCommit(b, commit)(false)
	}()
}

// submitCommit passes a batch to the Committer. send works as in Starter.
func (c *chunk) submitCommit(b batch, commit *meta.ChunkCommit) (send func(attend bool)) {
	updates, chunks := b.fileUpdates(c.w.cfg.BlockSize), []meta.ChunkCommit{*commit}
	step := c.beginStep(waits.Masters)
	ctx := step.Context(c.w.ctx)
	done := func(err error) {
		step.End()
		if deferred, ok := err.(Deferred); ok {
			b.result, err = deferred.Result, nil
		}
		if err != nil {
			c.handleCommitResult(b, commit, &failure{committing, err})
		} else {
			c.handleCommitResult(b, commit, nil)
		}
	}
	if s, ok := c.w.cfg.Commits.(Starter); ok {
		return s.Start(context.WithValue(ctx, previousKey{}, b.previous), updates, chunks, done)
	}
	return func(bool) { go func() { done(c.w.cfg.Commits.Commit(ctx, updates, chunks)) }() }
}

// takeUnsentCommit returns the function that sends the commit started while turn was held. Without
// such a commit, the function does nothing.
func (c *chunk) takeUnsentCommit() (send func(attend bool)) {
	send, c.unsent = c.unsent, nil
	if send == nil {
		return func(bool) {}
	}
	return send
}

// handleCommitResult handles the outcome of a commit. It leaves the work to the chunk's goroutine
// only if the commit failed or turn is taken.
func (c *chunk) handleCommitResult(b batch, commit *meta.ChunkCommit, f *failure) {
	if f == nil && c.turn.TryLock() {
		c.finishCommit(b, commit, nil)
		c.releaseTurn()
		return
	}
	c.results <- func() *failure { return c.finishCommit(b, commit, f) }
}

// fileUpdates returns one FileUpdate for each file, and a separate one for each job that appends or
// reseals.
func (b *batch) fileUpdates(blockSize int) []FileUpdate {
	updates := make([]FileUpdate, 0, len(b.jobs))
	at := make(map[lcfs.Ino]int, len(b.jobs))
	for _, j := range b.jobs {
		if j.Stored != nil {
			continue
		}
		last := j.extents[len(j.extents)-1]
		end := last.Off + int64(last.Len)
		i, ok := at[j.Ino]
		if !ok || j.Append || updates[i].Append || j.Instead != nil || updates[i].Instead != nil ||
			j.Overtaken != nil || updates[i].Overtaken != nil {
			at[j.Ino] = len(updates)
			updates = append(updates, FileUpdate{Ino: j.Ino, Extents: j.extents, Size: end, Mtime: j.Mtime,
				Session: j.session, Append: j.Append, Note: j.Note, Instead: j.Instead, Overtaken: j.Overtaken})
			continue
		}
		update := &updates[i]
		update.Extents = append(update.Extents, j.extents...)
		update.Size, update.Mtime = max(update.Size, end), max(update.Mtime, j.Mtime)
		update.Session = min(update.Session, j.session)
	}
	for i := range updates {
		updates[i].Extents = sortAndJoin(updates[i].Extents, blockSize)
	}
	return updates
}

// sortAndJoin sorts extents and joins those that continue one another, in place.
func sortAndJoin(extents []meta.Extent, blockSize int) []meta.Extent {
	slices.SortFunc(extents, func(a, b meta.Extent) int { return cmp.Compare(a.Off, b.Off) })
	out := extents[:1]
	for _, e := range extents[1:] {
		if j, ok := JoinExtents(out[len(out)-1], e, blockSize); ok {
			out[len(out)-1] = j
		} else {
			out = append(out, e)
		}
	}
	return out
}

// finishCommit applies the result of a commit. After a failure, it puts the jobs back into the
// batch.
func (c *chunk) finishCommit(b batch, commit *meta.ChunkCommit, f *failure) *failure {
	c.busy = false
	if f != nil && commit.Redo != nil && lcfs.KindOf(f.err) == lcfs.Limit {
		// the masters have no room for more redo
		commit.RedoOff, commit.Redo = 0, nil
		if f = c.sendSealed(); f == nil {
			c.syncAndCommit(b, commit)
			return nil
		}
	}
	if f != nil {
		b.blameJobs(f)
		c.batch.jobs = append(b.jobs, c.batch.jobs...)
		return f
	}
	c.length, c.root, c.used = commit.Length, commit.Root, time.Now()
	c.syncedTo, c.spareRedo = max(c.syncedTo, commit.Synced), b.redo
	if c.synced != nil && c.synced.length <= c.syncedTo { // this commit reported a later sync
		c.synced = nil
	}
	if b.result != nil {
		c.w.noteCommit(c, 0)
		ended := make(chan struct{})
		c.lastDeferred = ended
		c.w.wg.Go(func() {
			defer close(ended)
			c.awaitUpdates(b)
			if b.previous != nil {
				<-b.previous
			}
		})
	} else {
		c.finishJobs(b)
	}
	return nil
}

// blameJobs makes each job try alone, or fail, if the masters have refused the content of a commit.
func (b *batch) blameJobs(f *failure) {
	if f.stage == committing && !slices.Contains(blamelessKinds, lcfs.KindOf(f.err)) {
		for _, j := range b.jobs {
			j.refused, j.alone = j.alone, true
		}
	}
}

// finishJobs reports the jobs of a batch as committed.
func (c *chunk) finishJobs(b batch) {
	c.w.noteCommit(c, len(b.jobs))
	for _, j := range b.jobs {
		if j.Stored != nil {
			*j.Stored = j.extents[0]
		}
		j.Done(nil)
	}
}

// awaitUpdates ends the jobs of a Deferred commit, without turn. They count as the chunk's jobs
// until then, as the masters erase a closed chunk that no file uses.
func (c *chunk) awaitUpdates(b batch) {
	f := &failure{stage: committing}
	select {
	case f.err = <-b.result:
	case <-c.w.ctx.Done():
		f.err = lcfs.E("commit", lcfs.Interrupted, c.w.ctx.Err())
	}
	if f.err == nil {
		c.finishJobs(b)
		c.wakeUp() // a retired chunk may be done now
		return
	}
	b.blameJobs(f)
	c.w.mu.Lock()
	c.jobs -= len(b.jobs)
	c.w.retireChunk(c)
	c.w.mu.Unlock()
	c.w.noteFailure(c, f.err)
	jobs := make([]*Job, len(b.jobs))
	for i, j := range b.jobs {
		jobs[i] = j.Job
	}
	c.w.retryJobs(jobs, f)
}

// stage is the step at which a chunk failed.
type stage int

const (
	opening    stage = iota // the master or the keys refused
	writing                 // a server failed
	committing              // the masters refused the commit
)

type failure struct {
	stage stage
	err   error
}

// close closes the chunk. After a failure, it moves all uncommitted jobs to other chunks.
func (c *chunk) close(f *failure) {
	if f == nil {
		f = c.sendSealed()
	}
	if c.chain != nil {
		c.chain.Close()
	}
	for c.busy || c.syncing { // the committed length is certain only after these have finished
		if again := (<-c.results)(); f == nil {
			f = again
		}
		c.takeUnsentCommit()(false)
	}
	c.w.mu.Lock()
	c.w.retireChunk(c)
	jobs := make([]*Job, 0, c.jobs)
	for _, p := range c.batch.jobs {
		jobs = append(jobs, p.Job)
	}
	jobs = append(jobs, c.queue...)
	c.w.mu.Unlock()
	if f == nil {
		c.closeAtMaster(nil)
		return
	}
	if c.w.ctx.Err() == nil {
		c.w.cfg.Log.Warn("chunk given up", "chunk", c.id, "jobs", len(jobs), "err", f.err)
	}
	suspects := c.w.noteFailure(c, f.err)
	c.w.retryJobs(jobs, f)
	c.closeAtMaster(suspects)
}

// blamelessKinds lists the kinds of refusal that do not blame the content of a commit.
var blamelessKinds = []lcfs.Kind{lcfs.ChunkClosed, lcfs.NoSpace, lcfs.Unavailable, lcfs.Unknown}

// retryJobs moves jobs to other chunks, and fails the jobs that cannot succeed.
func (w *Writer) retryJobs(jobs []*Job, f *failure) {
	var retry []*Job
	now, kind := time.Now(), lcfs.KindOf(f.err)
	w.mu.Lock()
	comes := f.stage == opening && kind == lcfs.Busy
	if comes {
		w.full = time.Time{}
	} else if kind == lcfs.NoSpace && w.full.IsZero() {
		w.full = now
	}
	full := w.full
	// one full server proves nothing, so a failed write counts only the second time
	hasFailedBefore := slices.ContainsFunc(jobs, func(j *Job) bool { return !j.full.IsZero() })
	isFull := kind == lcfs.NoSpace && (f.stage != writing || hasFailedBefore)
	isForProgram := slices.ContainsFunc(jobs, func(j *Job) bool { return j.Instead == nil })
	if isForProgram && (comes || isFull) {
		w.noRoomAt = now
	}
	w.mu.Unlock()
	for _, j := range jobs {
		j.again = true
		lost := w.ctx.Err() != nil || kind == lcfs.Fenced || j.refused
		if comes { // room is being freed: the job's wait for room starts again
			j.full = time.Time{}
		}
		switch {
		case lost:
		case kind == lcfs.NoSpace:
			if j.full.IsZero() {
				j.full = now
			}
			lost = now.Sub(full) > w.cfg.Full || now.Sub(j.full) > w.cfg.Full
		case f.stage == opening:
			lost = kind != lcfs.Unavailable && kind != lcfs.Unknown && kind != lcfs.Busy && kind != lcfs.Limit
		}
		if lost {
			j.Done(f.err)
		} else {
			retry = append(retry, j)
		}
	}
	if len(retry) > 0 {
		w.assignJobs(retry...)
	}
}

// blamedServers returns the servers that an error blames.
func blamedServers(err error) (servers []lcfs.ServerID) {
	for {
		var e *lcfs.Error
		if !errors.As(err, &e) {
			return servers
		}
		if e.Server != "" && !slices.Contains(servers, e.Server) {
			servers = append(servers, e.Server)
		}
		err = e.Err
	}
}
