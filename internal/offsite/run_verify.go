package offsite

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"
)

// fewRotten is the number of rotten objects that each run reads again, as a server may recover.
const fewRotten = 4

// shelf is what a run knows of the objects, or of their spares.
type shelf struct {
	folder      string           // before the name of an object
	isUnchanged func(entry) bool // since a run has trusted the file

	// The first two tables have the files' times.
	listed  table
	trusted table // of listed: unchanged, or read back
	bad     table // of listed: read back, and wrong
	sent    table
}

// isStored reports whether a new copy may use a file, as of the tables' last sort.
func (s *shelf) isStored(o Ref) bool { return s.trusted.has(o) || s.sent.has(o) }

// seemsWhole reports whether nothing is known against a file.
func (s *shelf) seemsWhole(o Ref) bool { return s.sent.has(o) || s.listed.has(o) && !s.bad.has(o) }

func (r *run) listShelves(ctx context.Context) error {
	if err := listObjects(ctx, r.Destination, "", &r.objects.listed, r.Progress); err != nil {
		return err
	}
	return listObjects(ctx, r.Destination, spareFolder, &r.spares.listed, nil)
}

// arc is a part of the circle of all roots. As roots are random, it has that part of the objects.
type arc struct{ from, length uint64 }

func (a arc) has(o Ref) bool { return a.length > 0 && o.prefix()-a.from <= a.length }

// chooseArc returns the roots that this run reads back. A turn takes one period less than
// ReadBack, because a root may have to wait that long for its run.
func (r *run) chooseArc() arc {
	if r.ReadBack <= 0 {
		return arc{from: r.ledger.ReadBackAt}
	}
	turn, since := r.ReadBack-r.Every, time.Duration(0)
	if !r.ledger.ReadBackOn.IsZero() {
		// After a long pause, the copy must not wait until all is read.
		since = min(max(0, r.began.Sub(r.ledger.ReadBackOn)), max(turn/4, r.Every))
	}
	if r.IsScheduled {
		since = max(since, r.Every)
	}
	if since > 0 && since >= turn {
		return arc{r.ledger.ReadBackAt, math.MaxUint64}
	}
	return arc{r.ledger.ReadBackAt, uint64(float64(since)/float64(max(turn, 1))*(1<<62)) << 2}
}

// verifyInherited lists the destination, and decides which of its files to trust.
func (r *run) verifyInherited(ctx context.Context) error {
	if err := r.listShelves(ctx); err != nil {
		return err
	}
	r.drawSample(&r.inherited, runSample)
	r.arc = r.chooseArc()
	rotten, err := r.readShelvesBack(ctx)
	if rotten && r.ReportLoss != nil {
		r.ReportLoss(r.ledger.ID, true)
	}
	if err == nil && rotten && !r.CheckAll { // where one file rots, others do
		r.CheckAll = true
		_, err = r.readShelvesBack(ctx)
	}
	if err == nil {
		r.lostFiles.Add(r.inherited.countWhere(func(e entry) bool { return !r.objects.trusted.has(e.Ref) }))
	}
	return err
}

// readShelvesBack fills trusted and bad. It reports damage that no listing shows.
func (r *run) readShelvesBack(ctx context.Context) (bool, error) {
	r.Progress.beginStep("checking the earlier copies", r.objects.listed.bytes+r.spares.listed.bytes)
	var rotten atomic.Bool
	for _, s := range r.shelves() {
		s.trusted.reset()
		s.bad.reset()
		err := forEach(ctx, s.listed.all(), func(ctx context.Context, e entry) error {
			defer r.Progress.addBytes(e.Length)
			isUsed, unchanged := s == &r.spares || r.inherited.has(e.Ref), s.isUnchanged(e)
			isKnown := s == &r.objects && r.ledger.isRotten(e)
			isInDoubt := isUsed && !unchanged || r.ledger.Rotten[e.prefix()] != 0 && !isKnown
			whole := isInDoubt || r.CheckAll || r.arc.has(e.Ref) || isKnown && len(r.ledger.Rotten) <= fewRotten
			if isKnown && !whole {
				s.bad.add(e.Ref, 0)
				return nil
			}
			if !e.isValid() || !isUsed && !whole {
				return nil
			}
			var err error
			if whole || s == &r.objects && r.sample[e.Ref] != nil {
				err = r.verify(ctx, s.folder+e.name(), "", e.Ref, whole)
			}
			switch {
			case isDamage(err):
				s.bad.add(e.Ref, 0)
				rotten.CompareAndSwap(false, unchanged || !isUsed && !isKnown)
			case err != nil && (isInDoubt || !whole || !isWrongFile(err)):
				return err
			case err != nil: // the read-back must not keep the copy from being made
				if r.unread.Store(&err); isKnown {
					s.bad.add(e.Ref, 0)
				} else if isUsed {
					s.trusted.add(e.Ref, e.value)
				}
			default:
				s.trusted.add(e.Ref, e.value)
			}
			return nil
		})
		if err = cmp.Or(err, s.trusted.sort(), s.bad.sort()); err != nil {
			return rotten.Load(), err
		}
	}
	return rotten.Load(), nil
}
