package replicas

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	opRefill = "refill chunk"

	maxRefills    = 64               // under way at once
	lostPages     = 64               // most pages that one call of ListLost reads
	refillLife    = 10 * time.Minute // a command that hangs keeps its chunk for this long
	refillGap     = 30 * time.Second // without a refill for this long, the fetch counts as over
	finalizeEvery = 2 * time.Millisecond

	// A refill without room has a shortWait, so that a census and the servers' reports can show
	// whether room will come. It has a longWait if some may.
	shortWait = idleCount + freedAfter
	longWait  = 90 * time.Second
)

// Refiller gives lost chunks new replicas, whose bytes a command brings from outside the cluster.
// docs/internals/CHUNKS.md describes the steps. A Refiller is safe for concurrent use.
type Refiller struct {
	m *Manager

	choosing sync.Mutex // held from reading the free space until the choice is recorded; before mu
	cramped  time.Time  // since when refills lack room, or zero; guarded by choosing

	mu       sync.Mutex
	written  map[lcfs.ChunkID]chan struct{} // the refills under way; see Confirm
	reserved map[lcfs.ServerID]int64        // bytes that these refills have yet to store
	ended    time.Time                      // when the last refill ended
}

func newRefiller(m *Manager) *Refiller {
	return &Refiller{m: m, written: map[lcfs.ChunkID]chan struct{}{}, reserved: map[lcfs.ServerID]int64{}}
}

// isLost reports whether live servers do not give a chunk that a file, snapshot or backup needs.
func (s *survey) isLost(c *state.Chunk) bool {
	return c.State == state.ChunkClosed && c.Length > 0 && !s.canRead(c)
}

// LostPage describes the chunks in a range of ids.
type LostPage struct {
	Lost   []state.Chunk
	Next   lcfs.ChunkID // the argument of the next ListLost, or 0 at the end
	Needed uint64       // bytes on the disks for all missing replicas, also of chunks that are not lost
}

// ListLost returns some lost chunks with ids above after. Kind Busy: the state may name replicas
// that a server lacks.
func (f *Refiller) ListLost(after lcfs.ChunkID) (p LostPage, err error) {
	now := f.m.takeSurvey()
	if now.unsettled != "" {
		return p, lcfs.Errorf("list lost chunks", lcfs.Busy, "%s has not told the leader its replicas", now.unsettled)
	}
	scan, policy := chunkScan{lists: []chunkList{listOfAllChunks()}, after: after}, f.m.currentCodingPolicy(&now)
	for n := 0; n < lostPages && len(p.Lost) < term.PageSize && !scan.isOver(); n++ {
		var page []state.Chunk
		f.m.term.View(func(v *state.View) { page, _ = scan.nextPage(v, term.PageSize) })
		for i := range page {
			c := &page[i]
			if p.Needed += now.countMissingBytes(c, &policy); now.isLost(c) {
				p.Lost = append(p.Lost, *c)
			}
		}
	}
	p.Next = scan.after
	return p, nil
}

// countMissingBytes returns the room that a chunk takes further until it has its replicas or
// shards. A chunk that only backups need yields its room, and so counts as 0.
func (s *survey) countMissingBytes(c *state.Chunk, p *codingPolicy) uint64 {
	if c.State != state.ChunkClosed || c.IsHeld() {
		return 0
	}
	bytes := int64(c.Length) * int64(s.With(c.Rule()).Wanted)
	if code := p.codeFor(c); code.Valid() && (c.Coded() || p.whyUncoded(c) == "") {
		bytes = int64(c.Length) * int64(code.Shards()) / int64(code.Data)
	}
	for i := range c.Replicas {
		if r := &c.Replicas[i]; s.Counts(r) {
			bytes -= c.Size(r.Shard)
		}
	}
	return uint64(max(bytes, 0))
}

// Room returns the bytes on the disks that chunks can take, and how many of these have to stay free
// so that the cluster is not low on space.
func (f *Refiller) Room() (free, spare uint64) {
	now, known := f.m.takeSurvey(), f.m.servers.ListServers()
	free = now.roomOnDisks(now.Wanted)
	for i, s := range now.Servers {
		now.Servers[i].Free -= wantedSpareBytes(known[s.ID].Usage.GetCapacity())
	}
	return free, free - now.roomOnDisks(now.Wanted)
}

