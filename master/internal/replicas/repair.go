package replicas

import (
	"maps"
	"slices"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	// RepairDelay is the wait before a chunk with more than one live replica is copied: a dead
	// server may come back.
	RepairDelay = 10 * time.Second
	// ShardDelay is the same for a chunk with shards. It is longer, as rebuilding a server's shards
	// reads several times their size.
	ShardDelay = 10 * time.Minute
	// ThinLife is how long a chunk may stay open with fewer replicas than it could have had; its
	// mount may have avoided servers for a reason.
	ThinLife = time.Minute
)

const (
	repairPage = 1000            // chunks examined in one round
	scanPause  = 5 * time.Minute // between scans while the counters show no work
	idlePause  = 5 * time.Second // between scans while there is work, but none can be done now
	maxCopies  = 8               // most copies under way to one chunkserver
	maxShort   = 1 << 20         // most chunks whose waiting time is tracked; further ones wait anew
	maxUrgent  = 1 << 16         // most chunks to examine first
	firstRetry = 2 * time.Second // pause after a failed copy; doubles up to lastRetry
	lastRetry  = 10 * time.Minute
	riskFirst  = 5 * time.Second // other chunks wait this long after a chunk with a single replica
	compareFor = time.Minute     // a chunk without a good replica counts as damaged after this time
)

// repairer copies closed chunks whose margin is too low, and hands those with a surplus to the
// trimmer. It scans such chunks a page at a time, as long as the state's counters show any. It
// examines the chunks passed to CheckSoon first.
type repairer struct {
	m       *Manager
	scan    chunkScan
	rested  time.Time    // when the last scan ended
	acted   bool         // this scan has placed a replica or closed a chunk
	found   *Backlog     // the backlog found by this scan
	pending uint64       // COPYING and surplus replicas seen in this scan
	seen    scanTriggers // at the start of this scan
	risky   time.Time    // when a chunk without a margin last got a new replica
	// for each number of replicas: when it last became achievable, or the setting rose to it
	grown   [lcfs.MaxReplicas + 1]time.Time
	number  int // of this scan; chunks that it does not meet are forgotten
	short   map[lcfs.ChunkID]*shortage
	damaged map[lcfs.ChunkID]int // the number of the scan that last met the chunk

	survey // as of this round
}

// scanTriggers holds the counts whose change makes another scan worthwhile.
type scanTriggers struct {
	chunks  [lcfs.MaxReplicas + 1]state.Levels // as in state.Tally
	present int
}

// shortage tracks a chunk that has too few replicas.
type shortage struct {
	met   int // the number of the scan that last met the chunk
	since time.Time
	last  time.Time             // of the last attempt
	retry time.Time             // no new attempt before this time after a failure
	tried map[lcfs.ServerID]int // how often a replica was placed on each server
	grown int                   // how often a shard was to grow
	lost  bool                  // the chunk could not be read when repair last met it
}

// countFailedCopies counts the attempts on servers whose replica is STALE again. A failed growth
// leaves no trace in the row; but it has failed if the chunk still needs a repair.
func (w *shortage) countFailedCopies(c *state.Chunk) int {
	n := w.grown
	for _, p := range c.Replicas {
		if p.State == state.ReplicaStale {
			n += w.tried[p.Server]
		}
	}
	return n
}

func newRepairer(m *Manager) *repairer {
	return &repairer{m: m, found: newBacklog(), short: map[lcfs.ChunkID]*shortage{}, damaged: map[lcfs.ChunkID]int{}}
}

// CheckSoon makes repair examine a chunk in its next round.
func (m *Manager) CheckSoon(id lcfs.ChunkID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.urgent) < maxUrgent { // the scan will find the rest
		m.urgent[id] = struct{}{}
	}
}

