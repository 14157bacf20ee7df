package chunkio

import (
	"context"
	"sync"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
)

const (
	chunkRoom   = lcfs.MaxChunkSize - lcfs.ChunkHeaderSize
	frameBlocks = 15 // blocks sealed, hashed and sent together: as many as fit in lcfs.MaxAppend
	// limit for the estimated bytes of one commit, redo included; a command may have
	// lcfs.MaxCommand
	maxCost = 180 << 10
	// Bytes that a commit has carried as redo go to the replicas when more have gathered, or when
	// the chunk has been idle for sendAfter. While commits follow one another, the chunk's
	// goroutine checks for idleness less and less often, up to maxIdleCheck apart: each check wakes
	// a thread.
	sendAfter    = 2 * time.Millisecond
	maxIdleCheck = 32 * time.Millisecond
	// bytes; merkle.Tree.WriteSmall is faster up to here
	smallWrite = 17 << 10
)

// chunk is an open chunk. The holder of turn seals, appends and starts one commit at a time. The
// holder is the chunk's goroutine or, for quick work, another goroutine in doQuickWork or
// handleCommitResult.
type chunk struct {
	w        *Writer
	compacts bool              // the chunk holds bytes that are sealed again
	class    lcfs.StorageClass // as in Job
	wake     chan struct{}
	results  chan func() *failure // outcomes of the commit and the sync in flight; run calls them
	turn     sync.Mutex           // taken before w.mu

	// Guarded by w.mu.
	owner        lcfs.Ino
	queue        []*Job
	room         int64 // bytes not yet assigned to a job
	jobs         int   // queued, appended or being committed
	awaitsCaller bool  // queue has jobs that wait for doQuickWork
	hurry        bool  // commit when the queue is empty
	syncRedo     bool  // sync the bytes that the masters hold as redo
	retired      bool  // the chunk takes no further jobs
	isOpen       bool  // the masters have opened the chunk
	sessionEnded bool  // the chunk's session has ended
	opened       time.Time
	lastCommit   time.Time // time of the last commit

	// Guarded by turn.
	header       []byte // nil: the masters opened no chunk
	id           lcfs.ChunkID
	keys         *seal.Keys
	blocks       *seal.Chunk
	chain        Chain
	tree         *merkle.Tree
	out          []byte            // sealed and not sent
	hashed       int               // bytes of out that are in the tree
	tail         uint32            // chunk offset of the end of out
	length       uint32            // committed
	root         lcfs.Hash         // covers the first length bytes
	syncedTo     uint32            // synced on all replicas, as far as the masters know
	synced       *syncResult       // a sync that the masters do not know yet
	batch        batch             // appended since the last commit began
	busy         bool              // a commit is in flight
	unsent       func(attend bool) // sends that commit; taken before the turn ends
	syncing      bool              // a sync of redo is in flight
	used         time.Time         // when the chunk last had work
	idleCheckAt  time.Time         // when the next check for idleness wakes the goroutine
	idleCheckIn  time.Duration     // the delay of that check; 0 after an idle period
	lastDeferred chan struct{}     // closed when all Deferred commits so far have ended; may be nil
	spareRedo    []byte            // buffer of a committed batch, for reuse
}

// batch holds the jobs of one commit.
type batch struct {
	jobs  []sealedJob
	cost  int    // estimated bytes of the commit without redo
	size  int64  // bytes appended
	plain int64  // the same without compression: the jobs hold that much memory
	redo  []byte // the appended bytes, while they are few enough for redo
	wait  bool   // a caller waits for one of the jobs

	result   <-chan error  // of the updates, if their commit is Deferred
	previous chan struct{} // chunk.lastDeferred when the commit began
}

type sealedJob struct {
	*Job
	extents []meta.Extent
}

func (j *Job) commitCost() int { return 400 + 80*max(len(j.Runs), len(j.pieces)) }

// LineBytes estimates how many bytes the job and its commit have put on the line. Call it in Done.
func (j *Job) LineBytes() int64 { return j.size + int64(j.commitCost()) }

func (b *batch) hasRoomFor(j *Job) bool {
	return len(b.jobs) == 0 || b.cost+j.commitCost() <= maxCost && !j.alone && !b.jobs[0].alone
}

