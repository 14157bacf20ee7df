package metadata

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// See "Closed files" in the package comment.

const (
	// A recall waits this long for chunkservers that take no bytes. The changes then leave alone.
	recallPatience = 10 * time.Second
	// A batch carries a file only if its bytes add or replace at most this many extents.
	maxCarriedExtents = 512
)

// ClosedFiles holds the uncommitted bytes of closed files. Package filedata documents the methods.
// Only CommitClosed blocks, and the others are called with DB.mu held.
type ClosedFiles interface {
	ListClosed() []lcfs.Ino
	ForgetClose(lcfs.Ino)
	CommitClosed(context.Context, []lcfs.Ino) error
	CarriedFiles
}

// CarriedFiles holds the bytes for whose extents a batch waits.
type CarriedFiles interface {
	BeginCarry(ino lcfs.Ino, reserve func(span lcfs.Range, extents int) bool, await func(context.Context) error) bool
	FlushCarried()
	PendingBytes(lcfs.Ino) int64
	EndCarry(hasLeftBytes bool)
	ChunkWriter
}

// ChunkWriter tells how the chunkservers take written bytes.
type ChunkWriter interface {
	Progress() uint64
	LacksRoom() bool
}

// closedWork is the journal's state for closed files. Guarded by DB.mu.
type closedWork struct {
	files ClosedFiles      // nil: no file is ever written
	newTx func(*batch) *Tx // returns a Tx that adds extents to a batch with cargo
	cargo *cargo           // nil: no batch waits for bytes
	// blockers counts the commands that go before any new cargo: commits of bytes that wait for
	// something, and changes that have waited for the last cargo.
	blockers int
}

// JoinClosedFiles makes changes follow the bytes of closed files. Call it before any change.
func (v *DB) JoinClosedFiles(files ClosedFiles) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.journal.closed.files = files
	v.journal.closed.newTx = func(b *batch) *Tx { return &Tx{v: v, writes: true, bytes: true, loadsCargo: true, b: b} }
}

// ChangeAndDropBytes is like Change, for a change that removes or empties a file. It does not wait
// for the bytes of that file.
func (v *DB) ChangeAndDropBytes(ctx context.Context, ino lcfs.Ino, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v, writes: true, drops: ino}, fn)
}

// orderAfterClosedFiles returns when the change of tx cannot overtake the files that are closed
// now: the next batch carries them, or they are committed. mu is held, but not while waiting.
func (v *DB) orderAfterClosedFiles(ctx context.Context, tx *Tx) error {
	j := v.journal
	if !tx.writes || tx.bytes || j.closed.files == nil {
		return nil
	}
	var uncarried []lcfs.Ino
	for _, ino := range j.closed.files.ListClosed() {
		if j.closed.files.LacksRoom() {
			return nil
		}
		if ino == tx.drops {
			continue
		}
		isCarried, err := v.carryFile(ctx, ino)
		if err != nil {
			return err
		}
		if !isCarried {
			uncarried = append(uncarried, ino)
		}
	}
	if len(uncarried) == 0 {
		return nil
	}
	return v.runUnlocked(func() error { return j.commitClosedFiles(ctx, uncarried) })
}

// carryClosedFiles lets the last batch under recalled leases carry the files that were closed after
// its last change. They would otherwise need a second commit, while another mount waits.
func (v *DB) carryClosedFiles(dirs []lcfs.Ino) {
	j := v.journal
	isCollecting := j.next != nil && !j.next.isEmpty()
	if j.closed.files == nil || !isCollecting || j.closed.files.LacksRoom() {
		return
	}
	for _, ino := range j.closed.files.ListClosed() {
		if n := v.nodes[ino]; isSettled(n) && n.Rec.Nlink > 0 && slices.Contains(dirs, n.Rec.Home()) {
			v.tryCarry(ino, n)
		}
	}
}

// carryFile adds a closed file to the cargo of the next batch, unless it needs no carrying. It
// returns false if the file needs a commit of its own. mu is held, but not while waiting.
func (v *DB) carryFile(ctx context.Context, ino lcfs.Ino) (ok bool, err error) {
	j := v.journal
	for {
		n := v.nodes[ino]
		if isSettled(n) && n.Rec.Nlink == 0 {
			j.closed.files.ForgetClose(ino)
			return true, nil
		}
		if c := j.closed.cargo; c == nil || !c.isSent { // a batch in flight lacks the latest writes
			isCarried, needsEmptyBatch := v.tryCarry(ino, n)
			if !needsEmptyBatch {
				return isCarried, nil
			}
		}
		j.sendNextBatch()
		if err := j.awaitCargo(ctx); err != nil {
			return false, err
		}
	}
}

