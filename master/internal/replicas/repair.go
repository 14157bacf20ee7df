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
	// RepairDelay passes before a chunk with more than one live replica is copied: a dead server
	// may come back.
	RepairDelay = 10 * time.Second
	// ThinLife is how long a chunk stays open that has fewer replicas than it could have had; its
	// mount may have its reasons.
	ThinLife = time.Minute
)

const (
	repairPage = 1000            // chunks looked at in one round
	tourPause  = 5 * time.Minute // between tours while the counters show nothing
	idlePause  = 5 * time.Second // between tours while there is something, but nothing to do now
	maxCopies  = 8               // on their way to one chunkserver
	maxShort   = 1 << 20         // chunks whose delay is known; others wait anew
	maxUrgent  = 1 << 16         // chunks to look at first
	firstRetry = 2 * time.Second // after a copy that failed; doubled up to
	lastRetry  = 10 * time.Minute
	riskFirst  = 5 * time.Second // others wait while chunks with a single replica are being copied
	compareFor = time.Minute     // a chunk that no server has as it should be, before it is called damaged
)

// repair makes new replicas of closed chunks that have too few, and hands those with too many to
// trim. It tours them, a page at a time, as long as the counters say that there are any. Chunks
// that something has happened to are looked at first.
type repair struct {
	k       *Manager
	tour    chunkScan
	rested  time.Time // when the last tour ended
	acted   bool      // in this tour
	found   *Backlog  // in this tour
	copying uint64    // replicas that were being made, as seen in this tour
	seen    situation // at its beginning
	risky   time.Time // when a chunk with at most one live replica was last placed
	grown   time.Time // when more replicas could last be made than before
	number  int       // of the tour; what an earlier one has met last is forgotten
	short   map[lcfs.ChunkID]*shortage
	damaged map[lcfs.ChunkID]int // the tour that has met it last

	// As of this round.
	replicas   int // that a chunk should have
	wanted     int // that it can have
	alive      map[lcfs.ServerID]bool
	leaving    lcfs.ServerID // is being drained, "" = none
	candidates []placement.Server
	streams    map[lcfs.ServerID]*chunkservers.Stream
}

// situation is what makes another tour worth while when it changes.
type situation struct {
	chunks           [lcfs.MaxReplicas + 1]uint64 // by number of live replicas
	replicas, wanted int
}

// shortage is what is known of a chunk that has too few replicas.
type shortage struct {
	met   int // by this tour
	since time.Time
	retry time.Time             // after a failure
	tried map[lcfs.ServerID]int // how often a replica was placed there
}

// failures counts the replicas that were placed and are STALE again.
func (w *shortage) failures(c *state.Chunk) (n int) {
	for _, p := range c.Replicas {
		if p.State == state.ReplicaStale {
			n += w.tried[p.Server]
		}
	}
	return n
}

func newRepair(k *Manager) *repair {
	return &repair{k: k, found: newMissing(), short: map[lcfs.ChunkID]*shortage{}, damaged: map[lcfs.ChunkID]int{}}
}

// CheckSoon has repair look at a chunk soon.
func (k *Manager) CheckSoon(id lcfs.ChunkID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.urgent) < maxUrgent { // the tour comes to the others
		k.urgent[id] = struct{}{}
	}
}

func (r *repair) round() {
	k := r.k
	r.candidates, r.streams, r.alive = k.Candidates(), k.servers.Streams(), map[lcfs.ServerID]bool{}
	r.replicas = int(k.term.Cluster().Settings.Replicas)
	before := r.wanted
	if r.wanted = max(1, min(r.replicas, len(r.candidates))); r.wanted > before {
		r.grown = k.term.Now()
	}
	for i := range r.candidates {
		if c := &r.candidates[i]; c.Doubt == placement.Shunned {
			// a program cannot wait until its disks take something, a copy can
			c.Doubt = placement.Suspect
		}
	}
	k.mu.Lock()
	urgent := k.urgent
	k.urgent = map[lcfs.ChunkID]struct{}{}
	r.leaving = k.draining
	k.mu.Unlock()
	var first, page []state.Chunk
	var list reason
	k.term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			r.alive[s.ID] = s.State == state.ServerAlive
		}
		n := v.Counters()
		if r.tour.over() && r.due(&n) {
			r.tour = r.wanting(v)
			r.rested = time.Time{}
			r.number++
		}
		if !r.tour.over() {
			page, list = r.tour.next(v, repairPage)
		} else if _, under := n.Healthy(uint8(r.wanted)); under == 0 && r.leaving == "" {
			k.missing.Store(newMissing())
		}
	})
	for id := range urgent {
		k.term.View(func(v *state.View) {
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
		again := r.again(&page[i], list) // before that changes
		if why := r.visit(&page[i]); !again {
			r.found.count(r, &page[i], why)
		}
	}
	if !r.tour.over() {
		k.term.Wake()
	} else if r.rested.IsZero() {
		r.rested = time.Now()
		k.missing.Store(r.found)
		r.found = newMissing()
		maps.DeleteFunc(r.short, func(_ lcfs.ChunkID, w *shortage) bool { return w.met != r.number })
		maps.DeleteFunc(r.damaged, func(_ lcfs.ChunkID, met int) bool { return met != r.number })
	}
	k.damaged.Store(int64(len(r.damaged)))
}

// due reports whether it is time for another tour.
func (r *repair) due(n *state.Counters) bool {
	_, under := n.Healthy(uint8(r.wanted))
	over := uint64(0)
	if r.replicas < lcfs.MaxReplicas {
		over, _ = n.Healthy(uint8(r.replicas + 1))
	}
	rested, now := time.Since(r.rested), situation{n.Chunks, r.replicas, r.wanted}
	due := rested > tourPause || (under+over+r.copying > 0 || r.leaving != "") &&
		(r.acted || now != r.seen || rested > idlePause)
	if due {
		r.acted, r.seen, r.copying = false, now, 0
	}
	return due
}

// visit looks at a chunk, and notes whether it is damaged: no replica is whole, though its servers
// have had the time to say what they have and to mend it from one another.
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
	if !known && (copying || w != nil && w.failures(c) == 0 && r.k.term.Now().Sub(w.since) < compareFor) {
		return Compare
	}
	r.damaged[c.ID] = r.number
	return why
}