func (c *chunk) wakeUp() { wait.Wake(c.wake) }

// run is the chunk's goroutine: it opens the chunk, works until the chunk is done or fails, and
// closes it.
func (c *chunk) run() {
	defer c.w.wg.Done()
	c.turn.Lock() // stays locked after run returns
	f := c.open()
	for f == nil && !c.isDone() {
		f = c.workOrWait()
		c.takeUnsentCommit()(false)
	}
	c.close(f)
}

func (c *chunk) open() *failure {
	avoid, backoff := c.w.avoidListAndBackoff()
	if backoff > 0 {
		step := c.beginStep(c.w.causeOfBackoff())
		_ = wait.Sleep(c.w.ctx, backoff) // Open reports the end of ctx
		step.End()
	}
	step := c.beginStep(waits.Masters)
	row, err := c.w.cfg.Master.Open(c.w.ctx, avoid, c.compacts, c.class.Replicas)
	step.End()
	if err != nil {
		return &failure{opening, err}
	}
	h, err := seal.ParseHeader(row.Header)
	if err == nil {
		c.header, c.id = row.Header[:lcfs.ChunkHeaderSize], h.Chunk
		c.keys, err = c.w.cfg.Keys(h.D, h.E)
	}
	if err == nil {
		c.blocks, err = c.keys.Chunk(h, c.w.cfg.BlockSize)
	}
	if err != nil {
		return &failure{opening, err}
	}
	if err = c.w.cfg.Fault.At("chunkio.open"); err == nil {
		ctx := c.w.ctx
		if c.compacts {
			ctx = ForUpkeep(ctx)
		}
		step := c.beginStep(waits.Chunkservers)
		c.chain, err = c.w.cfg.Servers.Open(ctx, row)
		step.End()
	}
	if err != nil {
		c.chain = nil
		return &failure{writing, err}
	}
	c.w.mu.Lock()
	c.isOpen = true
	c.w.mu.Unlock()
	c.tree = merkle.NewTree(c.w.cfg.Tree)
	c.tree.Write(c.header)
	c.tail = lcfs.ChunkHeaderSize
	c.out = make([]byte, 0, frameBlocks*(c.w.cfg.BlockSize+lcfs.BlockOverhead))
	return nil
}

// beginStep begins a wait of the chunk. It does not count if no program waits for the chunk.
func (c *chunk) beginStep(cause waits.Cause) waits.Step {
	if c.compacts {
		return waits.Step{}
	}
	return c.w.cfg.Uploads.Begin(cause)
}

// isDone reports whether a retired chunk has nothing left to do.
func (c *chunk) isDone() bool {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return c.retired && c.jobs == 0 && !c.busy && !c.syncing
}

// workOrWait does one piece of work. If there is none, it releases turn and waits.
func (c *chunk) workOrWait() *failure {
	select {
	case result := <-c.results:
		return result()
	default:
	}
	if c.isRedoSyncDue() {
		return c.startRedoSync()
	}
	if did, f := c.doNextAction(false); did {
		return f
	}
	if c.hasBytesToSend() && c.isIdle() {
		c.idleCheckIn = 0
		return c.sendSealed()
	}
	c.scheduleIdleCheck()
	c.turn.Unlock()
	var result func() *failure
	select {
	case result = <-c.results:
	case <-c.wake:
	case <-c.w.ctx.Done():
	}
	c.turn.Lock()
	if result != nil {
		return result()
	}
	if err := c.w.ctx.Err(); err != nil {
		return &failure{writing, err}
	}
	return nil
}

// doQuickWork does the quick work for a waiting caller in the caller's goroutine, so that the
// chunk's goroutine need not wake.
func (c *chunk) doQuickWork() {
	if !c.turn.TryLock() {
		c.wakeUp()
		return
	}
	for did := true; did; {
		did, _ = c.doNextAction(true)
	}
	send := c.takeUnsentCommit()
	c.releaseTurn()
	send(true) // without turn: other jobs are sealed meanwhile, and the answer needs turn
}

