package replicas

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	// RepairDelay is the wait before a chunk with more than one live replica is copied: a dead
	// server may come back.
	RepairDelay = 10 * time.Second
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

// repair copies closed chunks that have too few replicas, and hands chunks with too many to trim.
// It scans such chunks a page at a time, as long as the state's counters show any. It examines the
// chunks passed to CheckSoon first.
type repair struct {
	m       *Manager
	scan    chunkScan
	rested  time.Time // when the last scan ended
	acted   bool      // this scan has placed a replica or closed a chunk
	found   *Backlog  // the backlog found by this scan
	copying uint64    // COPYING replicas seen in this scan
	seen    situation // at the start of this scan
	risky   time.Time // when a chunk with at most one live replica last got a new one
	grown   time.Time // when the achievable number of replicas last grew
	number  int       // of this scan; chunks that it does not meet are forgotten
	short   map[lcfs.ChunkID]*shortage
	damaged map[lcfs.ChunkID]int // the number of the scan that last met the chunk

	// As of this round.
	replicas   int // the number that a chunk should have
	wanted     int // the number that it can have on the present servers
	alive      map[lcfs.ServerID]bool
	leaving    lcfs.ServerID // the server that is being drained, or ""
	candidates []placement.Server
	streams    map[lcfs.ServerID]*chunkservers.Stream
}

// situation holds the counts whose change makes another scan worthwhile.
type situation struct {
	chunks           [lcfs.MaxReplicas + 1]uint64 // by number of live replicas
	replicas, wanted int
}

// shortage tracks a chunk that has too few replicas.
type shortage struct {
	met   int // the number of the scan that last met the chunk
	since time.Time
	retry time.Time             // no new attempt before this time after a failure
	tried map[lcfs.ServerID]int // how often a replica was placed on each server
}

// failures counts the attempts on servers whose replica is STALE again.
func (w *shortage) failures(c *state.Chunk) (n int) {
	for _, p := range c.Replicas {
		if p.State == state.ReplicaStale {
			n += w.tried[p.Server]
		}
	}
	return n
}

func newRepair(m *Manager) *repair {
	return &repair{m: m, found: newBacklog(), short: map[lcfs.ChunkID]*shortage{}, damaged: map[lcfs.ChunkID]int{}}
}

// CheckSoon makes repair examine a chunk in its next round.
func (m *Manager) CheckSoon(id lcfs.ChunkID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.urgent) < maxUrgent { // the scan will find the rest
		m.urgent[id] = struct{}{}
	}
}

func (r *repair) round() {
	m := r.m
	r.candidates, r.streams, r.alive = m.Candidates(), m.servers.Streams(), map[lcfs.ServerID]bool{}
	r.replicas = int(m.term.Cluster().Settings.Replicas)
	before := r.wanted
	if r.wanted = max(1, min(r.replicas, len(r.candidates))); r.wanted > before {
		r.grown = m.term.Now()
	}
	for i := range r.candidates {
		if c := &r.candidates[i]; c.Doubt == placement.Shunned {
			// a program cannot wait until the server's disks recover, but a copy can
			c.Doubt = placement.Suspect
		}
	}
	m.mu.Lock()
	urgent := m.urgent
	m.urgent = map[lcfs.ChunkID]struct{}{}
	r.leaving = m.draining
	m.mu.Unlock()
	var first, page []state.Chunk
	var list reason
	m.term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			r.alive[s.ID] = s.State == state.ServerAlive
		}
		n := v.Counters()
		if r.scan.over() && r.due(&n) {
			r.scan = r.wanting(v)
			r.rested = time.Time{}
			r.number++
		}
		if !r.scan.over() {
			page, list = r.scan.next(v, repairPage)
		} else if _, under := n.Healthy(uint8(r.wanted)); under == 0 && r.leaving == "" {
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
		r.visit(&first[i])
	}
	for i := range page {
		again := r.again(&page[i], list) // before visit changes the chunk
		if why := r.visit(&page[i]); !again {
			r.found.count(r, &page[i], why)
		}
	}
	if !r.scan.over() {
		m.term.Wake()
	} else if r.rested.IsZero() {
		r.rested = time.Now()
		m.backlog.Store(r.found)
		r.found = newBacklog()
		maps.DeleteFunc(r.short, func(_ lcfs.ChunkID, w *shortage) bool { return w.met != r.number })
		maps.DeleteFunc(r.damaged, func(_ lcfs.ChunkID, met int) bool { return met != r.number })
	}
	m.damaged.Store(int64(len(r.damaged)))
}

