package replicas

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// DrainServer has all chunks of a server copied to other servers, and sends the progress. It
// returns when no chunk needs the server any more. Kind Invalid if too few servers would stay, or
// if the last chunks cannot be copied because no live server has them; NoSpace if the other
// servers have no room for them.
//
// With fewer, a proven replica on each other live server is enough for a chunk that wants more. The
// setting min-replicas still holds.
func (m *Manager) DrainServer(ctx context.Context, id lcfs.ServerID, fewer bool,
	send func(*wire.DrainProgress) error) error {
	const op = "drain server"
	m.mu.Lock()
	busy := m.draining != ""
	if !busy {
		m.draining = id
	}
	m.mu.Unlock()
	if busy {
		return lcfs.Errorf(op, lcfs.Busy, "a server is being drained already")
	}
	defer func() {
		m.mu.Lock()
		m.draining = ""
		m.mu.Unlock()
		m.term.Wake()
	}()
	d := &drain{m: m, id: id, proof: wire.LeavesProven, proven: map[chunkReplica]struct{}{}}
	if fewer { // a single replica may remain, so a check some hours ago is not enough
		d.proof = wire.LeavesAnew
	}
	var cancel context.CancelFunc
	d.ctx, cancel = context.WithCancel(m.term.Context())
	defer cancel()
	m.term.Go(d.runProofs)
	for empty := 0; ; {
		began := time.Now()
		// The server must be seen empty twice: by then a chunk that was being placed when the drain
		// began is in the state.
		settings, others, enough := m.term.Cluster().Settings, d.countOtherServers(), lcfs.MaxReplicas
		if fewer {
			enough = others
		}
		wanted := min(int(settings.Replicas), enough)
		if err := checkOtherServers(others, wanted, int(settings.MinReplicas)); err != nil {
			return err
		}
		left, most, stuck := d.countChunksLeft(enough)
		if others < most {
			return lcfs.Errorf(op, lcfs.Invalid,
				"a project wants %d replicas of chunks on this server, and %d other chunkservers live", most, others).
				WithRemedy("add one first, or lower the number with 'lcfs project set PATH --replicas %d'", others)
		}
		if left > 0 && left == uint64(len(stuck)) {
			return lcfs.E(op, lcfs.Invalid, d.explainStuck(stuck))
		} else if d.lacksRoom(left) {
			return lcfs.Errorf(op, lcfs.NoSpace, "the other chunkservers have no room for %d of its chunks", left).
				WithRemedy("delete files, or add a disk or a chunkserver, and run the command again")
		} else if left > 0 {
			empty = 0
		} else if empty++; empty == 2 {
			return nil
		}
		if err := send(&wire.DrainProgress{Left: left}); err != nil {
			return err
		}
		m.term.Wake()
		select {
		case <-time.After(max(progressEvery, lookShare*time.Since(began))):
		case <-ctx.Done():
			return lcfs.E(op, lcfs.KindOf(ctx.Err()), ctx.Err())
		case <-m.term.Done():
			return lcfs.Errorf(op, lcfs.Unavailable, "another master leads now")
		}
	}
}

// checkOtherServers refuses a drain after which too few chunkservers would live.
func checkOtherServers(others, wanted, least int) error {
	const op = "drain server"
	switch {
	case others == 0:
		return lcfs.Errorf(op, lcfs.Invalid, "no other chunkserver is alive to take its chunks").
			WithRemedy("add a chunkserver first")
	case others < wanted:
		return lcfs.Errorf(op, lcfs.Invalid, "%d replicas of each chunk are wanted, and %d other chunkservers live",
			wanted, others).WithRemedy("add one first, or lower the number with 'lcfs set replicas=%d'", others)
	case others < least:
		return lcfs.Errorf(op, lcfs.Invalid, "writes need %d chunkservers, and %d others live", least, others).
			WithRemedy("add one first, or lower the number with 'lcfs set min-replicas=%d'", others)
	}
	return nil
}