func (r *repairer) runRound() {
	m := r.m
	r.renewSurvey()
	m.mu.Lock()
	urgent := m.urgent
	m.urgent = map[lcfs.ChunkID]struct{}{}
	m.mu.Unlock()
	var first, page []state.Chunk
	var list listReason
	m.term.View(func(v *state.View) {
		n := v.CountChunks()
		if r.scan.isOver() && r.isScanDue(&n) {
			r.scan = r.beginScan(v, n.Rules)
			r.rested = time.Time{}
			r.number++
		}
		if !r.scan.isOver() {
			page, list = r.scan.nextPage(v, repairPage)
		} else if under, _ := n.CountUneven(max(1, r.Present)); under == 0 && r.leaving == "" {
			m.backlog.Store(newBacklog())
		}
	})
	for id := range urgent {
		m.term.View(func(v *state.View) {
			if c, ok := v.Chunk(id); ok {
				first = append(first, c)
			} else {
				delete(r.damaged, id)
				delete(r.short, id)
			}
		})
	}
	for i := range first {
		r.examineChunk(&first[i])
	}
	for i := range page {
		c := &page[i]
		again := r.wasInEarlierList(c, list) // before examineChunk changes the chunk
		// The page lacks the copies that an urgent chunk has just got, and would repeat them.
		if _, isUrgent := urgent[c.ID]; isUrgent {
			*c = m.readChunk(c.ID)
		}
		if c.ID == 0 { // the chunk is gone
			continue
		}
		why := r.examineChunk(c)
		if !again {
			r.found.addIfShort(r, c, why)
		}
	}
	if !r.scan.isOver() {
		m.term.Wake()
	} else if r.rested.IsZero() {
		r.rested = time.Now()
		if m.backlog.Store(r.found); r.found.Fileless.Kept > 0 {
			wait.Wake(m.lostSearch.due)
		}
		r.found = newBacklog()
		maps.DeleteFunc(r.short, func(_ lcfs.ChunkID, w *shortage) bool { return w.met != r.number })
		maps.DeleteFunc(r.damaged, func(_ lcfs.ChunkID, met int) bool { return met != r.number })
	}
	m.damaged.Store(int64(len(r.damaged)))
}

// renewSurvey also notes the numbers of replicas that have become achievable or wanted.
func (r *repairer) renewSurvey() {
	before := r.Cluster
	r.survey = r.m.takeSurvey()
	for n := range r.grown {
		becameAchievable := n > before.Present && n <= r.Present
		becameWanted := n > before.Wanted && n <= r.Wanted
		if becameAchievable || becameWanted {
			r.grown[n] = r.m.term.Now()
		}
	}
}

// isScanDue reports whether it is time for another scan. The counters do not show the STALE
// replicas of a server that has come back.
func (r *repairer) isScanDue(n *state.Tally) bool {
	under, over := n.CountUneven(max(1, r.Present))
	rested, now := time.Since(r.rested), scanTriggers{n.ByWanted, r.Present}
	hasWork := under+over+r.pending > 0 || r.leaving != ""
	mayAdvance := r.acted || now != r.seen || rested > idlePause
	serversChanged := now.present != r.seen.present
	canWork := hasWork && mayAdvance
	due := canWork || serversChanged || rested > scanPause
	if due {
		r.acted, r.seen, r.pending = false, now, 0
	}
	return due
}

// examineChunk examines a chunk and records whether it is damaged. A chunk is damaged if its intact
// replicas do not give it, although its servers have had time to report their replicas and mend
// them from one another.
func (r *repairer) examineChunk(c *state.Chunk) WaitReason {
	why := Source
	if !r.m.Refiller.isClaimed(c.ID) {
		why = r.startNeededCopies(c)
	}
	if c.State != state.ChunkClosed || c.Length == 0 || c.IsHeld() || c.Margin((*state.Replica).Has) >= 0 {
		delete(r.damaged, c.ID)
		return why
	}
	if r.isBeyondMending(c) {
		r.damaged[c.ID] = r.number
		return Source
	}
	copying := slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return p.State == state.ReplicaCopying && r.alive[p.Server]
	})
	w := r.short[c.ID]
	_, known := r.damaged[c.ID]
	if !known && (copying || w != nil && w.countFailedCopies(c) == 0 && r.m.term.Now().Sub(w.since) < compareFor) {
		return Compare
	}
	r.damaged[c.ID] = r.number
	return why
}