// Refill places new replicas of a lost chunk, and passes them to offer. It waits for Confirm, and
// returns when the replicas are GOOD. It does nothing if the chunk is not lost. left is the length
// of all chunks that the caller has yet to refill. Kinds: Busy, NoSpace, Unavailable, Limit.
func (f *Refiller) Refill(ctx context.Context, id lcfs.ChunkID, left uint64,
	offer func(*state.Chunk, []state.Replica) error) error {
	m := f.m
	written, err := f.claimChunk(id)
	if err != nil {
		return err
	}
	defer f.releaseChunk(id)
	c, now := m.readChunk(id), m.takeSurvey()
	if !now.isLost(&c) {
		return nil
	}
	servers, err := f.reserveServers(&c)
	if err != nil {
		return err
	}
	placed, err := f.placeReplicas(&c, servers)
	if err == nil {
		err = offer(&c, placed)
	}
	if err == nil {
		err = f.finalizeWhenWritten(ctx, id, placed, written)
	}
	f.addReserved(servers, -int64(c.Length))
	// Whole replicas come faster than the converter's pace, so they must not take the last room.
	if n := now.Asks(c.Rule()); err == nil && now.Coding && left > now.roomOnDisks(n)/uint64(2*n) {
		if err := m.converter.convertChunk(id); err != nil && !m.term.Over() {
			m.log.Warn("chunk not converted", "chunk", id, "err", err)
		}
	}
	return err
}

// Confirm tells the Refill of a chunk that the new replicas have their bytes. Kind Unavailable.
func (f *Refiller) Confirm(id lcfs.ChunkID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.written[id] == nil {
		return lcfs.Errorf(opRefill, lcfs.Unavailable, "the leader has given the chunk up, or is new")
	}
	wait.Wake(f.written[id])
	return nil
}

// claimChunk keeps repair, the converter and other refills away from a chunk, until releaseChunk.
func (f *Refiller) claimChunk(id lcfs.ChunkID) (written <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.written[id] != nil || len(f.written) >= maxRefills {
		return nil, lcfs.Errorf(opRefill, lcfs.Busy, "another 'lcfs offsite fetch' is at work")
	}
	f.written[id] = make(chan struct{}, 1)
	return f.written[id], nil
}

func (f *Refiller) releaseChunk(id lcfs.ChunkID) {
	f.mu.Lock()
	delete(f.written, id)
	f.ended = time.Now()
	f.mu.Unlock()
	f.m.CheckSoon(id)
	f.m.term.Wake()
}

func (f *Refiller) isClaimed(id lcfs.ChunkID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.written[id] != nil
}

// Refilling reports whether a fetch is under way, or has yet to bring chunks of files or snapshots.
func (m *Manager) Refilling() bool {
	var n state.Tally
	m.term.View(func(v *state.View) { n = v.CountChunks() })
	m.Backlog().Fileless.SubtractHeld(&n)
	f := m.Refiller
	f.mu.Lock()
	defer f.mu.Unlock()
	return n.Chunks[0] > 0 || len(f.written) > 0 || time.Since(f.ended) < refillGap
}

func (f *Refiller) addReserved(servers []lcfs.ServerID, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range servers {
		if f.reserved[id] += bytes; f.reserved[id] == 0 {
			delete(f.reserved, id)
		}
	}
}

func (f *Refiller) reservedOn(id lcfs.ServerID) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reserved[id]
}

// reserveServers chooses the servers for a chunk, and reserves its room there. If no room comes for
// the wanted replicas, the chunk gets fewer: that is better than none.
func (f *Refiller) reserveServers(c *state.Chunk) ([]lcfs.ServerID, error) {
	f.choosing.Lock()
	defer f.choosing.Unlock()
	now := f.m.takeSurvey()
	servers, err := chooseRefillServers(c, &now.Cluster, false)
	switch {
	case lcfs.KindOf(err) != lcfs.NoSpace:
		f.cramped = time.Time{}
	case f.mayRoomCome():
		return nil, lcfs.Errorf(opRefill, lcfs.Busy, "the chunkservers have no room yet")
	default:
		servers, err = chooseRefillServers(c, &now.Cluster, true)
	}
	f.addReserved(servers, int64(c.Length))
	return servers, err
}