const (
	progressEvery = time.Second            // between two counts of the chunks that still need the server
	proveEvery    = 500 * time.Millisecond // between two rounds of proving the replicas on other servers
	sourceFor     = 15 * time.Second       // a drain waits so long for a chunk that no live server has
	roomFor       = 30 * time.Second       // and so long for room on the other servers
	// A repeated scan of many rows is followed by a pause of lookShare times its duration.
	lookShare = 5
)

// drain is the drain of one chunkserver.
type drain struct {
	m     *Manager
	id    lcfs.ServerID
	ctx   context.Context // ends with the drain
	proof uint32          // see Servers.Prove

	// The times are by Term.RunningClock.
	sourceless map[lcfs.ChunkID]time.Time // since when no live server has had the chunk; countChunksLeft uses it
	left       uint64                     // chunks that needed the server at the last count
	moved      time.Time                  // when that number last fell, or no copy waited for room

	mu     sync.Mutex
	proven map[chunkReplica]struct{} // replicas on other servers that were verified on disk; guarded by mu
}

// countOtherServers counts the other live chunkservers in the state: they may not have attached to
// a new leader yet.
func (d *drain) countOtherServers() (n int) {
	d.m.term.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.Role == lcfs.RoleChunkserver && s.State == state.ServerAlive && s.ID != d.id {
				n++
			}
		}
	})
	return n
}

// chunkReplica is a replica of a chunk.
type chunkReplica struct {
	chunk lcfs.ChunkID
	state.Replica
}

// eachChunk calls f for every chunk on the server, with its good replicas on other live servers.
func (d *drain) eachChunk(f func(c *state.Chunk, good []state.Replica)) {
	for after, more := lcfs.ChunkID(0), true; more && d.ctx.Err() == nil; {
		var page []state.Chunk
		alive := map[lcfs.ServerID]bool{}
		streams := d.m.servers.Streams()
		d.m.term.View(func(v *state.View) {
			page = v.ChunksOn(d.id, after, term.PageSize)
			for _, s := range v.Servers() {
				alive[s.ID] = s.ID != d.id && s.State == state.ServerAlive && streams[s.ID] != nil
			}
		})
		more = len(page) == term.PageSize
		for i := range page {
			c := &page[i]
			after = c.ID
			var good []state.Replica
			for _, p := range c.Replicas {
				if p.State == state.ReplicaGood && alive[p.Server] {
					good = append(good, p)
				}
			}
			f(c, good)
		}
	}
}

// countChunksLeft counts the chunks whose proven replicas on other servers lack the wanted margin,
// and closes the open ones. most is the most replicas that one of them wants. While rules change,
// all chunks count. stuck has those that no live server can copy, and says whether files have bytes
// in each. A chunk without shards wants at most enough replicas.
func (d *drain) countChunksLeft(enough int) (n uint64, most int, stuck map[lcfs.ChunkID]bool) {
	now, waited := d.m.takeSurvey(), d.sourceless
	changing := now.changing
	d.sourceless, stuck = map[lcfs.ChunkID]time.Time{}, map[lcfs.ChunkID]bool{}
	settings := d.m.term.Cluster().Settings
	d.eachChunk(func(c *state.Chunk, good []state.Replica) {
		wanted := c.Wanted(settings)
		if !c.Coded() {
			wanted = min(wanted, enough)
		}
		isGood := func(p *state.Replica) bool { return slices.Contains(good, *p) }
		proven := c.Margin(func(p *state.Replica) bool { return isGood(p) && d.isProven(c, *p) })
		if c.State == state.ChunkDoomed || c.State == state.ChunkClosed && proven+1 >= wanted && !changing {
			return
		}
		if c.State == state.ChunkClosed && !now.canRead(c) {
			switch {
			case !d.hasWaitedForRepair(c, waited[c.ID], &now):
			case c.IsHeld() || c.Live == 0 && !c.Replica(d.id).Has():
				return // no file has the chunk, and no snapshot could get it back from this server
			default:
				stuck[c.ID] = c.Live > 0
			}
		}
		if n++; !changing && c.Live+c.Kept > 0 {
			most = max(most, wanted)
		}
		if c.State == state.ChunkOpen {
			if _, err := d.m.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
				d.m.log.Warn("chunk on a server that is to leave not closed", "chunk", c.ID, "err", err)
			}
		} else if c.Margin(isGood)+1 < wanted {
			d.m.CheckSoon(c.ID)
		}
	})
	return n, most, stuck
}

