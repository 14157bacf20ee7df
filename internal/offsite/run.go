package offsite

import (
	"cmp"
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"lcfs/internal/retention"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

const maxScans = 3 // in one run

// Cluster is the cluster of a run, locked against other runs. It is safe for concurrent use.
type Cluster interface {
	// ListChunks calls f for each closed chunk that a file or a snapshot uses.
	ListChunks(ctx context.Context, f func(Chunk)) error
	// ScanState has the mounts flush, and passes the state of one moment to f. The cluster then
	// holds the chunks of this state, unless its disks run full.
	ScanState(ctx context.Context, f func(StatePart) error) error
	// ReadChunk fills dst with the first bytes of a chunk, until accept agrees. Kinds: NotFound if
	// the chunk is gone; Unavailable if a later attempt may succeed; others if it is damaged.
	ReadChunk(ctx context.Context, id lcfs.ChunkID, dst []byte, accept func() bool) error
	// ConfirmLock returns an error unless the run still has the lock.
	ConfirmLock(ctx context.Context) error
	// RememberCopies changes Memory.Copies for later runs.
	RememberCopies(ctx context.Context, add, drop []uint64) error
}

// Chunk names a chunk and its object.
type Chunk struct {
	ID lcfs.ChunkID
	Ref
}

// StatePart is a part of a scan. The first part has only the keys. Each further part has the rows
// of one segment, and those of its chunks that files or snapshots use.
type StatePart struct {
	MastersKey [keySize]byte
	Keyring    *keys.Keyring
	Rows       []byte
	Chunks     []Chunk
}

// Memory says which copies a cluster has made. If its masters go back to an earlier state, so does
// their memory, and the later copies stay: only these have the later files.
type Memory struct {
	Incarnation uint64 // see Copy
	Copies      map[uint64]bool
	Until       time.Time // of the last copy that is not in Copies, because 0.4 made or recorded it
}

// RunConfig configures a run.
type RunConfig struct {
	Destination Destination
	Cluster     Cluster
	Memory
	Claim    Claim
	Lock     time.Duration // for which object lock protects the copy, at least; 0 = no lock
	Progress *Progress

	CheckAll     bool          // read back all objects, and not only a sample
	ReadBack     time.Duration // in which the runs together read all objects; 0 = never
	Every        time.Duration // the period of the schedule, or 0
	IsScheduled  bool          // the schedule has started this run
	AcceptLosses bool          // forget the lost copies, and report the damaged ones no more

	Marks []Mark // of the disks that have been at this address
	// ReportLoss is called at once for a loss that the next run cannot find if this one dies.
	ReportLoss func(id uint32, isRot bool)
}

// Result says what a run has done.
type Result struct {
	Copy                     Copy // its Number is 0 if the run has written none
	IsRemembered             bool // the masters have the copy in their Memory
	SentObjects, SentBytes   uint64
	DamagedObjects           uint64 // files that the destination had lost or changed, also mended ones
	FreedObjects, FreedBytes uint64
	Copies, ExpiredCopies    int
	Unreadable               error // why one of the missing chunks is missing

	Mark           Mark   // Number is 0 without a copy
	HasJoinedRules bool   // the marker and the ledger had different ones
	EarlierID      uint32 // of the ledger, before the run
	Keep           retention.Rule
	IsEmpty        bool // the destination has no marker and no copy, and the run may not begin it
	HasGoneBack    bool // the destination is behind its mark

	HasCounted    bool // the run has looked at all copies, and the ledger has the result
	HasReadAll    bool
	HasMetRot     bool // bytes that it has read were wrong
	DamagedCopies int  // that remain damaged or lost
	StayingCopies int
}

// run is one call of Run.
type run struct {
	RunConfig
	Result
	verifier
	catalog
	began  time.Time
	marker marker // as the destination should have it
	found  marker // with the number of the last run, and the rule by which copies may be gone
	arc    arc

	previous        Copy  // the newest copy at the beginning, if it is intact
	inherited       table // its objects, with their times
	objects, spares shelf
	lostFiles       atomic.Uint64
	unread          atomic.Pointer[error] // a refusal in the read-back
	obstacle        error                 // to the expiry
}

// Run makes a copy, and deletes the expired ones. It returns both a copy and an error if only the
// expiry or the read-back has failed.
// Kinds: as for ClaimDestination, and those of the cluster.
func Run(ctx context.Context, c RunConfig) (Result, error) {
	r := &run{RunConfig: c, verifier: verifier{from: c.Destination, buffers: newBuffers()}, began: time.Now()}
	r.Memory.Copies = maps.Collect(maps.All(c.Copies))
	r.objects.isUnchanged, r.spares.folder = r.inherited.hasEntry, spareFolder
	r.spares.isUnchanged = func(e entry) bool { return e.value <= r.ledger.SpareTime }
	err := r.runSteps(ctx)
	if lcfs.KindOf(err) == lcfs.NoSpace && r.makeRoom(ctx) == nil && r.FreedObjects+uint64(r.ExpiredCopies) > 0 {
		r.endAttempt()
		err = r.runSteps(ctx)
	}
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	if r.Mark.ID != 0 && !r.HasCounted { // the ledger has not got its new id
		r.Mark.ID = cmp.Or(r.ledger.ID, r.EarlierID, r.Mark.ID)
	}
	if r.endAttempt(); lcfs.KindOf(err) == lcfs.IO {
		r.DamagedObjects = max(r.DamagedObjects, 1)
	}
	return r.Result, err
}

func (r *run) runSteps(ctx context.Context) error {
	for _, step := range []func(context.Context) error{r.claimDestination, r.loadCatalog, r.prepareLedger,
		r.loadPrevious, r.verifyInherited, r.sendClosedChunks, r.makeCopy, r.expireCopies} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if refusal := r.unread.Load(); refusal != nil {
		return *refusal
	}
	return nil
}

// endAttempt adds the figures of the tables to the result, and frees the tables.
func (r *run) endAttempt() {
	r.DamagedObjects = max(r.DamagedObjects, r.lostFiles.Swap(0))
	r.HasReadAll = r.HasCounted && r.CheckAll && r.unread.Load() == nil
	r.inherited.reset()
	for _, s := range r.shelves() {
		r.SentObjects, r.SentBytes = r.SentObjects+s.sent.count(), r.SentBytes+s.sent.bytes
		r.HasMetRot = r.HasMetRot || s.bad.count() > 0
		for _, t := range []*table{&s.listed, &s.trusted, &s.bad, &s.sent} {
			t.reset()
		}
	}
}

func (r *run) shelves() []*shelf { return []*shelf{&r.objects, &r.spares} }

func (r *run) claimDestination(ctx context.Context) error {
	d := r.Destination
	old, next, err := r.Claim.check(ctx, d)
	if r.IsEmpty = lcfs.KindOf(err) == lcfs.NotFound; err != nil {
		if lcfs.KindOf(err) == lcfs.Conflict && old == (marker{}) {
			r.lostFiles.Add(1)
		}
		return err
	}
	r.found = marker{r.Claim.Owner, old.run, cmp.Or(r.Claim.Keep, old.keep, next.keep)}
	r.HasJoinedRules = r.Claim.Keep == retention.Rule{} && old != marker{} && next.keep != old.keep
	r.marker, r.Keep, next.run = old, next.keep, rand.Uint64()
	err = d.List(ctx, PartialFolder, func(f File) error { return d.Delete(ctx, f.Name) })
	if err == nil {
		err = next.write(ctx, d)
	}
	if err == nil {
		r.marker = next
	}
	return err
}

// confirmClaim returns an error if another run may be writing to the destination.
func (r *run) confirmClaim(ctx context.Context) error {
	if err := r.Cluster.ConfirmLock(ctx); err != nil {
		return err
	}
	return r.confirmMarker(ctx)
}

// confirmMarker is the part of confirmClaim that notices other clusters.
func (r *run) confirmMarker(ctx context.Context) error {
	now, err := readMarker(ctx, r.Destination, "")
	if err != nil && !isDamage(err) {
		return err
	}
	if now.Owner != r.marker.Owner && err == nil {
		_, _, err = Claim{Owner: r.Claim.Owner}.check(ctx, r.Destination) // explains a take-over
		if err != nil {
			return err
		}
	}
	if now != r.marker {
		return lcfs.Errorf(opClaim, lcfs.Conflict, "another command has claimed the destination during this run").
			WithRemedy("see that no cloned or restored master writes there, and run this again")
	}
	return nil
}

// knows reports whether the masters have a copy in their memory.
func (r *run) knows(c Copy) bool { return r.Memory.Copies[c.id()] }

func (r *run) loadCatalog(ctx context.Context) error {
	r.catalog, r.obstacle = catalog{}, nil
	if err := r.readLedgers(ctx, r.Destination); err != nil || r.refusal != nil {
		return cmp.Or(err, r.refusal)
	}
	if err := r.compareCopies(ctx, r.Destination, r.found, r.knows); err != nil {
		return err
	}
	r.CheckAll = r.CheckAll || len(r.badLedgers) == 2 || slices.ContainsFunc(r.Marks, func(m Mark) bool {
		return m.HasRot && (m.ID == r.ledger.ID || m.ID == 0 || r.ledger.ID == 0 && len(r.copies) > 0)
	})
	for i := range r.copies {
		c := &r.copies[i]
		// A copy without a readable head has only the word of the ledger.
		isOurs := c.Owner == r.Claim.Owner || c.Owner == Owner{} && (c.inLedger || r.knows(*c))
		isOldOwn := !c.Stays && !c.isRemembered && !c.Time.After(r.Until)
		c.Stays = !isOurs || c.Incarnation != r.Incarnation || !r.knows(*c) && !isOldOwn
		if c.Stays && c.hasSpare && c.Err == nil && c.Volume == r.Claim.Volume { // whatever the ledger says
			c.Kept, c.Deleted = true, false
		}
		if r.AcceptLosses && !c.hasFile && !c.hasSpare {
			c.Kept, c.Deleted = false, true
		}
	}
	return nil
}

func (r *run) loadPrevious(ctx context.Context) (err error) {
	r.lostFiles.Add(uint64(len(r.badLedgers)))
	r.previous = Copy{}
	for _, c := range slices.Backward(r.copies) {
		if !c.Deleted {
			if r.previous, err = r.inherited.addObjectsOf(ctx, r.Destination, c); isDamage(err) {
				r.previous, err = Copy{}, nil
			}
			break
		}
	}
	return err
}

// makeCopy scans the state, sends its objects, and writes the copy's file.
func (r *run) makeCopy(ctx context.Context) error {
	var s scan
	defer s.reset()
	for range maxScans {
		s.reset()
		if err := r.scanState(ctx, &s); err != nil {
			return err
		}
		vanished, err := r.sendScannedObjects(ctx, &s)
		if err != nil {
			return err
		}
		if !vanished {
			break
		}
	}
	c := Copy{Number: r.lastNumber() + 1, Time: s.time, Owner: r.Claim.Owner, Incarnation: r.Incarnation,
		MissingChunks: s.objects.countWhere(func(e entry) bool { return !r.objects.isStored(e.Ref) })}
	objects, err := s.objects.filter(func(e entry) bool { return r.objects.isStored(e.Ref) })
	defer objects.reset()
	segments, filterErr := s.objects.filter(func(e entry) bool { return e.value == 0 })
	defer segments.reset()
	if err = cmp.Or(err, filterErr); err == nil && r.Lock > 0 {
		c.LockedUntil = r.lockEnd(time.Now())
		if err = r.extendLocks(ctx, &r.objects, objects, &c.LockedUntil); err == nil {
			err = r.extendLocks(ctx, &r.spares, segments, &c.LockedUntil)
		}
	}
	if err != nil {
		return err
	}
	return r.commitCopy(ctx, c, objects, segments, &s.state)
}

// commitCopy writes the copy's file once its objects are durable, and a new listing has them all.
func (r *run) commitCopy(ctx context.Context, c Copy, objects, segments *table, state *stateWriter) error {
	if err := r.Destination.Sync(ctx); err != nil {
		return err
	}
	if err := r.listShelves(ctx); err != nil {
		return err
	}
	remains := func(s *shelf, wanted *table) func(entry) bool {
		return func(e entry) bool { return wanted.has(e.Ref) && (s.trusted.hasEntry(e) || s.sent.has(e.Ref)) }
	}
	found, err := r.objects.listed.filter(remains(&r.objects, objects))
	defer found.reset()
	if err != nil {
		return err
	}
	c.segments = r.spares.listed.countWhere(remains(&r.spares, segments))
	if lost := objects.count() - found.count() + segments.count() - c.segments; lost > 0 {
		return lcfs.Errorf("write offsite copy", lcfs.IO, "the destination has lost or changed %s during the run",
			units.Count(lost, "object")).WithRemedy("see that no other program or rule touches its files, and run this again")
	}
	return r.putCopy(ctx, c, found, state)
}

// lockEnd returns the end of a lock that begins at some time. It is twice as long as wanted, so
// that few runs have to extend it.
func (r *run) lockEnd(from time.Time) time.Time {
	if r.Lock == 0 {
		return time.Time{}
	}
	return from.Add(2 * r.Lock).Truncate(time.Second)
}

// extendLocks makes the locks of some files last long enough, and lowers earliest to their first
// end.
func (r *run) extendLocks(ctx context.Context, s *shelf, objects *table, earliest *time.Time) error {
	now := time.Now()
	short, err := objects.filter(func(e entry) bool {
		var end time.Time
		if s.sent.has(e.Ref) {
			end = r.lockEnd(r.began)
		} else if stored, _ := s.trusted.find(e.Ref); r.inherited.has(e.Ref) && s.isUnchanged(stored) &&
			(s == &r.objects || r.previous.inLedger) {
			end = r.previous.LockedUntil
		}
		if end.Before(now.Add(r.Lock)) || end.After(r.lockEnd(now)) { // a later end may be forged
			return true
		}
		if end.Before(*earliest) {
			*earliest = end
		}
		return false
	})
	defer short.reset()
	if err != nil {
		return err
	}
	r.Progress.beginStep("extending the object locks", short.bytes)
	return forEach(ctx, short.all(), func(ctx context.Context, e entry) error {
		defer r.Progress.addBytes(e.Length)
		return r.Destination.Lock(ctx, s.folder+e.name(), r.lockEnd(now))
	})
}

func (r *run) putCopy(ctx context.Context, c Copy, objects *table, state *stateWriter) error {
	var file spool
	defer file.reset()
	if err := writeCopy(&file, &c, objects, state); err != nil {
		return err
	}
	if err := r.Cluster.RememberCopies(ctx, []uint64{c.id()}, nil); err != nil {
		return err
	}
	r.Memory.Copies[c.id()] = true
	if err := r.confirmClaim(ctx); err != nil {
		return err
	}
	d := r.Destination
	for _, name := range withSpare(c.Name) {
		if err := d.Put(ctx, name, io.NewSectionReader(file.file, 0, file.size), r.lockEnd(time.Now())); err != nil {
			return err
		}
		r.SentBytes += uint64(file.size)
	}
	if err := d.Sync(ctx); err != nil {
		return err
	}
	for _, name := range withSpare(c.Name) {
		if err := verifyCopyFile(ctx, d, c, name, ""); err != nil {
			return err
		}
	}
	c.Kept, c.hasFile, c.hasSpare, c.isRemembered = true, true, true, true
	r.Mark.Number = c.Number
	r.Copy, r.IsRemembered, r.copies = c, true, append(r.copies, c)
	return nil
}
