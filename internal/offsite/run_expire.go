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

// findExpired returns the names of the kept copies that a rule lets go. Only whole copies can make
// a complete one expire, even a damaged one: its damage may pass.
func findExpired(keep retention.Rule, copies []Copy) map[string]bool {
	copies = slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool {
		return !c.Kept || c.Stays || c.Err != nil && !c.Deleted
	})
	timeOf := func(c Copy) time.Time { return c.Time.UTC() } // the same on each master
	hasGaps := func(c Copy) bool { return c.MissingChunks+c.BadObjects > 0 }
	whole := slices.DeleteFunc(slices.Clone(copies), hasGaps)
	expired := namesOf(retention.ListExpired(keep, whole, timeOf))
	for _, c := range retention.ListExpired(keep, copies, timeOf) {
		if c.MissingChunks > 0 {
			expired[c.Name] = true
		} else if hasGaps(c) {
			with := append(slices.Clone(whole), c)
			sortCopies(with)
			expired[c.Name] = namesOf(retention.ListExpired(keep, with, timeOf))[c.Name]
		}
	}
	return expired
}

// expireCopies mends the copies that remain, and deletes the others.
func (r *run) expireCopies(ctx context.Context) error {
	var needed table
	defer needed.reset()
	r.Progress.beginStep("protecting the earlier copies", 0)
	if err := r.confirmCopies(ctx); err != nil {
		return err
	}
	expired := findExpired(r.Keep, r.copies)
	for i := range slices.Backward(r.copies) {
		c := &r.copies[i]
		if c.Kept && expired[c.Name] && !c.hasFile && c.BadObjects != allObjects {
			r.lostFiles.Add(1) // it was gone before its time
		}
		if !c.Kept || expired[c.Name] {
			continue
		}
		bad := c.BadObjects
		if err := r.mendCopy(ctx, c, &needed); err != nil {
			return err
		}
		if c.BadObjects > bad || !c.Kept { // an older copy may take its place
			again := findExpired(r.Keep, r.copies)
			for _, older := range r.copies[:i] {
				expired[older.Name] = expired[older.Name] && again[older.Name]
			}
		}
	}
	err := r.updateLedger(ctx, expired)
	isFull := lcfs.KindOf(err) == lcfs.NoSpace
	if err != nil && !isFull || r.obstacle != nil {
		return cmp.Or(err, r.obstacle)
	}
	if err := r.deleteUnneeded(ctx, expired, &needed); err != nil || !isFull {
		return err
	}
	return r.updateLedger(ctx, expired)
}

// makeRoom applies the rule to a full destination, and frees the leftovers of failed runs. It
// needs no room itself, and spares the chunks that the next copy will need.
func (r *run) makeRoom(ctx context.Context) error {
	var needed table
	defer needed.reset()
	for _, step := range []func(context.Context) error{r.loadCatalog, r.listShelves, r.countDamage, r.confirmCopies} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	expired := findExpired(r.Keep, r.copies)
	for _, c := range r.copies {
		if !c.Kept || expired[c.Name] || c.IsLost() {
			continue
		}
		if c, err := needed.addObjectsOf(ctx, r.Destination, c); err != nil || c.Volume != r.Claim.Volume {
			return cmp.Or(err, obstacleError(c))
		}
	}
	err := r.Cluster.ListChunks(ctx, func(c Chunk) { needed.add(c.Ref, 0) })
	if err = cmp.Or(err, needed.sort()); err != nil {
		return err
	}
	if err := r.deleteUnneeded(ctx, expired, &needed); err != nil {
		return err
	}
	return r.amendLedger(ctx, expired)
}

// countDamage counts the bad objects of the complete copies that the rule keeps. It fails if all
// have some: each of them may be the last with some file.
func (r *run) countDamage(ctx context.Context) (none error) {
	hasWhole, expired := false, findExpired(r.Keep, r.copies)
	for i := range slices.Backward(r.copies) {
		c := &r.copies[i]
		if !c.Kept || c.Stays || c.MissingChunks > 0 || expired[c.Name] {
			continue
		}
		if c.BadObjects = allObjects; !c.Deleted {
			var err error
			if c.BadObjects, err = r.countBadObjects(ctx, *c); err != nil {
				return err
			}
		}
		if hasWhole = hasWhole || c.BadObjects == 0; c.BadObjects > 0 {
			none, expired = damageError(c.Name), findExpired(r.Keep, r.copies)
		}
	}
	if hasWhole {
		return nil
	}
	return none
}

