package offsite

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"lcfs/internal/retention"
	"lcfs/internal/units"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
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

// RunConfig configures a run.
type RunConfig struct {
	Destination Destination
	Cluster     Cluster
	Incarnation uint64 // of the cluster; see Copy
	Claim       Claim
	Lock        time.Duration // for which object lock protects the copy, at least; 0 = no lock
	CheckAll    bool          // read back all objects, and not only a sample
	Progress    *Progress
}

// Result says what a run has done.
type Result struct {
	Copy                     Copy // its Number is 0 if the run has written none
	SentObjects, SentBytes   uint64
	DamagedObjects           uint64 // that the destination had lost or changed
	FreedObjects, FreedBytes uint64
	Copies, ExpiredCopies    int
	Unreadable               error // why one of the missing chunks is missing
}

// run is one call of Run.
type run struct {
	RunConfig
	Result
	verifier
	began  time.Time
	keep   retention.Rule
	marker marker // as the destination should have it

	copies   []Copy // at the beginning
	previous Copy   // the newest of them, if it is intact

	// The first three tables have the objects' times.
	inherited table // the objects of previous
	listed    table
	trusted   table // of listed: unchanged since previous, or read back
	sent      table
}

// Run makes a copy, and deletes the expired ones. It returns both a copy and an error if only the
// expiry has failed. Kinds: as for ClaimDestination, and those of the cluster.
func Run(ctx context.Context, c RunConfig) (Result, error) {
	r := &run{RunConfig: c, verifier: verifier{from: c.Destination, buffers: newBuffers()}, began: time.Now()}
	err := r.runSteps(ctx)
	if lcfs.KindOf(err) == lcfs.NoSpace && r.makeRoom(ctx) == nil && r.FreedObjects+uint64(r.ExpiredCopies) > 0 {
		err = r.runSteps(ctx)
	}
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return r.Result, err
}

func (r *run) runSteps(ctx context.Context) (err error) {
	for _, step := range []func(context.Context) error{r.claimDestination, r.loadPrevious, r.verifyInherited,
		r.sendClosedChunks, r.makeCopy, r.expireCopies} {
		if err = step(ctx); err != nil {
			break
		}
	}
	r.SentObjects, r.SentBytes = r.SentObjects+r.sent.count(), r.SentBytes+r.sent.bytes
	for _, t := range []*table{&r.inherited, &r.listed, &r.trusted, &r.sent} {
		t.reset()
	}
	return err
}

func (r *run) claimDestination(ctx context.Context) error {
	d := r.Destination
	old, next, err := r.Claim.check(ctx, d)
	if err != nil {
		return err
	}
	r.marker, r.keep, next.run = old, next.keep, rand.Uint64()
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
	now, _, err := Claim{Owner: r.Claim.Owner}.check(ctx, r.Destination)
	if err != nil {
		return err
	}
	if now != r.marker {
		return lcfs.Errorf(opClaim, lcfs.Conflict, "another command has claimed the destination during this run").
			WithRemedy("see that no cloned or restored master writes there, and run this again")
	}
	return nil
}

func (r *run) loadPrevious(ctx context.Context) (err error) {
	r.copies, err = listCopies(ctx, r.Destination, false)
	if newest := newestPresentCopy(r.copies); newest.Number != 0 {
		if r.previous, _, err = r.inherited.addObjectsOf(ctx, r.Destination, newest); isDamage(err) {
			r.previous, err = Copy{}, nil
		}
	}
	return err
}

// lastNumber returns the highest number that a copy had before this run, or 0.
func (r *run) lastNumber() uint64 {
	if len(r.copies) == 0 {
		return 0
	}
	return r.copies[len(r.copies)-1].Number
}

// verifyInherited lists the destination, and decides which objects of the previous copy to trust.
func (r *run) verifyInherited(ctx context.Context) error {
	if err := listObjects(ctx, r.Destination, &r.listed, r.Progress); err != nil {
		return err
	}
	r.drawSample(&r.inherited, runSample)
	rotten, err := r.readInheritedBack(ctx)
	if err == nil && rotten { // a small sample finds only widespread damage
		r.CheckAll = true
		_, err = r.readInheritedBack(ctx)
	}
	if err == nil {
		r.DamagedObjects = r.inherited.countWhere(func(e entry) bool { return !r.trusted.has(e.Ref) })
	}
	return err
}