// startNeededCopies repeats the orders for a chunk's unfinished copies, and starts new copies if
// the chunk's margin is too low and it has no reason to wait.
func (r *repairer) startNeededCopies(c *state.Chunk) WaitReason {
	copying := r.repeatCopyOrders(c)
	step := r.planStep(c, placement.Facts{NeedOnly: true})
	if r.isOpenWithTooFewReplicas(c, step.Margin+1, r.m.term.Now()) {
		r.acted = true // the mount continues in another chunk, and this one gets copied
		if _, err := r.m.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
			r.m.log.Warn("chunk with few replicas not closed", "chunk", c.ID, "err", err)
		}
		return Nothing
	}
	w := r.short[c.ID]
	if step.Need != placement.Repair {
		if w != nil && copying {
			w.met = r.number // the copies may fail, and then the count of attempts must go on
		} else if w != nil {
			delete(r.short, c.ID)
			r.m.noteRepaired(c, &r.survey)
			r.m.recovery.noteStep(time.Now())
		}
		if step.Need == placement.Trimming {
			r.pending++ // the trimmer may drop the offer
			r.m.trims.offer(c.ID)
		}
		return Nothing
	}
	if w == nil {
		w = &shortage{since: r.m.term.Now(), tried: map[lcfs.ServerID]int{}}
		if len(r.short) < maxShort {
			r.short[c.ID] = w
		}
	}
	lost := !r.canRead(c)
	if w.lost && (!lost || r.hasServerAttachedSince(c, w.last)) { // the earlier copies had no source
		clear(w.tried)
		w.grown = 0
	}
	w.met, w.lost = r.number, lost
	if r.needsRedo(c) && (!r.retryFinalize(c) || r.m.term.Now().Sub(w.since) < RepairDelay) {
		return Nothing
	}
	now := time.Now()
	switch {
	case w.countFailedCopies(c) > 0 && now.Before(w.retry):
		return Retry
	case step.Margin > 0 && r.areHalfOfServersDead() && c.Replica(r.leaving) == nil:
		return Half
	case step.Margin > 0 && now.Sub(r.risky) < riskFirst:
		return Risky
	}
	for range state.MaxCodedReplicas {
		if why, ok := r.startNextStep(c, w); !ok {
			return why
		}
	}
	return Nothing
}

// hasServerAttachedSince reports whether a server of a chunk has attached after t. It may have
// brought a disk back, whose replicas stay STALE until a copy has verified them.
func (r *repairer) hasServerAttachedSince(c *state.Chunk, t time.Time) bool {
	return slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		s := r.streams[p.Server]
		return s != nil && s.AttachedAt().After(t)
	})
}

// repeatCopyOrders gives the orders for a chunk's COPYING replicas again, since a server may have
// been away when its order was first given. It reports whether a copy is under way.
func (r *repairer) repeatCopyOrders(c *state.Chunk) (copying bool) {
	for _, p := range c.Replicas {
		if p.State == state.ReplicaCopying && r.alive[p.Server] && p.Server != r.leaving {
			copying = true
			r.pending++
			if s := r.streams[p.Server]; s != nil {
				s.Copy(c, p, r.alive, r.m.moveSource(c.ID))
			}
		}
	}
	return copying || len(r.serversGrowingShards(c)) > 0
}

// isOpenWithTooFewReplicas reports whether an open chunk has fewer replicas than a new chunk would
// need now.
func (r *repairer) isOpenWithTooFewReplicas(c *state.Chunk, live int, now time.Time) bool {
	opened, wanted := time.Unix(0, c.Changed), r.With(c.Rule()).Wanted
	return c.State == state.ChunkOpen && live < wanted &&
		(opened.Before(r.grown[wanted]) || now.Sub(opened) > ThinLife) && r.countWorkingServers() > live
}

// countWorkingServers counts the chunkservers that work. A full one counts, too: see
// placement.Choose.
func (r *repairer) countWorkingServers() (n int) {
	for _, s := range r.Servers {
		if s.Doubt < placement.Suspect {
			n++
		}
	}
	return n
}

// needsRedo reports whether the chunk is stranded: the masters hold bytes of it that may be on no
// disk. A WRITING replica does not count, as finalizing it may still fail.
func (r *repairer) needsRedo(c *state.Chunk) bool {
	return c.Synced < c.Length && !slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return r.alive[p.Server] && p.State == state.ReplicaGood
	})
}

