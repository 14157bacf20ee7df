package metadata

import (
	"context"
	"errors"
	"slices"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// cargoAge is how long a batch with cargo collects changes. Changes wait while it leaves, so it
// leaves less often than other batches.
const cargoAge = 400 * time.Millisecond

// ErrBatchWaits is an outcome of StartChange. Nothing has changed: the commit must follow a batch
// that waits for the bytes of closed files, perhaps for those of this commit.
var ErrBatchWaits = errors.New("a batch waits for the bytes of closed files")

// cargo is the set of closed files whose extents the next batch carries. Guarded by DB.mu.
type cargo struct {
	files     map[lcfs.Ino]*Node
	began     time.Time
	isDue     bool // the batch leaves as soon as it can, and carries no further file
	isSent    bool // the batch is in flight, and all changes wait
	wasErased bool // the masters have refused the batch because a chunk was gone
	stall     stallWatch
	offers    []*Offer
	offered   map[lcfs.Ino]int64 // the sum of Offer.Bytes
	ended     chan struct{}
}

// Offer is a commit of file data that waits for a batch with cargo.
type Offer struct {
	Bytes  map[lcfs.Ino]int64 // the part of each file's pending bytes that the commit has
	Chunks []meta.ChunkCommit
	// Load adds Chunks and the extents of the carried files to the batch. It may run several times.
	Load func(tx *Tx, isCarried func(lcfs.Ino) bool) error
	// Done is called once, without the lock, and must not block. isApplied says that the masters
	// have all that Load has added. After an error, Chunks or the bytes of a chunk were refused.
	// Otherwise the commit goes on with StartChange.
	Done func(isApplied bool, err error)

	isLoaded bool
}

// cargoOutcome says what has become of the bytes of a cargo.
type cargoOutcome int

const (
	delivered  cargoOutcome = iota // the masters have the extents, or the files need none
	leftBehind                     // the batch goes on without them
)

// addToCargo makes the next batch wait for the bytes of a file, and keep room for so many extents.
func (j *journal) addToCargo(n *Node, extents int) {
	if j.closed.cargo == nil {
		j.closed.cargo = &cargo{files: map[lcfs.Ino]*Node{}, offered: map[lcfs.Ino]int64{}, began: time.Now(),
			ended: make(chan struct{})}
		wait.Wake(j.wake)
	}
	j.closed.cargo.files[n.Rec.Ino] = n
	b := j.next
	if n.batch != b { // the cache keeps the node and its extents from now on
		n.batch, b.touched = b, append(b.touched, n)
	}
	b.reservedRows += 2 * extents
	b.reservedBytes += (cutBytes + extentBytes) * extents
}

// countFreeExtents returns how many extents a further file may add before the batch is full.
func (b *batch) countFreeExtents() int {
	rows, bytes := batchRows-b.maxRowCount()-1, batchBytes-b.maxCommandBytes()-inodeBytes
	return min(rows/2, bytes/(cutBytes+extentBytes))
}

// takesNoChange reports whether even changes for the journal have to wait for a cargo.
func (j *journal) takesNoChange() bool {
	c := j.closed.cargo
	return c != nil && (c.isSent || j.next.isFull())
}

// awaitCargoAndGoFirst is awaitCargo for a caller that cannot work beside any cargo. No new cargo
// begins before it returns, or the caller could wait for ever.
func (j *journal) awaitCargoAndGoFirst(ctx context.Context) error {
	j.closed.blockers++
	defer func() { j.closed.blockers-- }()
	return j.awaitCargo(ctx)
}

// awaitCargo sends the batch with cargo, if there is one, and waits until the cargo has ended. mu
// is held, but not while waiting.
func (j *journal) awaitCargo(ctx context.Context) error {
	c := j.closed.cargo
	if c == nil {
		return nil
	}
	j.sendNextBatch()
	return j.cache.runUnlocked(func() error { return awaitUpload(ctx, c.ended) })
}

// awaitUpload is awaitChannel for an event that needs written bytes on the servers.
func awaitUpload(ctx context.Context, ch <-chan struct{}) error {
	defer waits.For(ctx, waits.Upload).End()
	return awaitChannel(ctx, ch)
}

func (j *journal) awaitCargoUnlocked(ctx context.Context) error {
	j.cache.mu.Lock()
	defer j.cache.mu.Unlock()
	return j.awaitCargo(ctx)
}

// CommitChunks commits only the new lengths of chunks. No inode changes, so the command overtakes
// the journal, and the next process need not know of it.
func (v *DB) CommitChunks(ctx context.Context, chunks []meta.ChunkCommit) error {
	commit := (&meta.Commit{Chunks: chunks}).Append(nil)
	_, err := v.master.Do(ctx, &wire.Command{Body: &wire.Command_Commit{Commit: commit}})
	return err
}

// OfferCommit makes a commit wait for the batch with cargo, and has that batch leave soon. It
// returns false if there is no such batch. A commit with chunks blocks them, so OfferCommit also
// refuses it unless the batch can leave with it at once.
func (v *DB) OfferCommit(o *Offer) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	j, c := v.journal, v.journal.closed.cargo
	if c == nil {
		return false
	}
	hasChunks := len(o.Chunks) > 0
	if hasChunks && (c.isSent || j.next.maxCommandBytes()+sumChunkBytes(o.Chunks) > lcfs.MaxCommand) {
		return false
	}
	c.setOffers(append(c.offers, o))
	j.sendNextBatch()
	if isWaiting := j.closed.cargo == c && !c.isSent; isWaiting && hasChunks {
		c.setOffers(c.offers[:len(c.offers)-1])
		return false
	}
	return true
}