// releaseTurn releases turn for a holder other than the chunk's goroutine, and wakes that goroutine
// if work remains.
func (c *chunk) releaseTurn() {
	more := c.isRedoSyncDue()
	c.w.mu.Lock()
	more = more || c.retired || c.nextAction() != toRest
	c.w.mu.Unlock()
	c.scheduleIdleCheck()
	c.turn.Unlock()
	if more {
		c.wakeUp()
	}
}

// isIdle reports whether the chunk has had no work for a moment. Until then, sealed bytes and the
// news of a sync wait for the next commit, which a commit of their own would delay.
func (c *chunk) isIdle() bool { return time.Since(c.used) >= sendAfter }

// hasBytesToSend reports whether an idle chunk should send its sealed bytes. During a commit, that
// holds for a batch that is too large for redo: a slow line would be idle otherwise. The first
// commit is an exception, because a send delays its result, which the caller's limit may wait for.
func (c *chunk) hasBytesToSend() bool {
	overlaps := c.length > 0 && c.batch.size > lcfs.MaxRedoCommand
	return len(c.out) > 0 && (!c.busy || overlaps)
}

// scheduleIdleCheck schedules a wake-up at which the chunk's goroutine checks whether the chunk has
// been idle.
func (c *chunk) scheduleIdleCheck() {
	hasNews := c.synced != nil && !c.busy
	if now := time.Now(); (c.hasBytesToSend() || hasNews) && !now.Before(c.idleCheckAt) {
		c.idleCheckIn = min(max(2*c.idleCheckIn, sendAfter), maxIdleCheck)
		c.idleCheckAt = now.Add(c.idleCheckIn)
		time.AfterFunc(c.idleCheckIn, c.wakeUp)
	}
}

type action int

const (
	toRest action = iota
	toSeal
	toCommit
)

// nextAction is called with w.mu and turn held.
func (c *chunk) nextAction() action {
	empty := len(c.queue) == 0
	full := !empty && !c.batch.hasRoomFor(c.queue[0])
	some := len(c.batch.jobs) > 0
	if empty && !some {
		c.hurry = false
	}
	isWanted := empty && (c.hurry || c.retired)
	hasOnlyNews := !some && empty && c.synced != nil
	switch {
	case c.busy && (empty || full):
		return toRest
	case c.busy:
		return toSeal
	case some && (full || isWanted), some && c.batch.plain >= c.w.cfg.CommitBytes(),
		hasOnlyNews && (c.retired || c.isIdle()):
		return toCommit
	case empty:
		return toRest
	}
	return toSeal
}

// doNextAction performs the next action and reports whether there was one. With quick, it performs
// only an action that waits for no server and cannot fail.
func (c *chunk) doNextAction(quick bool) (did bool, f *failure) {
	c.w.mu.Lock()
	var j *Job
	switch what := c.nextAction(); {
	case what == toRest,
		quick && what == toSeal && c.queue[0].size > int64(cap(c.out)-len(c.out)),
		quick && what == toCommit && !c.carriesRedo():
		c.w.mu.Unlock()
		return false, nil
	case what == toSeal:
		j = c.queue[0]
		c.queue[0] = nil
		c.queue = c.queue[1:]
	case len(c.queue) == 0:
		c.hurry = false
	}
	c.w.mu.Unlock()
	if j != nil {
		return true, c.sealJob(j)
	}
	return true, c.startCommit()
}

// sealJob turns a job into blocks and extents.
func (c *chunk) sealJob(j *Job) *failure {
	c.batch.jobs = append(c.batch.jobs, sealedJob{Job: j})
	p := &c.batch.jobs[len(c.batch.jobs)-1]
	c.batch.cost += j.commitCost()
	c.batch.size, c.batch.plain = c.batch.size+j.size, c.batch.plain+j.plain
	c.batch.wait = c.batch.wait || j.Wait
	for i := range max(len(j.Runs), len(j.pieces)) {
		e, f := c.sealPiece(j.FID, j.piece(i))
		if f != nil {
			return f
		}
		p.extents = append(p.extents, e)
	}
	if j.Extents != nil {
		j.Extents = append(j.Extents[:0], p.extents...)
	}
	c.used = time.Now()
	return nil
}

