package replicas

import (
	"context"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Empty returns when no chunk needs the server any more.
func (k *Manager) DrainServer(ctx context.Context, id lcfs.ServerID, send func(*wire.DrainProgress) error) error {
	const op = "drain server"
	k.mu.Lock()
	busy := k.draining != ""
	if !busy {
		k.draining = id
	}
	k.mu.Unlock()
	if busy {
		return lcfs.Errorf(op, lcfs.Busy, "a server is being drained already")
	}
	defer func() {
		k.mu.Lock()
		k.draining = ""
		k.mu.Unlock()
		k.term.Wake()
	}()
	d := &emptying{k: k, id: id, proven: map[placed]struct{}{}}
	var cancel context.CancelFunc
	d.ctx, cancel = context.WithCancel(k.term.Context())
	defer cancel()
	k.term.Go(d.prove)
	for empty := 0; ; {
		began := time.Now()
		// seen twice: a chunk that was being placed when this began has come into the state by then
		wanted := int(k.term.Cluster().Settings.Replicas)
		others := 0 // by the log: a new leader has yet to hear of them
		k.term.View(func(v *state.View) {
			for _, s := range v.Servers() {
				if s.Role == lcfs.RoleChunkserver && s.State == state.ServerAlive && s.ID != id {
					others++
				}
			}
		})
		if others == 0 {
			return lcfs.Errorf(op, lcfs.Invalid, "no other chunkserver lives to have what it has; add one first")
		} else if others < wanted {
			return lcfs.Errorf(op, lcfs.Invalid,
				"%d copies of each chunk are wanted, and %d other chunkservers live; add one first, or "+
					"lower the number with 'lcfs set replicas=%d'", wanted, others, others)
		}
		left := d.needing(wanted)
		if left > 0 {
			empty = 0
		} else if empty++; empty == 2 {
			return nil
		}
		if err := send(&wire.DrainProgress{Left: left}); err != nil {
			return err
		}
		k.term.Wake()
		select {
		case <-time.After(max(progressEvery, lookShare*time.Since(began))):
		case <-ctx.Done():
			return lcfs.E(op, lcfs.KindOf(ctx.Err()), ctx.Err())
		case <-k.term.Done():
			return lcfs.Errorf(op, lcfs.Unavailable, "another master leads now")
		}
	}
}

const (
	progressEvery = time.Second            // between two looks at what a server still has to give away
	proveEvery    = 500 * time.Millisecond // between two rounds of having others prove what they have
	// Looking through very many rows again and again takes no more than one part in so many of the
	// time.
	lookShare = 5
)

// emptying is a chunkserver that is being emptied.
type emptying struct {
	k   *Manager
	id  lcfs.ServerID
	ctx context.Context // ends with the drain

	mu     sync.Mutex
	proven map[placed]struct{} // replicas elsewhere that were right on their disks; guarded by mu
}

// placed is a replica of a chunk.
type placed struct {
	chunk lcfs.ChunkID
	state.Replica
}

// each calls f for the chunks on the server, with the good replicas that others have who live.
func (d *emptying) each(f func(c *state.Chunk, good []state.Replica)) {
	for after, more := lcfs.ChunkID(0), true; more && d.ctx.Err() == nil; {
		var page []state.Chunk
		alive := map[lcfs.ServerID]bool{}
		streams := d.k.servers.Streams()
		d.k.term.View(func(v *state.View) {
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

// needing counts the chunks that have fewer replicas elsewhere than are wanted, or whose replicas
// there are not proven yet. It closes the open ones.
func (d *emptying) needing(wanted int) (n uint64) {
	d.each(func(c *state.Chunk, good []state.Replica) {
		proven := 0
		for _, p := range good {
			if d.isProven(c, p) {
				proven++
			}
		}
		if c.State == state.ChunkDoomed || c.State == state.ChunkClosed && proven >= wanted {
			return
		}
		n++
		if c.State == state.ChunkOpen {
			if _, err := d.k.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
				d.k.log.Warn("chunk on a server that is to leave not closed", "chunk", c.ID, "err", err)
			}
		} else if len(good) < wanted {
			d.k.CheckSoon(c.ID)
		}
	})
	return n
}

// prove has the others show that their disks have the chunks as they were committed, about one at
// a time on each server, until the drain ends: the log may take a replica for good that has
// rotted since it was last read.
func (d *emptying) prove() {
	for d.ctx.Err() == nil {
		began, idle := time.Now(), true
		var running sync.WaitGroup
		slots := make(chan struct{}, max(len(d.k.servers.Streams()), 1))
		d.each(func(c *state.Chunk, good []state.Replica) {
			for _, p := range good {
				if c.State != state.ChunkClosed || d.isProven(c, p) {
					continue
				}
				idle = false
				slots <- struct{}{}
				running.Go(func() {
					d.proveOne(c, p)
					<-slots
				})
			}
		})
		running.Wait()
		wait := proveEvery
		if idle {
			wait = max(wait, lookShare*time.Since(began))
		}
		select {
		case <-time.After(wait):
		case <-d.ctx.Done():
		}
	}
}

func (d *emptying) proveOne(c *state.Chunk, p state.Replica) {
	if d.ctx.Err() != nil {
		return
	}
	if err := d.k.servers.Prove(c, p, wire.LeavesProven); err != nil {
		d.k.log.Warn("replica not proven", "chunk", c.ID, "server", p.Server, "err", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.proven[placed{c.ID, p}] = struct{}{}
}

func (d *emptying) isProven(c *state.Chunk, p state.Replica) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.proven[placed{c.ID, p}]
	return ok
}