// countBadObjects reads the objects back that are in doubt, and that the run has not read yet.
func (r *run) countBadObjects(ctx context.Context, c Copy) (uint64, error) {
	var objects table
	defer objects.reset()
	if _, err := objects.addObjectsOf(ctx, r.Destination, c); err != nil {
		return 0, err
	}
	s := &r.objects
	err := forEach(ctx, objects.all(), func(ctx context.Context, e entry) error {
		now, _ := s.listed.find(e.Ref)
		if !s.seemsWhole(e.Ref) || s.trusted.hasEntry(now) || now == e && !r.CheckAll && !r.ledger.isRotten(e) {
			return nil
		}
		err := r.verify(ctx, e.name(), "", e.Ref, true)
		if err == nil {
			s.trusted.add(e.Ref, now.value)
		} else if isDamage(err) {
			s.bad.add(e.Ref, 0)
			return nil
		}
		return err
	})
	if err = cmp.Or(err, s.trusted.sort(), s.bad.sort()); err != nil {
		return 0, err
	}
	err = forEach(ctx, objects.all(), func(ctx context.Context, e entry) error {
		if s.seemsWhole(e.Ref) || !r.spares.seemsWhole(e.Ref) || r.spares.sent.has(e.Ref) {
			return nil
		}
		err := r.verify(ctx, spareFolder+e.name(), "", e.Ref, true)
		if isDamage(err) {
			r.spares.bad.add(e.Ref, 0)
			return nil
		}
		return err
	})
	err = cmp.Or(err, r.spares.bad.sort())
	return objects.countWhere(func(e entry) bool { return !s.seemsWhole(e.Ref) && !r.spares.seemsWhole(e.Ref) }), err
}

// confirmCopies wants the same copies in a new listing, because a missed one would be destroyed.
func (r *run) confirmCopies(ctx context.Context) error {
	now := map[string]bool{}
	err := r.Destination.List(ctx, copiesFolder, func(f File) error {
		if copyOfFile(f) != nil && len(now) <= len(r.copies) {
			now[f.Name] = true
		}
		return nil
	})
	r.Result.Copies = len(now)
	before := namesOf(slices.DeleteFunc(slices.Clone(r.copies), func(c Copy) bool { return !c.hasFile }))
	if err == nil && !maps.Equal(now, before) {
		return lcfs.Errorf("expire copies", lcfs.Conflict, "the destination's list of copies has changed during the run").
			WithRemedy("see 'lcfs offsite list'; this run has deleted nothing")
	}
	return err
}

// deleteUnneeded deletes the expired copies, and then the listed objects that needed lacks. It
// spares all objects while a lost copy may come back.
func (r *run) deleteUnneeded(ctx context.Context, expired map[string]bool, needed *table) error {
	r.Progress.beginStep("deleting expired copies", 0)
	var files, spares []string
	var ids []uint64
	remaining, hasLost := 0, false
	for _, c := range r.copies {
		if c.Kept && !expired[c.Name] {
			if c.BadObjects != allObjects {
				remaining++
			}
			hasLost = hasLost || c.BadObjects == allObjects || c.IsLost()
			continue
		}
		if c.hasSpare {
			spares = append(spares, spareFolder+c.Name)
		}
		if c.hasFile {
			files = append(files, c.Name)
		}
		if r.knows(c) {
			ids = append(ids, c.id())
		}
	}
	for _, names := range [][]string{spares, files} {
		if err := r.deleteFiles(ctx, slices.Values(names)); err != nil {
			return err
		}
	}
	r.Result.Copies, r.ExpiredCopies = remaining, r.ExpiredCopies+len(files)
	if err := r.Destination.Sync(ctx); err != nil { // no deleted copy may come back without its objects
		return err
	}
	for some := range slices.Chunk(ids, deleteBatch) {
		if err := r.Cluster.RememberCopies(ctx, nil, some); err != nil {
			return err
		}
	}
	if hasLost {
		return nil
	}
	if err := r.freeObjects(ctx, &r.objects, needed); err != nil {
		return err
	}
	return r.freeObjects(ctx, &r.spares, needed)
}

func (r *run) freeObjects(ctx context.Context, s *shelf, named *table) error {
	garbage, err := s.listed.filter(func(e entry) bool { return !named.hasRoot(e.Ref) }) // a cut object may still serve
	defer garbage.reset()
	if err != nil {
		return err
	}
	r.Progress.beginStep("freeing objects", garbage.bytes)
	err = r.deleteFiles(ctx, func(yield func(string) bool) {
		for e := range garbage.all() {
			if r.Progress.addBytes(e.Length); !yield(s.folder + e.name()) {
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
