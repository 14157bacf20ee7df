package offsite

import (
	"cmp"
	"context"
	"io"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	shortRound = 10 * time.Minute // the masters may hold garbage for about this long
	// The pause before a run asks absent chunkservers again doubles up to this: enough for a
	// restart.
	lastPause = 16 * time.Second
)

// scan is the state of one moment.
type scan struct {
	time     time.Time
	state    stateWriter
	objects  table // all of them; a chunk with its id, a segment with 0
	segments table // of which the destination lacks a file, with their offsets in unsent
	unsent   spool
}

func (s *scan) reset() {
	s.state.sealed.reset()
	s.objects.reset()
	s.segments.reset()
	s.unsent.reset()
}

// sendClosedChunks sends most bytes before the masters have to hold any chunk.
func (r *run) sendClosedChunks(ctx context.Context) error {
	var chunks table
	defer chunks.reset()
	for before := time.Duration(math.MaxInt64); ; chunks.reset() {
		began := time.Now()
		err := r.Cluster.ListChunks(ctx, func(c Chunk) { chunks.add(c.Ref, uint64(c.ID)) })
		if err = cmp.Or(err, chunks.sort()); err == nil {
			_, err = r.sendChunks(ctx, &chunks)
		}
		took := time.Since(began)
		if err != nil || took < shortRound || took > before/10*9 {
			return err
		}
		before = took
	}
}

func (r *run) scanState(ctx context.Context, s *scan) error {
	r.Progress.beginStep("reading the masters' state", 0)
	err := r.Cluster.ScanState(ctx, func(p StatePart) error {
		if p.Keyring != nil {
			s.time = time.Now().Truncate(time.Second)
			return s.state.begin(p.MastersKey, p.Keyring)
		}
		for _, c := range p.Chunks {
			s.objects.add(c.Ref, uint64(c.ID))
		}
		ref, object, err := s.state.addSegment(p.Rows)
		if err != nil {
			return err
		}
		r.Progress.addBytes(ref.Length)
		if s.objects.add(ref, 0); !r.objects.isStored(ref) || !r.spares.isStored(ref) {
			s.segments.add(ref, uint64(s.unsent.size))
			_, err = s.unsent.Write(object)
		}
		return err
	})
	return cmp.Or(err, s.objects.sort(), s.segments.sort(), s.unsent.finish())
}

// sendScannedObjects reports whether a chunk of the scan has vanished.
func (r *run) sendScannedObjects(ctx context.Context, s *scan) (vanished bool, err error) {
	failures, err := r.sendChunks(ctx, &s.objects) // first, as full disks may end their hold
	for pause := time.Second; err == nil && failures[lcfs.Unavailable] != nil && pause <= lastPause; pause *= 2 {
		r.Progress.beginStep("waiting for chunkservers", 0)
		if err = wait.Sleep(ctx, pause); err == nil {
			failures, err = r.sendChunks(ctx, &s.objects)
		}
	}
	if err != nil {
		return false, err
	}
	r.Unreadable = nil
	for _, r.Unreadable = range failures {
		break
	}
	return failures[lcfs.NotFound] != nil, r.sendSegments(ctx, s)
}

func (r *run) sendSegments(ctx context.Context, s *scan) error {
	r.Progress.beginStep("sending metadata", 2*s.segments.bytes)
	err := forEach(ctx, s.segments.all(), func(ctx context.Context, e entry) error {
		if r.previous.inLedger && r.inherited.has(e.Ref) && !r.spares.isStored(e.Ref) {
			r.lostFiles.Add(1)
		}
		for _, to := range r.shelves() {
			body := io.NewSectionReader(s.unsent.file, int64(e.value), e.size())
			if to.isStored(e.Ref) {
				r.Progress.addBytes(e.Length)
			} else if err := r.putObject(ctx, to, e.Ref, body); err != nil {
				return err
			}
		}
		return nil
	})
	return cmp.Or(err, r.objects.sent.sort(), r.spares.sent.sort())
}

// sendChunks sends those chunks of a table that the destination lacks. It skips the chunks that the
// cluster cannot read, and returns one of their errors for each kind.
func (r *run) sendChunks(ctx context.Context, objects *table) (failures map[lcfs.Kind]error, err error) {
	absent, err := objects.filter(func(e entry) bool { return e.value != 0 && !r.objects.isStored(e.Ref) })
	defer absent.reset()
	if err != nil {
		return nil, err
	}
	r.Progress.beginStep("sending chunks", absent.bytes)
	var mu sync.Mutex
	failures = map[lcfs.Kind]error{}
	err = forEach(ctx, absent.all(), func(ctx context.Context, e entry) error {
		if adopted, err := r.adoptChunk(ctx, e.Ref); adopted || err != nil {
			return err
		}
		object, release := r.buffers.take(e.Ref)
		defer release()
		err := r.Cluster.ReadChunk(ctx, lcfs.ChunkID(e.value), object[:e.Length], func() bool {
			is, hashes := hashContent(object[:e.Length])
			copy(object[e.Length:], hashes)
			return is == e.Ref
		})
		if err == nil {
			return r.putObject(ctx, &r.objects, e.Ref, sectionOf(object))
		}
		mu.Lock()
		defer mu.Unlock()
		failures[lcfs.KindOf(err)] = err
		return nil
	})
	return failures, cmp.Or(err, r.objects.sent.sort(), r.objects.trusted.sort())
}

// adoptChunk trusts a listed chunk that the previous copy lacks, if it reads back right. Mostly a
// killed run has sent the chunk, and one leaf must do: a first copy may be interrupted every day.
func (r *run) adoptChunk(ctx context.Context, o Ref) (adopted bool, err error) {
	e, listed := r.objects.listed.find(o)
	switch {
	case !listed || r.inherited.has(o) || r.objects.bad.has(o):
		return false, nil
	case r.CheckAll || r.previous.MissingChunks > 0 || r.previous.Number != r.lastNumber(): // damage is known
		err = r.verify(ctx, o.name(), "", o, true)
	default:
		err = verifyLeaves(ctx, r.Destination, o.name(), "", o, []int64{rand.N(o.leafCount())})
	}
	if err == nil {
		r.objects.trusted.add(o, e.value)
		r.Progress.addBytes(o.Length)
	} else if isDamage(err) {
		return false, nil
	}
	return err == nil, err
}

func (r *run) putObject(ctx context.Context, to *shelf, o Ref, body *io.SectionReader) error {
	u := &upload{progress: r.Progress}
	u.left.Store(int64(o.Length))
	ctx = context.WithValue(ctx, uploadKey{}, u)
	if err := r.Destination.Put(ctx, to.folder+o.name(), body, r.lockEnd(time.Now())); err != nil {
		return err
	}
	to.sent.add(o, 0)
	return nil
}