// look goes on with copies of a chunk that have begun, and begins others if there are too few
// replicas and nothing speaks against it.
func (r *repair) look(c *state.Chunk) WaitReason {
	live, stale := 0, 0
	for _, p := range c.Replicas {
		good := p.State == state.ReplicaGood || p.State == state.ReplicaWriting
		switch {
		case !r.alive[p.Server], p.Server == r.leaving:
		case good:
			live++
		case p.State == state.ReplicaStale:
			stale++
		case p.State == state.ReplicaCopying:
			live++
			r.copying++ // its server may not have been there to be told
			if s := r.streams[p.Server]; s != nil {
				s.Copy(c, p, r.alive)
			}
		}
	}
	if r.outgrown(c, live, r.k.term.Now()) {
		r.acted = true // its mount goes on in another, and this one is copied
		if _, err := r.k.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
			r.k.log.Warn("chunk with few replicas not closed", "chunk", c.ID, "err", err)
		}
		return Nothing
	}
	if c.State != state.ChunkClosed || live >= r.wanted {
		delete(r.short, c.ID)
		if c.State == state.ChunkClosed && (live > r.replicas || live == r.replicas && stale > 0) {
			r.k.trims.offer(c.ID)
		}
		return Nothing
	}
	w := r.short[c.ID]
	if w == nil {
		w = &shortage{since: r.k.term.Now(), tried: map[lcfs.ServerID]int{}}
		if len(r.short) < maxShort {
			r.short[c.ID] = w
		}
	}
	w.met = r.number
	if r.needsRedo(c) && (!r.finish(c) || r.k.term.Now().Sub(w.since) < RepairDelay) {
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

// outgrown reports whether an open chunk has fewer replicas than another would get now.
func (r *repair) outgrown(c *state.Chunk, live int, now time.Time) bool {
	opened := time.Unix(0, c.Changed)
	return c.State == state.ChunkOpen && live < r.wanted && (opened.Before(r.grown) || now.Sub(opened) > ThinLife) &&
		r.eligible() > live
}

// eligible counts the chunkservers that could have a new chunk.
func (r *repair) eligible() (n int) {
	for _, s := range r.candidates {
		if s.Doubt < placement.Suspect && s.Free >= lcfs.MaxChunkSize {
			n++
		}
	}
	return n
}

// needsRedo reports whether the masters have bytes of a chunk that no disk may have, and no
// server is at work on them.
func (r *repair) needsRedo(c *state.Chunk) bool {
	return c.Synced < c.Length && !slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return r.alive[p.Server] && (p.State == state.ReplicaGood || p.State == state.ReplicaWriting)
	})
}

// finish has servers that could not end their replicas of a stranded chunk try again, however
// long it takes: nothing else brings the masters' bytes to a disk. It reports whether all have
// answered that it is in vain.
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

// mayFinish reports whether a server that could not end its replica of a stranded chunk may do so
// one day, whatever it says now. On a disk that has failed it never will.
func (r *repair) mayFinish(c *state.Chunk, id lcfs.ServerID) bool {
	s := r.streams[id]
	return s != nil && s.Failure(c.ID) != lcfs.NotFound && s.FailedDisks() == 0
}

// place gives the chunk one more replica: where an earlier one can be mended, or else where
// there is room. false: not now, because of why.
func (r *repair) place(c *state.Chunk, w *shortage, live int) (why WaitReason, ok bool) {
	wish := placement.Wish{Replicas: 1, Least: 1, Size: int64(c.Length)}
	var mend []placement.Server
	readable, writing, away := false, false, lcfs.ServerID("")
	// one replica, which could not be finished any more once it has another epoch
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
			if s.ID == p.Server && w.tried[s.ID]%2 == 0 { // otherwise it has just failed
				mend = append(mend, s)
			}
		}
	}
	target, err := placement.Choose(mend, wish, 0)
	if !readable && writing { // about to be checked
		return Nothing, false
	} else if !readable {
		return Source, false
	}
	if until := w.since.Add(RepairDelay); err != nil && away != "" && live > 1 && r.k.term.Now().Before(until) {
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
	if _, err := r.k.term.Propose(&state.AddReplica{Chunk: c.ID, Server: target[0]}); err != nil {
		r.k.log.Warn("no new replica placed", "chunk", c.ID, "server", target[0], "err", err)
		return Nothing, false
	}
	r.k.term.View(func(v *state.View) { *c, _ = v.Chunk(c.ID) })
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