// hasWaitedForRepair notes that no live server has a chunk, and reports whether repair has had its
// time to mend the chunk. since is the note of the previous count.
func (d *drain) hasWaitedForRepair(c *state.Chunk, since time.Time, now *survey) bool {
	clock := d.m.term.RunningClock()
	if since.IsZero() {
		since = clock
	}
	d.sourceless[c.ID] = since
	mends := len(now.serversGrowingShards(c)) > 0 || slices.ContainsFunc(c.Replicas, func(p state.Replica) bool {
		return p.State == state.ReplicaCopying && now.alive[p.Server]
	})
	return !mends && clock.Sub(since) > sourceFor
}

// lacksRoom reports whether the drain has stood still for long, with copies that wait for room.
// Programs find less room during a drain, so it must not go on in vain.
func (d *drain) lacksRoom(left uint64) bool {
	now := d.m.term.RunningClock()
	if left == 0 || left < d.left || d.moved.IsZero() || d.m.Backlog().Waits[Room] == 0 {
		d.moved = now
	}
	d.left = left
	return now.Sub(d.moved) > roomFor
}

// explainStuck says which data has no source, and how to go on.
func (d *drain) explainStuck(stuck map[lcfs.ChunkID]bool) error {
	remedy, kept := "", map[lcfs.ChunkID]bool{}
	for id, ofFiles := range stuck {
		if kept[id] = true; ofFiles {
			remedy = "delete the files that 'lcfs verify MOUNTPOINT' names"
		}
	}
	if names := d.m.snapshotNames(d.m.findSnapshotsUsing(kept)); remedy == "" && len(names) > 0 {
		remedy = "run '" + CommandToDelete(names) + "': no present file has bytes in them"
	}
	return lcfs.WithRemedy(fmt.Errorf("no live chunkserver can give %d of the chunks of %s", len(stuck), d.id),
		"bring back the servers that have them, or %s, or give them up with 'lcfs server remove --force %s'",
		cmp.Or(remedy, "wait a minute"), d.id)
}

// runProofs has the other servers show that their disks hold the chunks as committed, until the
// drain ends. Each server proves about one replica at a time. The proof is needed because a replica
// that is GOOD in the state may have rotted since it was last read.
func (d *drain) runProofs() {
	for d.ctx.Err() == nil {
		began, idle := time.Now(), true
		var running sync.WaitGroup
		slots := make(chan struct{}, max(len(d.m.servers.Streams()), 1))
		d.eachChunk(func(c *state.Chunk, good []state.Replica) {
			for _, p := range good {
				if c.State != state.ChunkClosed || d.isProven(c, p) {
					continue
				}
				idle = false
				slots <- struct{}{}
				running.Go(func() {
					d.proveReplica(c, p)
					<-slots
				})
			}
		})
		running.Wait()
		pause := proveEvery
		if idle {
			pause = max(pause, lookShare*time.Since(began))
		}
		_ = wait.Sleep(d.ctx, pause) // the loop ends with the context
	}
}

func (d *drain) proveReplica(c *state.Chunk, p state.Replica) {
	if d.ctx.Err() != nil {
		return
	}
	if err := d.m.servers.Prove(c, p, d.proof); err != nil {
		d.m.log.Warn("replica not proven", "chunk", c.ID, "server", p.Server, "err", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.proven[chunkReplica{c.ID, p}] = struct{}{}
}

func (d *drain) isProven(c *state.Chunk, p state.Replica) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.proven[chunkReplica{c.ID, p}]
	return ok
}
