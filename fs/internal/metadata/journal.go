package metadata

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/interrupt"
	"lcfs/fs/internal/losses"
	"lcfs/internal/handover"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// journal holds the pending changes and sends them in the order in which they were made. It is
// guarded by DB.mu, which callers hold for all methods except run and handleAnswer.
type journal struct {
	cache  *cache
	master Master
	losses *losses.Log
	log    *slog.Logger
	fault  *fault.Set
	shared *handover.Memory // nil: no process takes over
	wake   chan struct{}    // signals that the next batch has a change

	next     *batch              // unsent changes made under write leases; nil: none
	inFlight map[*batch]struct{} // sent, not answered
	sent     int                 // number of inodes that the batches in flight touch
	lost     lostBatches
	order    batchOrder
	closed   closedWork
	// the masters had little or no space for the last batch that adds rows: changes bypass the
	// journal, so that callers get the error, and no deletion is undone with a refused change
	full bool

	draft     recordDraft
	inherited inheritance
}

// mustDelayChanges reports whether new changes must wait, because too many are in flight or these
// will be refused.
func (j *journal) mustDelayChanges() bool {
	return len(j.inFlight) >= j.cache.maxInFlight || j.sent >= j.cache.maxSent || j.order.losing
}

// takesChanges reports whether changes under write leases may collect in a batch.
func (j *journal) takesChanges() bool {
	return len(j.cache.leases.held) > 0 && !j.full && !j.master.IsRoomScarce()
}

// sendBatch passes a batch to the session. by is Master.Submit or Master.Queue.
func (j *journal) sendBatch(b *batch, by func(func(lcfs.SessionID, uint64) *wire.Command, func(*wire.Result, error))) {
	j.trackInFlight(b)
	by(func(sid lcfs.SessionID, seq uint64) *wire.Command {
		cmd := b.buildCommit(j.cache, sid, seq)
		if !b.alone {
			cmd.After = j.order.appendBatch(b, seq)
		}
		j.recordCommand(b, seq, cmd)
		return cmd
	}, func(r *wire.Result, err error) { j.handleAnswer(b, r, err) })
	if b.undo == nil {
		b.dropChangeRecords()
	}
}

// trackInFlight counts a batch as in flight.
func (j *journal) trackInFlight(b *batch) {
	b.sent = j.cache.advanceClock()
	j.inFlight[b] = struct{}{}
	j.sent += len(b.touched)
	j.cache.newBytes.Add(int64(len(b.names)*cachedName + len(b.extents)*cachedExtent + b.size +
		min(len(b.touched), len(b.extents))*cachedFile))
}

// handleAnswer handles the masters' answer to a batch.
func (j *journal) handleAnswer(b *batch, r *wire.Result, err error) {
	if len(b.touched) > 0 { // a chunk reports its syncs at any time, which no test waits for
		_ = j.fault.At("journal.answered")
	}
	j.concludeBatch(b, r, err)
	if b.answered != nil {
		b.answered(b.err)
	}
}

func (j *journal) concludeBatch(b *batch, r *wire.Result, err error) {
	j.cache.mu.Lock()
	defer j.cache.mu.Unlock()
	delete(j.inFlight, b)
	j.sent -= len(b.touched)
	if j.concludeAnyCargo(b, err) {
		return
	}
	defer j.advanceCargo()
	if err == nil && len(r.GetFreed()) > 0 {
		err = j.dropFreedInodes(b, r)
	}
	if !b.alone {
		err = j.propagateRefusal(b, err)
	}
	j.full = lcfs.KindOf(err) == lcfs.NoSpace || r.GetScarce() || j.full && !b.addsRows()
	if err != nil {
		j.cache.checkRefusalRecords(r.GetRows(), b.sent) // before dropRefusedNodes drops the cached records
		j.dropRefusedNodes(b, err)
		if r.GetRows() != nil {
			// a record that fails verification is fetched again later, and reported then
			_ = j.cache.installInodes(r.Rows, b.sent, nil)
		}
		j.cache.forgotten.noteDropped(b.touched, j.cache.advanceClock())
	} else {
		for _, version := range b.versions {
			j.cache.noteVersion(version, true)
		}
	}
	for _, n := range b.touched {
		if n.batch == b {
			n.batch, n.applied = nil, j.cache.era
			n.checked = max(n.checked, b.sent)
			if n.Rec.Nlink == 0 {
				j.cache.removed = append(j.cache.removed, n)
			}
		}
		n.noteBatchAnswer(b, err, j.cache.clock)
		j.evictNames(n)
		if b.alone && n.busy == b.done {
			n.busy = nil
		}
	}
	j.reportDeferredCloses(b)
	if err != nil && !b.alone {
		j.log.Error("the masters have not taken changes, so they are undone", "err", err, "inodes", len(b.touched))
		j.recordLosses(b, err)
	}
	if err != nil {
		j.lost.add(b, err)
	}
	if lcfs.KindOf(err) != lcfs.Fenced { // after Fenced, Reset hands over the lost changes
		j.lost.deliverIfSettled(j.inFlight)
	}
	for _, m := range b.marks {
		if err == nil {
			m.note.Made(m.ino)
		} else if r == nil || lcfs.KindOf(err) == lcfs.Fenced { // no refusal: the result is lost
			m.note.Unknown()
		}
	}
	b.command.Drop() // only now: notes and losses have taken its place
	if b.inherited {
		j.noteInheritedAnswer()
	}
	b.err, b.leased, b.contested = err, r.GetLeased(), r.GetContested()
	close(b.done)
}

