package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	opRecord        = "record the destination"
	maxDestinations = 16
	maxRule         = 80   // bytes
	maxRunError     = 600  // characters
	maxRecord       = 4096 // bytes of an option
	maxDisks        = 8    // at one address
)

// RecordOffsite keeps the schedule of a destination and the outcome of its last run for the status.
func (s *Service) RecordOffsite(ctx context.Context, q *wire.RecordOffsiteRequest) (*wire.RecordOffsiteReply, error) {
	return askLeader(ctx, s, wire.AdminClient.RecordOffsite, q, func(l *Leader) (*wire.RecordOffsiteReply, error) {
		return l.recordDestination(q, time.Now())
	})
}

// recordDestination takes no lock. Of two changes at the same moment one may be lost, which the
// next run mends.
func (l *Leader) recordDestination(q *wire.RecordOffsiteRequest, now time.Time) (*wire.RecordOffsiteReply, error) {
	if q.Address == "" || len(q.Address) > status.MaxOffsiteAddress || q.Every < 0 || len(q.Keep) > maxRule {
		return nil, lcfs.Errorf(opRecord, lcfs.Invalid, "the address or the schedule is not valid")
	}
	var all []status.Offsite
	var old report.DestinationRecord
	var known bool
	l.Term.View(func(v *state.View) {
		all = report.ListDestinations(v, now)
		if old, known = report.FindDestination(v, q.Address); !known {
			_ = json.Unmarshal([]byte(v.Option(state.RotPrefix+q.Address)), &old.Disks) // mostly absent
		}
	})
	if err := l.noteOwnCopies(q.Outcome); err != nil {
		return nil, err
	}
	next := updateDestination(old, q, now)
	reply := &wire.RecordOffsiteReply{Known: known, Due: next.IsDue(now), Keep: old.Keep, Copies: old.Copies,
		KeepsLosses: true}
	for _, d := range old.Disks {
		reply.Disks = append(reply.Disks, &wire.OffsiteDisk{Ledger: d.Ledger, Number: d.Number,
			HasRot: needsFullRead(d)})
	}
	switch {
	case q.Forget:
		return reply, l.forgetDestination(q.Address, old.Disks)
	case reply.Known && reflect.DeepEqual(next, old):
		return reply, nil
	case !reply.Known && !q.Adds && q.Every == 0 && q.Outcome.GetCopyTime() == 0:
		return reply, nil // a mistyped address does not stay in the status
	case !reply.Known && len(all) >= maxDestinations:
		if err := l.evictDestination(all); err != nil {
			return nil, err
		}
	}
	next.IsNoted = true
	record, err := json.Marshal(next)
	if len(record) > maxRecord { // JSON has long escapes
		next.Error = fmt.Sprintf("%.*s", maxRunError/2, next.Error)
		record, err = json.Marshal(next)
	}
	if err != nil {
		return nil, err
	}
	return reply, l.storeDestination(q.Address, record)
}

// noteOwnCopies keeps the time of the last copy of 0.4, before a record changes or goes.
func (l *Leader) noteOwnCopies(run *wire.OffsiteOutcome) error {
	var stored string
	var until int64
	l.Term.View(func(v *state.View) { stored, until = v.Option(state.OwnCopiesUntil), report.FindOwnCopiesUntil(v) })
	if !run.GetIsRemembered() {
		until = max(until, run.GetCopyTime())
	}
	if until == 0 || stored == fmt.Sprint(until) {
		return nil
	}
	_, err := l.Term.Propose(&state.SetOption{Name: state.OwnCopiesUntil, Value: fmt.Sprint(until)})
	return err
}

func needsFullRead(d report.DiskRecord) bool { return d.HasRot || d.MayRot }

// diskOfOldRelease stands for a disk without a ledger. The id 0 would match every disk.
const diskOfOldRelease = math.MaxUint32