// due reports whether it is time for another scan.
func (r *repair) due(n *state.Counters) bool {
	_, under := n.Healthy(uint8(r.wanted))
	over := uint64(0)
	if r.replicas < lcfs.MaxReplicas {
		over, _ = n.Healthy(uint8(r.replicas + 1))
	}
	rested, now := time.Since(r.rested), situation{n.Chunks, r.replicas, r.wanted}
	due := rested > scanPause || (under+over+r.copying > 0 || r.leaving != "") &&
		(r.acted || now != r.seen || rested > idlePause)
	if due {
		r.acted, r.seen, r.copying = false, now, 0
	}
	return due
}

// visit examines a chunk and records whether it is damaged. A chunk is damaged if it has no intact
// replica although its servers have had time to report their replicas and mend them from one
// another.
func (r *repair) visit(c *state.Chunk) WaitReason {
	why := r.look(c)
	copying := false
	for _, p := range c.Replicas {
		if p.State == state.ReplicaGood || p.State == state.ReplicaWriting {
			delete(r.damaged, c.ID)
			return why
		}
		copying = copying || p.State == state.ReplicaCopying && r.alive[p.Server]
	}
	if c.State != state.ChunkClosed || c.Length == 0 {
		delete(r.damaged, c.ID)
		return why
	}
	w := r.short[c.ID]
	_, known := r.damaged[c.ID]
	if !known && (copying || w != nil && w.failures(c) == 0 && r.m.term.Now().Sub(w.since) < compareFor) {
		return Compare
	}
	r.damaged[c.ID] = r.number
	return why
}

// look repeats the orders for a chunk's unfinished copies, and starts new copies if the chunk has
// too few replicas and no reason to wait.
func (r *repair) look(c *state.Chunk) WaitReason {
	live, stale, copying := 0, 0, false
	for _, p := range c.Replicas {
		good := p.State == state.ReplicaGood || p.State == state.ReplicaWriting
		switch {
		case !r.alive[p.Server], p.Server == r.leaving:
		case good:
			live++
		case p.State == state.ReplicaStale:
			stale++
		case p.State == state.ReplicaCopying:
			live, copying = live+1, true
			r.copying++ // the server may have been away when the order was first given
			if s := r.streams[p.Server]; s != nil {
				s.Copy(c, p, r.alive)
			}
		}
	}
	if r.outgrown(c, live, r.m.term.Now()) {
		r.acted = true // the mount continues in another chunk, and this one gets copied
		if _, err := r.m.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
			r.m.log.Warn("chunk with few replicas not closed", "chunk", c.ID, "err", err)
		}
		return Nothing
	}
	if c.State != state.ChunkClosed || live >= r.wanted {
		if w := r.short[c.ID]; w != nil && copying {
			w.met = r.number // the copies may fail, and then the count of attempts must go on
		} else {
			delete(r.short, c.ID)
		}
		if c.State == state.ChunkClosed && (live > r.replicas || live == r.replicas && stale > 0) {
			r.m.trims.offer(c.ID)
		}
		return Nothing
	}
	w := r.short[c.ID]
	if w == nil {
		w = &shortage{since: r.m.term.Now(), tried: map[lcfs.ServerID]int{}}
		if len(r.short) < maxShort {
			r.short[c.ID] = w
		}
	}
	w.met = r.number
	if r.needsRedo(c) && (!r.finish(c) || r.m.term.Now().Sub(w.since) < RepairDelay) {
		return Nothing
	}
	now := time.Now()
	switch {
	case w.failures(c) > 0 && now.Before(w.retry):
		return Retry
	case live > 1 && r.halfGone() && c.Replica(r.leaving) == nil:
		return Half
	case live > 1 && now.Sub(r.risky) < riskFirst:
		return Risky
	}
	for ; live < r.wanted; live++ {
		if why, ok := r.place(c, w, live); !ok {
			return why
		}
	}
	return Nothing
}

// outgrown reports whether an open chunk has fewer replicas than a new chunk would get now.
func (r *repair) outgrown(c *state.Chunk, live int, now time.Time) bool {
	opened := time.Unix(0, c.Changed)
	return c.State == state.ChunkOpen && live < r.wanted && (opened.Before(r.grown) || now.Sub(opened) > ThinLife) &&
		r.eligible() > live
}