// mayRoomCome reports whether a refill should wait for room. choosing is held.
func (f *Refiller) mayRoomCome() bool {
	f.mu.Lock()
	writing, resumed := len(f.reserved) > 0, time.Since(f.ended) > refillGap
	f.mu.Unlock()
	if f.cramped.IsZero() || resumed {
		f.cramped = time.Now()
	}
	v, waited := f.m.converter, time.Since(f.cramped)
	converting := v.census.Load().Left > 0 && !v.idle.Load()
	// Bytes that are being written count twice: as reserved, and in the servers' reports.
	return writing || waited < shortWait || waited < longWait && (converting || f.m.Erasing())
}

// chooseRefillServers returns the servers for the new replicas of a lost chunk. A new replica
// destroys the old one on its server before it is complete. So only servers without a replica are
// chosen, if there are any. Otherwise a single server gives up a stale replica, or at last a good
// shard. For thin, see placement.Wish. Kinds: NoSpace, Unavailable.
func chooseRefillServers(c *state.Chunk, cl *placement.Cluster, thin bool) ([]lcfs.ServerID, error) {
	var free, stale, good []placement.Server
	for _, s := range cl.Servers {
		switch p := c.Replica(s.ID); {
		case s.Broken:
		case p == nil:
			free = append(free, s)
		case p.State == state.ReplicaGood:
			good = append(good, s)
		case p.State != state.ReplicaErasing:
			s.Free += c.Size(p.Shard)
			stale = append(stale, s)
		}
	}
	wish := placement.Wish{Replicas: cl.Asks(c.Rule()), Least: 1, Size: int64(c.Length), Thin: thin}
	refusal := lcfs.Errorf(opRefill, lcfs.Unavailable, "no chunkserver can take a replica")
	for _, among := range [][]placement.Server{free, stale, good} {
		servers, err := placement.Choose(among, wish, rand.Uint64())
		if err == nil {
			return servers, nil
		}
		if lcfs.KindOf(err) == lcfs.NoSpace {
			if refusal = lcfs.Errorf(opRefill, lcfs.NoSpace, "the chunkservers are full"); !thin {
				break
			}
		}
		wish.Replicas = 1
	}
	return nil, refusal
}

// placeReplicas records a COPYING replica with a new epoch on each server. It fails only if the
// state refuses all of them.
func (f *Refiller) placeReplicas(c *state.Chunk, servers []lcfs.ServerID) (placed []state.Replica, err error) {
	var applied []func() error
	for _, id := range servers {
		if p := c.Replica(id); p != nil && p.State != state.ReplicaStale {
			applied = append(applied, f.m.term.Submit(&state.MarkStale{Chunk: c.ID, Server: id, Epoch: p.Epoch}))
		}
		applied = append(applied, f.m.term.Submit(&state.AddReplica{Chunk: c.ID, Server: id}))
	}
	for _, await := range applied {
		err = cmp.Or(err, await())
	}
	for _, p := range f.m.readChunk(c.ID).Replicas {
		if p.State == state.ReplicaCopying && p.Shard == erasure.Whole && slices.Contains(servers, p.Server) {
			placed = append(placed, p)
		}
	}
	if len(placed) == 0 {
		return nil, cmp.Or[error](err, lcfs.Errorf(opRefill, lcfs.Unavailable, "the new replicas are gone"))
	}
	return placed, nil
}

// finalizeWhenWritten waits for the command, and then repeats the Finalize orders until no placed
// replica is COPYING on a server that takes orders. One GOOD replica is a success, as repair makes
// the others from it.
func (f *Refiller) finalizeWhenWritten(ctx context.Context, id lcfs.ChunkID, placed []state.Replica,
	written <-chan struct{}) error {
	ctx, cancel := context.WithTimeout(ctx, refillLife)
	defer cancel()
	defer context.AfterFunc(f.m.term.Context(), cancel)()
	select {
	case <-written:
	case <-ctx.Done():
	}
	for pause := finalizeEvery; ctx.Err() == nil; pause = min(pause+finalizeEvery, copyEvery) {
		c, streams, pending := f.m.readChunk(id), f.m.servers.Streams(), false
		for _, p := range placed {
			if s := streams[p.Server]; s != nil && slices.Contains(c.Replicas, p) {
				s.Finalize(&c, p.Epoch)
				pending = true
			}
		}
		if !pending {
			if now := f.m.takeSurvey(); !now.isLost(&c) {
				return nil
			}
			break
		}
		_ = wait.Sleep(ctx, pause) // the loop checks ctx
	}
	return lcfs.Errorf(opRefill, lcfs.Unavailable, "no chunkserver has finalized its new replica")
}