// sealPiece seals a piece, and returns its extent.
func (c *chunk) sealPiece(fid lcfs.FID, p piece) (meta.Extent, *failure) {
	_, epoch := c.keys.Domain()
	b := p.blocks()
	e := meta.Extent{Off: p.off, Len: uint32(b.Plain), Chunk: c.id, Block: c.tail, Sealed: uint32(b.Plain),
		Epoch: epoch}
	if p.Slot == 0 {
		if p.mayCompress {
			e.Flags = meta.FlagMayCompress
		}
		return e, c.sealPlain(fid, p.Parts, b.Plain)
	}
	e.Codec, e.Flags = meta.CodecSlots, uint8(p.Slot/meta.SlotUnit)
	return e, c.sealSlots(fid, &p, b.Plain)
}

// makeRoom sends the sealed bytes, unless c.out has room for a further block of this size.
func (c *chunk) makeRoom(size int) *failure {
	if cap(c.out)-len(c.out) < size+lcfs.BlockOverhead {
		return c.sendSealed()
	}
	return nil
}

func (c *chunk) sealBlock(fid lcfs.FID, codec uint8, content []byte) {
	c.out = c.blocks.Seal(c.out, c.tail, fid, codec, content)
	c.tail += uint32(len(content) + lcfs.BlockOverhead)
}

// sealPlain seals the n bytes in parts as they are.
func (c *chunk) sealPlain(fid lcfs.FID, parts [][]byte, n int) *failure {
	parts, part := parts[1:], parts[0]
	for n > 0 {
		size := min(n, c.w.cfg.BlockSize)
		if f := c.makeRoom(size); f != nil {
			return f
		}
		plain := part
		if len(part) >= size {
			plain, part = part[:size], part[size:]
		} else { // gather the plaintext where its ciphertext will be
			plain = c.out[len(c.out)+8 : len(c.out)+8 : cap(c.out)]
			for len(plain) < size {
				if len(part) == 0 {
					part, parts = parts[0], parts[1:]
				}
				k := min(len(part), size-len(plain))
				plain, part = append(plain, part[:k]...), part[k:]
			}
		}
		if len(part) == 0 && len(parts) > 0 {
			part, parts = parts[0], parts[1:]
		}
		c.sealBlock(fid, 0, plain)
		n -= size
	}
	return nil
}

// hashSealed adds the newly sealed bytes to the tree, and to the redo of the next commit while the
// batch is small.
func (c *chunk) hashSealed() {
	p := c.out[c.hashed:]
	if len(p) <= smallWrite {
		c.tree.WriteSmall(p)
	} else {
		c.tree.Write(p)
	}
	if c.batch.size <= lcfs.MaxRedoCommand {
		if c.batch.redo == nil {
			c.batch.redo, c.spareRedo = c.spareRedo[:0], nil
		}
		c.batch.redo = append(c.batch.redo, p...)
	}
	c.hashed = len(c.out)
}

// sendSealed sends the sealed bytes to the replicas.
func (c *chunk) sendSealed() *failure {
	if len(c.out) == 0 {
		return nil
	}
	c.hashSealed()
	defer c.beginStep(waits.Chunkservers).End()
	err := c.w.cfg.Fault.At("chunkio.append")
	off := c.tail - uint32(len(c.out))
	if taker, ok := c.chain.(Taker); err == nil && ok {
		c.out, err = taker.HandOver(off, c.out, c.tree)
	} else if err == nil {
		err = c.chain.AppendHashed(off, c.out, c.tree.Root())
	}
	c.out, c.hashed = c.out[:0], 0
	if err != nil {
		return &failure{writing, err}
	}
	c.w.noteAppend()
	return nil
}

// closeAtMaster closes the chunk at its committed length. If the request fails, the masters close
// the chunk later by themselves.
func (c *chunk) closeAtMaster(suspects []string) {
	if c.header == nil || c.w.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.w.ctx, time.Minute)
	defer cancel()
	err := c.w.cfg.Fault.At("chunkio.close")
	if err == nil {
		err = c.w.cfg.Master.CloseChunk(ctx, c.id, suspects)
	}
	if err != nil {
		c.w.cfg.Log.Warn("chunk left open", "chunk", c.id, "err", err)
	}
}