func (c *cargo) setOffers(offers []*Offer) {
	c.offers = offers
	clear(c.offered)
	for _, o := range offers {
		for ino, bytes := range o.Bytes {
			c.offered[ino] += bytes
		}
	}
}

// isCarried reports whether the batch takes the extents of a file. The bytes of a removed file hold
// nothing back, as the batch has the removal, too.
func (c *cargo) isCarried(ino lcfs.Ino) bool {
	n := c.files[ino]
	return n != nil && n.Rec.Nlink > 0
}

// advanceCargo sends the batch with cargo if it waits for nothing any more.
func (j *journal) advanceCargo() {
	c := j.closed.cargo
	if c == nil || c.isSent {
		return
	}
	hasBytes, isComplete := j.inspectCargo()
	switch {
	case !hasBytes:
		j.endCargo(delivered)
		j.sendNextBatch()
	case isComplete:
		if !j.hasBatchInFlight() { // so that a refusal concerns only this batch
			j.sendWithCargo()
		}
	case j.mayLeaveBytesBehind(&c.stall):
		j.sendWithoutCargo()
	case c.isDue:
		j.closed.files.FlushCarried()
	}
}

// inspectCargo reports whether carried files have pending bytes, and whether the offers have them
// all.
func (j *journal) inspectCargo() (hasBytes, isComplete bool) {
	c := j.closed.cargo
	for ino := range c.files {
		if !c.isCarried(ino) {
			continue
		}
		pending := j.closed.files.PendingBytes(ino)
		if pending > c.offered[ino] {
			return true, false
		}
		hasBytes = hasBytes || pending > 0
	}
	return hasBytes, true
}

func (j *journal) sendWithoutCargo() {
	j.endCargo(leftBehind)
	j.sendNextBatch()
}

// sendWithCargo adds the offered extents to the next batch, and sends it.
func (j *journal) sendWithCargo() {
	b, c := j.next, j.closed.cargo
	b.undo = newCargoUndo(b, c)
	b.reservedRows, b.reservedBytes = 0, 0
	j.draft.begin(false) // the record of the command has the extents
	for _, o := range c.offers {
		if err := o.Load(j.closed.newTx(b), c.isCarried); err != nil {
			j.log.Error("changes leave before the bytes of closed files", "err", err)
			b.undoCargo()
			j.sendWithoutCargo()
			return
		}
		o.isLoaded = true
	}
	c.isSent, j.next = true, nil
	j.sendBatch(b, j.master.Submit)
}

// concludeAnyCargo reports whether b had a cargo that was refused, so that its changes leave again.
func (j *journal) concludeAnyCargo(b *batch, err error) bool {
	if b.withoutCargo != nil {
		return j.concludeInheritedCargo(b, err)
	}
	return b.undo != nil && j.concludeCargo(b, err)
}

// concludeCargo handles the answer to a batch with cargo. Extents and chunks can be refused in a
// healthy mount, and the changes must not be lost with them. concludeCargo then makes b the next
// batch again, and returns true.
func (j *journal) concludeCargo(b *batch, err error) (isUnsent bool) {
	c := j.closed.cargo
	isCurrent := c == b.undo.cargo // otherwise the session has ended
	if err == nil || !isCurrent || lcfs.KindOf(err) == lcfs.Fenced {
		b.undo = nil
		b.dropChangeRecords()
		if isCurrent && err == nil {
			j.endCargo(delivered)
		} else if isCurrent {
			j.endCargo(leftBehind)
		}
		return false
	}
	b.undoCargo()
	b.command.Drop() // the records of the changes count again
	j.next, j.order.last, c.isSent = b, nil, false
	hasChunks := func(o *Offer) bool { return len(o.Chunks) > 0 }
	switch {
	case slices.ContainsFunc(c.offers, hasChunks):
		j.refuseOffers(hasChunks, err)
	case lcfs.KindOf(err) == lcfs.ChunkClosed && !c.wasErased: // perhaps a chunk that no file used yet
		c.wasErased = true
		j.refuseOffers(func(o *Offer) bool { return o.isLoaded }, err)
	default: // each commit finds out by itself whether it was the cause
		j.sendWithoutCargo()
	}
	return true
}

// refuseOffers ends some offers with an error. The batch goes on waiting for their bytes.
func (j *journal) refuseOffers(which func(*Offer) bool, err error) {
	c := j.closed.cargo
	var kept []*Offer
	for _, o := range c.offers {
		if which(o) {
			go o.Done(false, err)
		} else {
			kept = append(kept, o)
		}
		o.isLoaded = false
	}
	c.setOffers(kept)
}

// endCargo ends the cargo, if there is one. Its offers go on before any new cargo begins.
func (j *journal) endCargo(outcome cargoOutcome) {
	c := j.closed.cargo
	if c == nil {
		return
	}
	j.closed.cargo = nil
	j.closed.files.EndCarry(outcome == leftBehind)
	if len(c.offers) == 0 {
		close(c.ended)
		return
	}
	j.closed.blockers++
	go func() {
		defer close(c.ended)
		for _, o := range c.offers {
			o.Done(o.isLoaded && outcome == delivered, nil)
		}
		j.cache.mu.Lock()
		defer j.cache.mu.Unlock()
		j.closed.blockers--
	}()
}