// tryCarry reports whether a closed file needs no carrying, or has got room in the next batch. If
// not, needsEmptyBatch says that the batch after it may have room. n may be nil.
func (v *DB) tryCarry(ino lcfs.Ino, n *Node) (isCarried, needsEmptyBatch bool) {
	j, reserved := v.journal, 0
	reserve := func(span lcfs.Range, extents int) bool {
		rows, isKnown := v.countExtentRows(n, span, extents)
		if !isKnown || rows > maxCarriedExtents || !j.takesCargo() {
			return false
		}
		if j.next == nil {
			j.next = newBatch()
		}
		isDue := j.closed.cargo != nil && j.closed.cargo.isDue
		if isDue || rows > j.next.countFreeExtents() {
			needsEmptyBatch = !j.next.isEmpty()
			return false
		}
		reserved = rows
		return true
	}
	isCarried = j.closed.files.BeginCarry(ino, reserve, j.awaitCargoUnlocked)
	if reserved > 0 {
		j.addToCargo(n, reserved)
	}
	return isCarried, needsEmptyBatch
}

func (j *journal) takesCargo() bool {
	isBlocked := j.closed.cargo == nil && j.closed.blockers > 0
	return j.takesChanges() && !j.order.losing && !isBlocked
}

// isSettled reports whether n is cached, and has no change that the masters may still refuse.
func isSettled(n *Node) bool { return n != nil && !n.gone && n.busy == nil }

// countExtentRows returns how many extents of a batch change at most, if a file gets new extents
// within span. isKnown is false if a batch could not make that change without a request.
func (v *DB) countExtentRows(n *Node, span lcfs.Range, extents int) (rows int, isKnown bool) {
	isOwned := isSettled(n) && v.leases.hasWriteLease(n)
	if !isOwned || !(&Tx{v: v}).isCurrent(n) || !n.listed {
		return 0, false
	}
	if span.Off%lcfs.WindowSize != 0 { // a new extent may join the one before it
		span.Off, span.Len = span.Off-1, span.Len+1
	}
	parts := n.extentsInRange(span)
	for i, number := range parts.list {
		w := n.windows.of[number]
		if !w.loaded {
			return 0, false
		}
		for range w.rows.overlapping(parts.At(i)) {
			rows++
		}
	}
	if rows > 0 {
		rows += extents // each new extent may split an old one
	}
	if span.End() > lcfs.WindowSize {
		rows += extents // each may change the record of a window
	}
	return rows + extents, true
}

// commitClosedFiles waits for the commit of closed files, as long as they may hold changes back. mu
// is not held.
func (j *journal) commitClosedFiles(ctx context.Context, inos []lcfs.Ino) error {
	watched, excuse := context.WithCancel(ctx)
	defer excuse()
	go func() {
		var stall stallWatch
		for wait.Sleep(watched, batchAge) == nil {
			j.cache.mu.Lock()
			if j.mayLeaveBytesBehind(&stall) {
				excuse()
			}
			j.cache.mu.Unlock()
		}
	}()
	err := j.closed.files.CommitClosed(watched, inos)
	if ctx.Err() == nil { // the files are committed, or hold nothing back any more
		return nil
	}
	return err
}

// stallWatch measures how long a recall has waited while the chunkservers took no bytes.
type stallWatch struct {
	progress uint64
	since    time.Time // zero: no recall waits
}

// mayLeaveBytesBehind reports whether changes need not wait for the bytes of closed files any more.
func (j *journal) mayLeaveBytesBehind(stall *stallWatch) bool {
	if j.closed.files.LacksRoom() {
		return true
	}
	if len(j.cache.leases.returning) == 0 {
		*stall = stallWatch{}
		return false
	}
	if progress := j.closed.files.Progress(); stall.since.IsZero() || progress != stall.progress {
		*stall = stallWatch{progress, time.Now()}
	}
	return time.Since(stall.since) >= recallPatience
}