// eligible counts the chunkservers that could take a new chunk.
func (r *repair) eligible() (n int) {
	for _, s := range r.candidates {
		if s.Doubt < placement.Suspect && s.Free >= lcfs.MaxChunkSize {
			n++
		}
	}
	return n
}

// needsRedo reports whether the chunk is stranded: the masters hold bytes of it that may be on no
// disk, and no live server is writing them.
func (r *repair) needsRedo(c *state.Chunk) bool {
	return c.Synced < c.Length && !slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return r.alive[p.Server] && (p.State == state.ReplicaGood || p.State == state.ReplicaWriting)
	})
}

// finish has servers retry finalizing their replicas of a stranded chunk, however long that takes:
// nothing else brings the masters' bytes to a disk. It reports whether all these servers have
// answered that they cannot.
func (r *repair) finish(c *state.Chunk) (inVain bool) {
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

// mayFinish reports whether a server that could not finalize its replica of a stranded chunk may
// succeed later, whatever it says now. A server with a failed disk never will.
func (r *repair) mayFinish(c *state.Chunk, id lcfs.ServerID) bool {
	s := r.streams[id]
	return s != nil && s.Failure(c.ID) != lcfs.NotFound && s.FailedDisks() == 0
}

// place gives the chunk one more replica, on a server whose stale replica can be mended or else on
// one with room. If ok is false, the chunk must wait for the reason why.
func (r *repair) place(c *state.Chunk, w *shortage, live int) (why WaitReason, ok bool) {
	wish := placement.Wish{Replicas: 1, Least: 1, Size: int64(c.Length)}
	var mend []placement.Server
	readable, writing, away := false, false, lcfs.ServerID("")
	// Spare one stale replica of a stranded chunk: with a new epoch it could no longer be
	// finalized.
	spare := r.needsRedo(c)
	for _, p := range c.Replicas {
		if !r.alive[p.Server] && p.State != state.ReplicaErasing {
			away = p.Server
		}
		readable = readable || r.alive[p.Server] && (p.State == state.ReplicaGood || p.State == state.ReplicaStale)
		writing = writing || r.alive[p.Server] && p.State == state.ReplicaWriting
		if stale := p.State == state.ReplicaStale; !stale || spare && r.mayFinish(c, p.Server) {
			spare = spare && !stale
			wish.Except = append(wish.Except, p.Server)
			continue
		}
		for _, s := range r.candidates {
			if s.ID == p.Server && w.tried[s.ID]%2 == 0 { // otherwise mending has just failed there
				mend = append(mend, s)
			}
		}
	}
	target, err := placement.Choose(mend, wish, 0)
	if !readable && writing { // the replica is about to be verified
		return Nothing, false
	} else if !readable {
		return Source, false
	}
	if until := w.since.Add(RepairDelay); err != nil && away != "" && live > 1 && r.m.term.Now().Before(until) {
		r.found.Server, r.found.Until = away, until
		return Return, false
	}
	if err != nil {
		target, err = placement.Choose(r.candidates, wish, rand.Uint64())
	}
	if lcfs.KindOf(err) == lcfs.NoSpace {
		return Room, false
	}
	if err != nil || r.streams[target[0]] == nil || r.streams[target[0]].Copying() >= maxCopies {
		return Nothing, false
	}
	w.tried[target[0]]++
	w.retry = time.Now().Add(min(firstRetry<<min(w.failures(c), 10), lastRetry))
	r.acted = true
	if live <= 1 {
		r.risky = time.Now()
	}
	if _, err := r.m.term.Propose(&state.AddReplica{Chunk: c.ID, Server: target[0]}); err != nil {
		r.m.log.Warn("no new replica placed", "chunk", c.ID, "server", target[0], "err", err)
		return Nothing, false
	}
	r.m.term.View(func(v *state.View) { *c, _ = v.Chunk(c.ID) })
	p := c.Replica(target[0])
	if p == nil || p.State != state.ReplicaCopying {
		return Nothing, false
	}
	r.streams[target[0]].Copy(c, *p, r.alive)
	for i := range r.candidates {
		if s := &r.candidates[i]; s.ID == target[0] {
			s.Free -= lcfs.MaxChunkSize
		}
	}
	return Nothing, true
}