// retryFinalize has servers retry finalizing their replicas of a stranded chunk, however long that
// takes: nothing else brings the masters' bytes to a disk. It reports whether all these servers
// have answered that they cannot.
func (r *repairer) retryFinalize(c *state.Chunk) (inVain bool) {
	inVain = true
	for _, p := range c.Replicas {
		switch s := r.streams[p.Server]; {
		case !r.alive[p.Server] || p.State != state.ReplicaStale:
		case s == nil:
			inVain = false
		case s.Failure(c.ID) != lcfs.NotFound:
			s.Finalize(c, p.Epoch)
			inVain = inVain && s.Failure(c.ID) != 0
		}
	}
	return inVain
}

// mayFinalizeLater reports whether a server that could not finalize its replica of a stranded chunk
// may succeed later, whatever it says now. A server with a failed disk never will.
func (r *repairer) mayFinalizeLater(c *state.Chunk, id lcfs.ServerID) bool {
	s := r.streams[id]
	return s != nil && s.Failure(c.ID) != lcfs.NotFound && s.FailedDisks() == 0
}

// startNextStep takes the next step of a repair. If ok is false, the chunk needs no more, or must
// wait for the reason why.
func (r *repairer) startNextStep(c *state.Chunk, w *shortage) (why WaitReason, ok bool) {
	step := r.planStep(c, r.planFacts(c, w))
	if step.Need != placement.Repair {
		return Nothing, false
	}
	if why, must := r.mustWait(c, w, step); must {
		return why, false
	}
	s := r.streams[step.Server]
	if s == nil || s.Copying() >= maxCopies {
		return Nothing, false
	}
	w.tried[step.Server]++
	if step.Action == placement.Grow {
		w.grown++
	}
	w.last = time.Now()
	w.retry = w.last.Add(min(firstRetry<<min(w.countFailedCopies(c), 10), lastRetry))
	if err := r.m.startCopy(c, step, c.Code, &r.survey); err != nil {
		r.m.log.Warn("no new replica placed", "chunk", c.ID, "server", step.Server, "err", err)
		return Nothing, false
	}
	r.acted = true
	if step.Margin <= 0 {
		r.risky = time.Now()
	}
	return Nothing, true
}

// planFacts tells the plan which stale replicas of a chunk should not be mended now.
func (r *repairer) planFacts(c *state.Chunk, w *shortage) (f placement.Facts) {
	for _, p := range c.Replicas {
		if p.State != state.ReplicaStale {
			continue
		}
		if w.tried[p.Server]%2 == 1 {
			f.Failed = append(f.Failed, p.Server)
		}
		// Spare one stale replica of a stranded chunk: with a new epoch it could no longer be
		// finalized.
		if f.Spared == "" && r.needsRedo(c) && r.mayFinalizeLater(c, p.Server) {
			f.Spared = p.Server
		}
	}
	return f
}

// mustWait reports whether a step of a repair has to wait, and why.
func (r *repairer) mustWait(c *state.Chunk, w *shortage, step placement.Step) (why WaitReason, must bool) {
	writing, away := false, lcfs.ServerID("")
	for _, p := range c.Replicas {
		if !r.alive[p.Server] && p.State != state.ReplicaErasing {
			away = p.Server
		}
		writing = writing || r.alive[p.Server] && p.State == state.ReplicaWriting
	}
	readable := c.Margin(func(p *state.Replica) bool {
		// a shard that is being mended still serves its intact leaves
		return r.alive[p.Server] && (p.State == state.ReplicaGood || p.State == state.ReplicaStale ||
			p.State == state.ReplicaCopying && p.Shard != erasure.Whole)
	}) >= 0
	until := w.since.Add(RepairDelay)
	if c.Coded() && c.Replica(r.leaving) == nil {
		until = w.since.Add(r.m.cfg.ShardDelay)
	}
	// Growing doubles the room that a chunk takes, so it waits even if the chunk has no margin.
	patient := step.Action == placement.Grow || step.Action != placement.Mend && step.Margin > 0
	switch {
	case !readable && writing: // the replica is about to be verified
		return Nothing, true
	case !readable:
		return Source, true
	case patient && away != "" && r.m.term.Now().Before(until):
		r.found.Server, r.found.Until = away, until
		return Return, true
	case step.Full:
		return Room, true
	}
	return Nothing, step.Action == placement.None
}
