package metadata

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// batchOrder keeps a refusal from breaking the order of changes. Each batch of the journal names
// the batch before it, and the masters refuse it unless they have applied that one. So a refusal
// loses all changes that are pending behind it, as a crash would. Guarded by DB.mu.
//
// A change that is sent alone names no batch. Its operation has not returned yet, so it counts as
// made after the refusal.
type batchOrder struct {
	last    *batch // the journal's latest batch, while it is in flight
	lastSeq uint64 // the number of its command

	refusal   error  // why the masters last refused a batch whose predecessor they had applied
	refusedAt uint64 // the moment of that answer
	// Batches behind the refused one are in flight. New changes wait, or they would be lost, too.
	losing bool
}

// appendBatch makes b, whose command has the number seq, the latest batch of the journal. It
// returns the number of the batch that b follows, 0 if all earlier ones are answered.
func (o *batchOrder) appendBatch(b *batch, seq uint64) (after uint64) {
	if o.last != nil {
		after = o.lastSeq
	}
	o.last, o.lastSeq = b, seq
	return after
}

// propagateRefusal handles the answer to a batch of the journal. If the batch is lost,
// propagateRefusal returns the reason that programs get: that of the first refusal.
func (j *journal) propagateRefusal(b *batch, err error) error {
	o := &j.order
	if err != nil {
		j.endCargo(leftBehind)
		j.sendNextBatch() // the unsent changes share the fate of the batches in flight
	}
	switch {
	case err == nil || lcfs.KindOf(err) == lcfs.Fenced: // Reset drops the rest
	case o.losing:
		err = o.refusal
	default:
		o.losing, o.refusal, o.refusedAt = true, err, j.cache.advanceClock()
	}
	if o.last == b {
		o.last = nil
	}
	o.losing = o.losing && j.hasBatchInFlight()
	return err
}

func (j *journal) hasBatchInFlight() bool {
	for b := range j.inFlight {
		if !b.alone {
			return true
		}
	}
	return false
}

var errFreed = lcfs.Errorf("commit", lcfs.Conflict, "the masters have freed the inodes")

// dropFreedInodes handles a result for which the masters have left out the changes of freed inodes.
// If nothing is left of a change that was sent alone, dropFreedInodes returns a refusal, so that
// the operation runs again.
func (j *journal) dropFreedInodes(b *batch, r *wire.Result) error {
	if b.alone && len(r.Freed) == len(b.touched) {
		return errFreed
	}
	for _, n := range b.touched {
		ino := n.Rec.Ino
		if !slices.Contains(r.Freed, uint64(ino)) {
			continue
		}
		if n.gone = true; !b.alone && j.cache.opens.handleCount(ino) > 0 {
			err := &lcfs.Error{Op: "change", Kind: lcfs.Stale, Ino: ino}
			j.log.Error("changes were refused and are lost", "err", err, "inodes", 1)
			j.losses.Add(ino, err)
		}
	}
	return nil
}
