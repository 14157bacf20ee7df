package replicas

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	scrubNews  = 500 * time.Millisecond // between two progress reports
	scrubQueue = 64                     // most replicas queued for one chunkserver
	// scrubPerDisk is the average number of reads under way per disk. A disk reads one replica
	// after the other, and the leader does not know which disk has which replica.
	scrubPerDisk = 2
	scrubAtOnce  = 2048 // most reads on all chunkservers; each takes a connection
)

// scrubRun is one run of Scrub.
type scrubRun struct {
	m                                 *Manager
	ctx                               context.Context
	places                            chan struct{}                    // semaphore: one element per read
	queues                            map[lcfs.ServerID]chan scrubItem // used only by the goroutine that runs all
	readers                           sync.WaitGroup
	read, bytes, damaged, unreachable atomic.Uint64
	missing                           atomic.Uint64
}

type scrubItem struct {
	chunk   state.Chunk
	replica state.Replica
}

func newScrubRun(ctx context.Context, m *Manager) *scrubRun {
	return &scrubRun{m: m, ctx: ctx, places: make(chan struct{}, scrubAtOnce),
		queues: map[lcfs.ServerID]chan scrubItem{}}
}

// Scrub has all disks of all chunkservers read back their replicas in parallel, and sends the
// progress. It stops early if ctx or the term ends.
func (m *Manager) Scrub(ctx context.Context, send func(*wire.ScrubProgress) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.term.Context(), cancel)()
	s := newScrubRun(ctx, m)
	var n state.Counters
	m.term.View(func(v *state.View) { n = v.Counters() })
	total := m.converter.census.Load().moreReplicas
	for live, chunks := range n.Chunks {
		total += uint64(live) * chunks
	}
	progress := func(done bool) *wire.ScrubProgress {
		read := s.read.Load()
		if done { // the estimate included replicas that are being written, which are not read
			total = read
		}
		return &wire.ScrubProgress{Total: max(total, read), Read: read, Bytes: s.bytes.Load(),
			Damaged: s.damaged.Load(), Unreachable: s.unreachable.Load(), Missing: s.missing.Load(), Done: done}
	}
	done := make(chan struct{})
	go func() {
		s.scrubAll()
		close(done)
	}()
	tick := time.NewTicker(scrubNews)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := send(progress(false)); err != nil {
				cancel()
				<-done
				return err
			}
		case <-done:
			if m.term.Over() {
				return lcfs.Errorf("scrub", lcfs.Unavailable, "another master leads now")
			}
			return send(progress(true))
		}
	}
}

// scrubAll hands the good replicas of all closed chunks to their servers' workers, and returns when
// the workers are done.
func (s *scrubRun) scrubAll() {
	defer s.stopWorkers()
	for after, more := lcfs.ChunkID(0), true; more && s.ctx.Err() == nil; {
		var page []state.Chunk
		s.m.term.View(func(v *state.View) { page = v.Chunks(after, term.PageSize) })
		more = len(page) == term.PageSize
		now := s.m.recentSurvey()
		for _, c := range page {
			after = c.ID
			s.countLackingReplicas(&c, now.With(c.Rule()).Wanted)
			for _, p := range c.Replicas {
				if c.State != state.ChunkClosed || p.State != state.ReplicaGood {
					continue
				}
				select {
				case s.queueFor(p.Server) <- scrubItem{c, p}:
				case <-s.ctx.Done():
				}
			}
		}
	}
}

// countLackingReplicas counts the replicas that a chunk wants and lacks, such as those that an
// earlier scrub has found damaged. If the other replicas do not give the chunk, they count as
// damaged, like the chunk in the status.
func (s *scrubRun) countLackingReplicas(c *state.Chunk, wanted int) {
	if c.State != state.ChunkClosed || c.Length == 0 || c.IsHeld() {
		return
	}
	switch margin := c.Margin((*state.Replica).Has); {
	case margin < 0:
		s.damaged.Add(uint64(wanted))
	case margin+1 < wanted:
		s.missing.Add(uint64(wanted - margin - 1))
	}
}

// queueFor returns a chunkserver's queue of replicas. The first call for a server starts its
// workers.
func (s *scrubRun) queueFor(id lcfs.ServerID) chan<- scrubItem {
	q := s.queues[id]
	if q == nil {
		q = make(chan scrubItem, scrubQueue)
		s.queues[id] = q
		disks := min(max(s.m.servers.ListServers()[id].Usage.GetDisks(), 1), scrubQueue)
		for range scrubPerDisk * disks {
			s.readers.Go(func() { s.runWorker(q) })
		}
	}
	return q
}

// stopWorkers closes the queues and waits for the workers.
func (s *scrubRun) stopWorkers() {
	for _, q := range s.queues {
		close(q)
	}
	s.readers.Wait()
}

func (s *scrubRun) runWorker(queue <-chan scrubItem) {
	for one := range queue {
		s.places <- struct{}{}
		s.scrubReplica(&one)
		<-s.places
	}
}

func (s *scrubRun) scrubReplica(r *scrubItem) {
	if s.ctx.Err() != nil {
		return
	}
	err := s.m.servers.Prove(&r.chunk, r.replica, wire.LeavesAnew)
	var now state.Chunk
	if err != nil {
		s.m.term.View(func(v *state.View) { now, _ = v.Chunk(r.chunk.ID) })
	}
	switch kind, p := lcfs.KindOf(err), now.Replica(r.replica.Server); {
	case err == nil:
		s.bytes.Add(uint64(r.chunk.Size(r.replica.Shard)))
	case p != nil && p.Shard != r.replica.Shard:
		return // converted meanwhile
	case kind == lcfs.Corrupt || kind == lcfs.IO: // counts even if its repair has begun
		s.damaged.Add(1)
	case p == nil || *p != r.replica:
		return // erased or replaced meanwhile
	case kind == lcfs.NotFound:
		s.damaged.Add(1)
	default:
		s.unreachable.Add(1)
	}
	s.read.Add(1)
}
