package offsite

import (
	"cmp"
	"context"
	"math/rand/v2"

	"lcfs/pkg/lcfs"
)

// prepareLedger compares the destination with what the masters expect, and writes the first ledger
// before any copy has a spare.
func (r *run) prepareLedger(ctx context.Context) error {
	if r.Mark.ID == 0 { // not in a second attempt
		r.EarlierID, r.HasGoneBack = r.ledger.ID, r.mark().IsBehind(r.Marks)
		if r.ledger.ID == 0 && len(r.badLedgers) > 0 && len(r.Marks) == 1 { // the only disk has lost its id
			r.EarlierID = r.Marks[0].ID
		}
		// It may be a clone that takes turns with its original.
		if r.Mark.ID = r.ledger.ID; r.Mark.ID == 0 || r.HasGoneBack {
			r.Mark.ID = 1 + rand.Uint32N(1<<32-1)
		}
	}
	if r.HasGoneBack {
		if r.lostFiles.Add(1); r.ReportLoss != nil {
			r.ReportLoss(r.EarlierID, false)
		}
	}
	switch {
	case r.ledger.Volume != "" && !r.ledger.IsFirst:
		return r.amendLedger(ctx, nil)
	case len(r.badLedgers) > 0:
		return nil
	}
	// A crash between the two files must not look like a loss.
	r.ledger = ledger{Volume: r.Claim.Volume.String(), ID: r.Mark.ID, IsFirst: true}
	if err := r.ledger.write(ctx, r.Destination, ledgerName); err != nil {
		return err
	}
	r.ledger.IsFirst = false
	return r.ledger.write(ctx, r.Destination, spareFolder+ledgerName)
}

// amendLedger notes the marker, and which copies stay or are gone, although the run may fail.
func (r *run) amendLedger(ctx context.Context, expired map[string]bool) error {
	r.ledger.Copies = r.listEntries(func(c Copy) bool { return c.inLedger && !expired[c.Name] })
	r.ledger.Marker = r.marker.String()
	if err := r.ledger.write(ctx, r.Destination, withSpare(ledgerName)...); lcfs.KindOf(err) != lcfs.NoSpace {
		return err
	}
	return nil
}

func (r *run) listEntries(accept func(Copy) bool) (entries []ledgerEntry) {
	for _, c := range r.copies {
		if c.Kept && accept(c) {
			entries = append(entries, ledgerEntry{c.Name, c.Stays, c.isRemembered,
				c.segments, c.BadObjects, c.accepted})
		}
	}
	return entries
}

// updateLedger lists the copies that remain. Their files become durable first.
func (r *run) updateLedger(ctx context.Context, expired map[string]bool) error {
	l := ledger{Volume: r.Claim.Volume.String(), ID: r.Mark.ID, Marker: r.marker.String(),
		ReadBackAt: r.arc.from + r.arc.length, ReadBackOn: r.ledger.ReadBackOn, Rotten: map[uint64]uint64{},
		Copies: r.listEntries(func(c Copy) bool { return !expired[c.Name] })}
	if r.ReadBack > 0 {
		l.ReadBackOn = r.began
	}
	for e := range r.spares.listed.all() {
		if r.spares.trusted.hasEntry(e) || r.spares.sent.has(e.Ref) {
			l.SpareTime = max(l.SpareTime, e.value)
		}
	}
	for e := range r.objects.listed.all() {
		if !r.objects.seemsWhole(e.Ref) && len(l.Rotten) < maxRotten {
			l.Rotten[e.prefix()] = e.value
		}
	}
	r.DamagedCopies, r.StayingCopies = 0, 0
	for _, e := range l.Copies {
		if e.Bad > e.Accepted {
			r.DamagedCopies++
		}
		if e.Stays {
			r.StayingCopies++
		}
	}
	if err := cmp.Or(r.Destination.Sync(ctx), r.confirmClaim(ctx)); err != nil {
		return err
	}
	err := l.write(ctx, r.Destination, withSpare(ledgerName)...)
	r.HasCounted = err == nil
	return err
}
