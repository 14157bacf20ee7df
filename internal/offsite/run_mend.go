package offsite

import (
	"cmp"
	"context"
	"io"
	"math"
	"time"

	"lcfs/pkg/lcfs"
)

// mendCopy gives a copy that remains both files of all its metadata, and counts its bad objects.
// needed has the objects of the newer copies, and gets those of this one.
func (r *run) mendCopy(ctx context.Context, c *Copy, needed *table) error {
	f, err := loadCopy(ctx, r.Destination, *c)
	if err == nil {
		defer f.reset()
	}
	switch isForeign := err == nil && f.Volume != r.Claim.Volume; {
	case lcfs.KindOf(err) == lcfs.IO: // the bytes may come back
		c.BadObjects, r.obstacle = allObjects, lcfs.WithRemedy(err, "no copy expires until %s can be read; "+
			"if that lasts, remove this file from the destination, and also from its folder %s", c.Name, spareFolder)
		return nil
	case c.Deleted && (isForeign || isDamage(err) && !c.inLedger && !r.knows(*c)),
		isDamage(err) && r.AcceptLosses && c.BadObjects == allObjects:
		c.Kept = false
		return nil
	case c.Deleted && isDamage(err):
		if c.BadObjects != allObjects {
			r.lostFiles.Add(1)
		}
		c.BadObjects = allObjects
		return nil
	case isForeign || isDamage(err):
		c.BadObjects, r.obstacle = allObjects, obstacleError(*c)
		return nil
	case err != nil:
		return err
	}
	if c.Name != r.Copy.Name {
		if err = r.mendFilesOf(ctx, f); err == nil {
			c.segments, err = r.mendSegmentsOf(ctx, f, needed)
		}
	}
	if err != nil {
		return err
	}
	var bad uint64
	err = f.eachObject(func(e entry) {
		if !r.objects.seemsWhole(e.Ref) {
			bad++
		}
		if !needed.has(e.Ref) {
			needed.add(e.Ref, 0)
		}
	})
	c.BadObjects = bad
	if c.accepted = min(c.accepted, c.BadObjects); r.AcceptLosses {
		c.accepted = c.BadObjects
	}
	return cmp.Or(err, needed.sort())
}

func obstacleError(c Copy) error {
	return lcfs.Errorf("expire copies", lcfs.Corrupt, "no copy expires, because %q is no intact copy of this volume", c.Name).
		WithRemedy("remove that file from the destination, and also from its folder %s", spareFolder)
}

// mendFilesOf writes the file of a copy again, or its spare.
func (r *run) mendFilesOf(ctx context.Context, f *copyFile) error {
	for i, name := range withSpare(f.Name) {
		exists := []bool{f.hasFile, f.hasSpare}[i]
		if exists && f.source == name {
			continue
		}
		if exists && i > 0 {
			if !r.CheckAll && r.ReadBack == 0 && f.Name != r.previous.Name {
				continue
			}
			if err := verifyCopyFile(ctx, r.Destination, f.Copy, name, ""); err == nil {
				continue
			} else if !isDamage(err) {
				return err
			}
		}
		if exists || f.inLedger || i == 0 { // otherwise 0.4 wrote the copy, or its run was killed
			r.lostFiles.Add(1)
		}
		body := io.NewSectionReader(f.file, 0, f.size)
		if err := r.Destination.Put(ctx, name, body, r.lockEnd(time.Now())); err != nil {
			return err
		}
	}
	return nil
}

// mendSegmentsOf writes each missing file of a segment from the other one. It returns how many
// segments have a spare then.
func (r *run) mendSegmentsOf(ctx context.Context, f *copyFile, seen *table) (uint64, error) {
	want := f.segments
	if !f.inLedger {
		want = math.MaxUint64
	}
	hasSpare := func(o Ref) bool { return r.spares.listed.hasRoot(o) || r.spares.sent.has(o) }
	segments, err := f.findSegments(ctx, r.Destination, want, hasSpare, seen.has)
	defer segments.reset()
	if err != nil {
		return 0, err
	}
	err = forEach(ctx, segments.all(), func(ctx context.Context, e entry) error {
		from, to := &r.objects, &r.spares
		if !from.seemsWhole(e.Ref) {
			from, to = to, from
		}
		if to.seemsWhole(e.Ref) || !from.seemsWhole(e.Ref) {
			return nil
		}
		object, release := r.buffers.take(e.Ref)
		defer release()
		if err := verifyObject(ctx, r.Destination, from.folder+e.name(), "", e.Ref, object); isDamage(err) {
			from.bad.add(e.Ref, 0)
			return nil
		} else if err != nil {
			return err
		}
		if to == &r.spares && f.inLedger || to == &r.objects && !r.inherited.has(e.Ref) {
			r.lostFiles.Add(1)
		}
		return r.putObject(ctx, to, e.Ref, sectionOf(object))
	})
	for _, s := range r.shelves() {
		err = cmp.Or(err, s.sent.sort(), s.bad.sort())
	}
	return segments.countWhere(func(e entry) bool { return r.spares.seemsWhole(e.Ref) }), err
}