// addLosses lets only a run that has looked at all copies take losses back, and only those of its
// own disk. If rot was found, that run must have read everything; if the disk's id has changed, it
// must also have met the rot, or it may have been on a twin. number is that of a new copy.
func addLosses(o *report.DestinationRecord, found *wire.OffsiteLosses, number uint64) {
	this, others := report.DiskRecord{Ledger: found.Ledger}, []report.DiskRecord{}
	for _, d := range o.Disks {
		isOwn := d.Ledger == this.Ledger || d.Ledger == 0 || d.Ledger == found.EarlierLedger
		mayBeTwin := d.Ledger != this.Ledger && !found.HasMetRot && !found.IsAccepted && d.Files > 0
		isMended := found.IsTotal && isOwn && (!d.HasRot || found.HasReadAll && !mayBeTwin)
		if d.Ledger == this.Ledger {
			d.MayRot = d.MayRot && !(found.IsTotal && found.HasReadAll)
		} else if isMended && d.HasRot {
			d.Ledger, d.MayRot = cmp.Or(d.Ledger, diskOfOldRelease), true
		}
		if isMended || found.IsAccepted {
			d.Files, d.Copies, d.HasRot = 0, 0, d.HasRot && !isMended
		}
		if d.Ledger == this.Ledger {
			this = d
		} else if d != (report.DiskRecord{Ledger: d.Ledger}) {
			others = append(others, d)
		}
	}
	this.Number, this.HasRot = cmp.Or(number, this.Number), this.HasRot || found.HasRot
	this.Files, this.Copies = max(this.Files, found.Files), max(this.Copies, found.DamagedCopies)
	if found.IsEmpty {
		this.Number, this.Copies = 0, max(this.Copies, o.Copies)
	}
	o.Disks = append([]report.DiskRecord{this}, others[:min(len(others), maxDisks-1)]...)
	o.LostFiles, o.DamagedCopies, o.HasRot = 0, 0, false
	for _, d := range o.Disks {
		o.LostFiles, o.DamagedCopies, o.HasRot = o.LostFiles+d.Files, o.DamagedCopies+d.Copies, o.HasRot || d.HasRot
	}
}

func updateDestination(o report.DestinationRecord, q *wire.RecordOffsiteRequest,
	now time.Time) report.DestinationRecord {
	if o.EverySeconds == 0 && q.Every > 0 {
		o.Since = now.Truncate(time.Second) // like the time of a copy
	}
	if o.EverySeconds == 0 || q.Adds {
		o.EverySeconds = q.Every / int64(time.Second)
	}
	o.LacksReadBack = o.LacksReadBack && !q.Adds
	run := q.Outcome
	if found := cmp.Or(q.Check, run.GetLosses()); found != nil {
		addLosses(&o, found, run.GetNumber())
	}
	if o.Keep = cmp.Or(q.Keep, o.Keep); q.Begins && o.Copies > 0 { // a copy is due at once
		o.LastCopy, o.Bytes, o.Copies, o.MissingChunks = time.Time{}, 0, 0, 0
		if o.EverySeconds > 0 {
			o.Since = now.Truncate(time.Second)
		}
	}
	if run == nil {
		return o
	}
	o.LacksReadBack = run.LacksReadBack
	o.LastRun, o.Error = now, fmt.Sprintf("%.*s", maxRunError, run.Error)
	if run.CopyTime != 0 {
		o.Copies, o.MissingChunks, o.IsOnMastersDisk = run.Copies, run.MissingChunks, run.IsOnMastersDisk
		if run.MissingChunks == 0 {
			o.LastCopy, o.Bytes = time.Unix(0, run.CopyTime), run.Bytes
			// The schedule counts by this clock. A copy from a slower one would stay due.
			if at := now.Add(-time.Duration(run.Age)); run.Age > 0 && at.Sub(o.LastCopy).Abs() > time.Minute {
				o.LastCopy = at
			}
		}
	}
	return o
}

// forgetDestination keeps the knowledge of rot, or a later copy would use the rotten objects.
func (l *Leader) forgetDestination(address string, disks []report.DiskRecord) error {
	var rotten []report.DiskRecord
	for _, d := range disks {
		if needsFullRead(d) {
			rotten = append(rotten, report.DiskRecord{Ledger: d.Ledger, HasRot: d.HasRot, MayRot: d.MayRot})
		}
	}
	var text []byte
	if len(rotten) > 0 {
		text, _ = json.Marshal(rotten) // numbers always encode
	}
	if _, err := l.Term.Propose(&state.SetOption{Name: state.RotPrefix + address, Value: string(text)}); err != nil {
		return err
	}
	return l.storeDestination(address, nil)
}

// evictDestination forgets the destination without a schedule that was used longest ago.
func (l *Leader) evictDestination(all []status.Offsite) error {
	all = slices.DeleteFunc(all, func(o status.Offsite) bool { return o.EverySeconds > 0 })
	if len(all) == 0 {
		return lcfs.Errorf(opRecord, lcfs.Limit, "the cluster has %d destinations already", maxDestinations).
			WithRemedy("take one out with 'lcfs offsite remove'")
	}
	oldest := slices.MinFunc(all, func(a, b status.Offsite) int { return a.LastRun.Compare(b.LastRun) })
	var record report.DestinationRecord
	l.Term.View(func(v *state.View) { record, _ = report.FindDestination(v, oldest.Address) })
	return l.forgetDestination(oldest.Address, record.Disks)
}

func (l *Leader) storeDestination(address string, record []byte) error {
	_, err := l.Term.Propose(&state.SetOption{Name: state.DestinationPrefix + address, Value: string(record)})
	return err
}
