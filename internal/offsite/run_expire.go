package offsite

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"lcfs/internal/retention"
	"lcfs/pkg/lcfs"
)

const (
	deleteBatch = 256
	// deleteWithin ends a batch before the masters can give the lock to another run.
	deleteWithin = time.Minute
)

// findExpired returns the names of the copies that the rule no longer keeps. Only complete copies
// can make a complete one expire. The copies of an earlier cluster or incarnation stay: after the
// restore of an old state, only they have the later files.
func (r *run) findExpired(copies []Copy) map[string]bool {
	copies = slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool {
		return c.Err != nil || c.Owner != r.Claim.Owner || c.Incarnation != r.Incarnation
	})
	timeOf := func(c Copy) time.Time { return c.Time.UTC() } // the same on each master
	complete := slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool { return c.MissingChunks > 0 })
	expired := namesOf(retention.ListExpired(r.keep, complete, timeOf))
	for _, c := range retention.ListExpired(r.keep, copies, timeOf) {
		if c.MissingChunks > 0 {
			expired[c.Name] = true
		}
	}
	return expired
}

func (r *run) expireCopies(ctx context.Context) error {
	var needed table
	defer needed.reset()
	return r.deleteUnneeded(ctx, append(r.copies, r.Copy), &needed)
}

// makeRoom applies the rule to a full destination, and frees the leftovers of failed runs. It
// spares the chunks that the next copy will need.
func (r *run) makeRoom(ctx context.Context) error {
	var needed table
	defer needed.reset()
	defer r.listed.reset()
	copies, err := listCopies(ctx, r.Destination, false)
	if err == nil {
		err = listObjects(ctx, r.Destination, &r.listed, r.Progress)
	}
	if err != nil {
		return err
	}
	for _, c := range slices.Backward(copies) {
		if !c.Deleted && c.MissingChunks == 0 {
			err = r.addRemainingCopy(ctx, c, &needed)
			break
		}
	}
	if err != nil || needed.countWhere(func(e entry) bool { return !r.listed.hasEntry(e) }) > 0 {
		return err // an older copy may be the only whole one
	}
	err = r.Cluster.ListChunks(ctx, func(c Chunk) { needed.add(c.Ref, 0) })
	if err = cmp.Or(err, needed.sort()); err != nil {
		return err
	}
	return r.deleteUnneeded(ctx, copies, &needed)
}

// deleteUnneeded deletes the expired copies, and then the listed objects that neither a copy nor
// needed has. A new listing must show the expected copies, because a missed one would be destroyed.
func (r *run) deleteUnneeded(ctx context.Context, expected []Copy, needed *table) error {
	r.Progress.beginStep("deleting expired copies", 0)
	copies, err := listCopies(ctx, r.Destination, false)
	if err != nil {
		return err
	}
	isDeleted := func(c Copy) bool { return c.Deleted }
	copies, expected = slices.DeleteFunc(copies, isDeleted), slices.DeleteFunc(expected, isDeleted)
	if r.Copies = len(copies); !maps.Equal(namesOf(copies), namesOf(expected)) {
		return lcfs.Errorf("expire copies", lcfs.Conflict, "the destination's list of copies has changed during the run").
			WithRemedy("see 'lcfs offsite list'; this run has deleted nothing")
	}
	expired := r.findExpired(copies)
	for _, c := range copies {
		if !expired[c.Name] {
			if err := r.addRemainingCopy(ctx, c, needed); err != nil {
				return err
			}
		}
	}
	if err := r.deleteFiles(ctx, maps.Keys(expired)); err != nil {
		return err
	}
	r.Copies, r.ExpiredCopies = r.Copies-len(expired), r.ExpiredCopies+len(expired)
	return r.freeObjects(ctx, needed)
}

func (r *run) addRemainingCopy(ctx context.Context, c Copy, named *table) error {
	c, _, err := named.addObjectsOf(ctx, r.Destination, c)
	if isDamage(err) || err == nil && c.Volume != r.Claim.Volume {
		return lcfs.Errorf("expire copies", lcfs.Corrupt, "no copy expires, because %q is no intact copy of this volume", c.Name).
			WithRemedy("remove that file from the destination")
	}
	return err
}

func (r *run) freeObjects(ctx context.Context, named *table) error {
	garbage, err := r.listed.filter(func(e entry) bool {
		_, found := named.findPrefix(e, hashSize) // a cut object may still serve some files
		return !found
	})
	defer garbage.reset()
	if err == nil {
		err = r.Destination.Sync(ctx) // no deleted copy may come back without its objects
	}
	if err != nil {
		return err
	}
	r.Progress.beginStep("freeing objects", garbage.bytes)
	err = r.deleteFiles(ctx, func(yield func(string) bool) {
		for e := range garbage.all() {
			if r.Progress.addBytes(e.Length); !yield(e.name()) {
				return
			}
		}
	})
	if err == nil {
		r.FreedObjects, r.FreedBytes = r.FreedObjects+garbage.count(), r.FreedBytes+garbage.bytes
	}
	return err
}

func (r *run) deleteFiles(ctx context.Context, names iter.Seq[string]) error {
	var batch []string
	for name := range names {
		if batch = append(batch, name); len(batch) == deleteBatch {
			if err := r.deleteBatch(ctx, batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return r.deleteBatch(ctx, batch)
}

func (r *run) deleteBatch(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	late := lcfs.Errorf("expire copies", lcfs.Unavailable, "the destination deletes too slowly").
		WithRemedy("the next run goes on")
	end := time.Now().Add(deleteWithin)
	ctx, cancel := context.WithDeadlineCause(ctx, end, late)
	defer cancel()
	if err := r.Cluster.ConfirmLock(ctx); err != nil {
		return err
	}
	deleteFile := func(ctx context.Context, name string) error {
		if time.Now().Unix() > end.Unix() { // timers stand still while the machine sleeps
			return late
		}
		return r.Destination.Delete(ctx, name)
	}
	// A take-over waits for no lock, so only the requests under way may follow it.
	for some := range slices.Chunk(names, requestsAtOnce) {
		if err := r.confirmMarker(ctx); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if err := forEach(ctx, slices.Values(some), deleteFile); err != nil {
			return err
		}
	}
	return nil
}