// recordLosses records a loss for each inode that a batch has changed.
func (j *journal) recordLosses(b *batch, why error) {
	for _, n := range b.touched {
		j.losses.Add(n.Rec.Ino, &lcfs.Error{Op: "change", Kind: lcfs.KindOf(why), Ino: n.Rec.Ino, Err: why})
	}
}

// dropRefusedNodes drops the cached inodes of a refused batch.
func (j *journal) dropRefusedNodes(b *batch, why error) {
	for _, n := range b.touched {
		if j.cache.nodes[n.Rec.Ino] == n {
			if b.alone && lcfs.KindOf(why) == lcfs.Conflict {
				j.cache.saveWindows(n, b)
				j.cache.saveNames(n, b)
			}
			delete(j.cache.nodes, n.Rec.Ino)
			if n.Rec.V <= 1 { // the inode was new: a new directory takes its lease with it
				j.cache.leases.end(n.Rec.Ino)
			}
		}
	}
}

// sendAlone sends a change by itself and waits for the answer. The nodes of the change are busy
// meanwhile. mu is not held while waiting. sendAlone ignores cancellation: a change that may still
// take effect must not be reported as interrupted. A request of the kernel stops waiting when its
// mount has ended.
func (j *journal) sendAlone(ctx context.Context, b *batch) error {
	ctx.Done() // tells package fusefs that the operation blocks
	j.queueAlone(b)
	return j.cache.runUnlocked(func() error {
		j.master.Send()
		select {
		case <-b.done:
			return b.err
		case <-interrupt.GuardOf(ctx).MountEnd():
			return lcfs.Errorf("wait for master", lcfs.Unavailable, "the mount has ended, and the change may still take effect")
		}
	})
}

// queueAlone queues a change in the session by itself. The caller must then call Master.Send.
func (j *journal) queueAlone(b *batch) {
	b.alone, b.marks = true, slices.Clone(j.draft.marks)
	for _, n := range b.touched {
		n.busy = b.done
	}
	j.sendBatch(b, j.master.Queue)
}

// sendNextBatch sends the batch that is collecting changes. A batch with cargo leaves as soon as it
// has its extents.
func (j *journal) sendNextBatch() {
	if c := j.closed.cargo; c != nil {
		c.isDue = true
		j.advanceCargo()
		return
	}
	if b := j.next; b != nil && !b.isEmpty() {
		j.next = nil
		j.sendBatch(b, j.master.Submit)
	}
}

// scheduleNextBatch sends the next batch at once if it is full; otherwise it wakes run, which sends
// the batch soon.
func (j *journal) scheduleNextBatch() {
	if j.next.isFull() {
		j.sendNextBatch()
		return
	}
	wait.Wake(j.wake)
}

// run sends batches that are old enough, until ctx ends.
func (j *journal) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-j.wake:
		}
		if wait.Sleep(ctx, batchAge) != nil {
			return nil
		}
		j.cache.mu.Lock()
		if c := j.closed.cargo; c != nil && time.Since(c.began) < cargoAge {
			j.advanceCargo()
		} else {
			j.sendNextBatch()
		}
		if j.closed.cargo != nil {
			wait.Wake(j.wake)
		}
		j.cache.mu.Unlock()
	}
}

// awaitBatch sends b if it is still unsent, and waits for the answer. mu is not held while waiting.
func (j *journal) awaitBatch(ctx context.Context, b *batch) error {
	if b == j.next {
		j.sendNextBatch()
	}
	return j.cache.runUnlocked(func() error { return awaitChannel(ctx, b.done) })
}

// flush waits until the masters have answered all changes made so far. If they refuse a batch,
// flush returns its error. mu is not held while waiting.
func (j *journal) flush(ctx context.Context) (refused error) {
	j.sendNextBatch()
	pending := slices.Collect(maps.Keys(j.inFlight))
	if j.closed.cargo != nil && j.next != nil {
		pending = append(pending, j.next)
	}
	for _, b := range pending {
		if err := j.cache.runUnlocked(func() error { return awaitChannel(ctx, b.done) }); err != nil {
			return err
		}
		if b.err != nil && !b.alone {
			refused = b.err
		}
	}
	return refused
}

// reset gives up all pending changes at the end of a session.
func (j *journal) reset(cause error) {
	j.endCargo(leftBehind)
	for b := range j.inFlight {
		j.lost.add(b, lcfs.Fenced)
	}
	if j.next != nil {
		j.lost.add(j.next, lcfs.Fenced)
	}
	j.lost.deliverAll()
	if j.next != nil {
		j.recordLosses(j.next, cause)
		j.next.dropChangeRecords()
		j.wakeWaiters(j.next, lcfs.E("commit", lcfs.Fenced, cause))
	}
	j.next, j.order.last = nil, nil
}

// wakeWaiters ends an unsent batch. Operations may wait for it if it had cargo.
func (j *journal) wakeWaiters(b *batch, err error) {
	for _, n := range b.touched {
		n.batch = nil
	}
	j.reportDeferredCloses(b)
	b.err = err
	close(b.done)
}