// readInheritedBack fills trusted, and reports whether the sample has shown damage.
func (r *run) readInheritedBack(ctx context.Context) (bool, error) {
	r.Progress.beginStep("checking the last copy", r.inherited.bytes)
	r.trusted.reset()
	var rotten atomic.Bool
	err := forEach(ctx, r.listed.all(), func(ctx context.Context, e entry) (err error) {
		if !r.inherited.has(e.Ref) {
			return nil
		}
		defer r.Progress.addBytes(e.Length)
		whole := r.CheckAll || !r.inherited.hasEntry(e)
		if whole || r.sample[e.Ref] != nil {
			err = r.verify(ctx, e.Ref, "", whole)
		}
		switch {
		case err == nil:
			r.trusted.add(e.Ref, e.value)
		case !isWrongFile(err):
			return err
		case !whole:
			rotten.Store(true)
		}
		return nil
	})
	return rotten.Load(), cmp.Or(err, r.trusted.sort())
}

// isStored reports whether the destination has an object intact, as of the tables' last sort.
func (r *run) isStored(o Ref) bool { return r.trusted.has(o) || r.sent.has(o) }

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
		MissingChunks: s.objects.countWhere(func(e entry) bool { return !r.isStored(e.Ref) })}
	objects, err := s.objects.filter(func(e entry) bool { return r.isStored(e.Ref) })
	defer objects.reset()
	if err == nil && r.Lock > 0 {
		c.LockedUntil, err = r.extendLocks(ctx, objects)
	}
	if err != nil {
		return err
	}
	return r.commitCopy(ctx, c, objects, &s.state)
}

// commitCopy writes the copy's file once its objects are durable, and a new listing has them all.
func (r *run) commitCopy(ctx context.Context, c Copy, objects *table, state *stateWriter) error {
	if err := r.Destination.Sync(ctx); err != nil {
		return err
	}
	if err := listObjects(ctx, r.Destination, &r.listed, r.Progress); err != nil {
		return err
	}
	found, err := r.listed.filter(func(e entry) bool {
		return objects.has(e.Ref) && (r.trusted.hasEntry(e) || r.sent.has(e.Ref))
	})
	defer found.reset()
	if err != nil {
		return err
	}
	if lost := objects.count() - found.count(); lost > 0 {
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

// extendLocks makes the locks of the objects last long enough, and returns their earliest end.
func (r *run) extendLocks(ctx context.Context, objects *table) (time.Time, error) {
	now := time.Now()
	earliest := r.lockEnd(now)
	short, err := objects.filter(func(e entry) bool {
		var end time.Time
		if r.sent.has(e.Ref) {
			end = r.lockEnd(r.began)
		} else if stored, _ := r.trusted.find(e.Ref); r.inherited.hasEntry(stored) {
			end = r.previous.LockedUntil
		}
		if end.Before(now.Add(r.Lock)) || end.After(r.lockEnd(now)) { // a later end may be forged
			return true
		}
		if end.Before(earliest) {
			earliest = end
		}
		return false
	})
	defer short.reset()
	if err != nil {
		return earliest, err
	}
	r.Progress.beginStep("extending the object locks", short.bytes)
	return earliest, forEach(ctx, short.all(), func(ctx context.Context, e entry) error {
		defer r.Progress.addBytes(e.Length)
		return r.Destination.Lock(ctx, e.name(), r.lockEnd(now))
	})
}

func (r *run) putCopy(ctx context.Context, c Copy, objects *table, state *stateWriter) error {
	var file spool
	defer file.reset()
	if err := writeCopy(&file, &c, objects, state); err != nil {
		return err
	}
	if err := r.confirmClaim(ctx); err != nil {
		return err
	}
	d := r.Destination
	if err := d.Put(ctx, c.Name, io.NewSectionReader(file.file, 0, file.size), r.lockEnd(time.Now())); err != nil {
		return err
	}
	r.SentBytes += uint64(file.size)
	if err := d.Sync(ctx); err != nil {
		return err
	}
	stored, err := loadCopy(ctx, d, c)
	if err != nil {
		return err
	}
	stored.reset()
	r.Copy = c
	return nil
}
