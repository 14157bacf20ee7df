package chunkservers

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const (
	maxOrders  = 256              // for one chunkserver, without an answer
	orderLife  = time.Minute      // without an answer: given again
	copyLife   = 10 * time.Minute // the same for a copy
	orderPause = 5 * time.Second  // after a failure
)

// order is what a chunkserver was told to do with a replica.
type order struct {
	id     uint64
	copies bool
	until  time.Time // then it is given again if there is still a reason
	failed lcfs.Kind // see Failure
}

// order tells the server what to do with a replica, unless it is at it or has just
// failed. false: there is no room.
func (c *Stream) order(chunk lcfs.ChunkID, copies bool, make func() *wire.Order) bool {
	now := time.Now()
	c.all.mu.Lock()
	if old := c.orders[chunk]; old != nil && now.Before(old.until) {
		c.all.mu.Unlock()
		return true
	}
	if len(c.orders) >= maxOrders {
		for id, o := range c.orders {
			if now.After(o.until) {
				delete(c.orders, id)
			}
		}
	}
	if len(c.orders) >= maxOrders {
		c.all.mu.Unlock()
		return false
	}
	life := orderLife
	if copies {
		life = copyLife
	}
	c.lastOrder++
	id := c.lastOrder
	c.orders[chunk] = &order{id: id, copies: copies, until: now.Add(life)}
	c.all.mu.Unlock()
	o := make()
	o.Id = id
	c.push(o)
	return true
}

// Failure returns what the server has answered to the last order about a chunk if there is little
// hope: NotFound if it has no such replica, also because it could not copy it; Corrupt if its
// replica is not what was committed; or else 0.
func (c *Stream) Failure(chunk lcfs.ChunkID) lcfs.Kind {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if o := c.orders[chunk]; o != nil {
		return o.failed
	}
	return 0
}

// FailedDisks counts the disks of the server that have failed for good.
func (c *Stream) FailedDisks() int {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	return FailedDisks(c.all.byID[c.id].Usage)
}

func FailedDisks(u *wire.Usage) (n int) {
	if u.GetDisks() == 0 { // an older version counts all that are sick
		return int(u.GetFailedDisks())
	}
	for _, d := range u.Sick {
		if d.Failed {
			n++
		}
	}
	return n
}

// Copying counts the copies that the server is at.
func (c *Stream) Copying() (n int) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	for _, o := range c.orders {
		if o.copies {
			n++
		}
	}
	return n
}

// Finalize has the server bring its replica of a closed chunk to its final length and check it.
// This and the other orders report whether there is room for more.
func (c *Stream) Finalize(k *state.Chunk, epoch lcfs.Epoch) bool {
	return c.order(k.ID, false, func() *wire.Order { return c.all.finalizeOrder(k, epoch) })
}

// Erase has the server delete a replica.
func (c *Stream) Erase(e *state.EraseOrder) bool {
	return c.order(e.Chunk, false, func() *wire.Order {
		return &wire.Order{Body: &wire.Order_Erase{Erase: &wire.Erase{Chunk: uint64(e.Chunk), Salt: e.Salt[:],
			Epoch: uint64(e.Epoch)}}}
	})
}

// Copy has the server make a COPYING replica from those on servers that live.
func (c *Stream) Copy(k *state.Chunk, to state.Replica, alive map[lcfs.ServerID]bool) bool {
	return c.order(k.ID, true, func() *wire.Order { return c.all.copyOrder(k, to, alive) })
}

func (all *Servers) finalizeOrder(c *state.Chunk, epoch lcfs.Epoch) *wire.Order {
	f := &wire.Finalize{Chunk: uint64(c.ID), Salt: salt(c), Epoch: uint64(epoch), Length: c.Length, Root: c.Root[:]}
	all.term.View(func(v *state.View) { f.RedoOff, f.Redo = v.Redo(c.ID, 0, c.Length) })
	return &wire.Order{Body: &wire.Order_Finalize{Finalize: f}}
}

func salt(c *state.Chunk) []byte {
	h, err := seal.ParseHeader(c.Header[:])
	if err != nil {
		panic(err) // the state made it
	}
	return h.Salt[:]
}

// copyOrder lets the server of a COPYING replica read all others that have the bytes, good ones
// first.
func (all *Servers) copyOrder(c *state.Chunk, to state.Replica, alive map[lcfs.ServerID]bool) *wire.Order {
	o := &wire.Copy{Chunk: uint64(c.ID), Header: bytes.Clone(c.Header[:]), Epoch: uint64(to.Epoch), Length: c.Length,
		Root: bytes.Clone(c.Root[:])}
	sources := slices.Clone(c.Replicas)
	rand.Shuffle(len(sources), func(i, j int) { sources[i], sources[j] = sources[j], sources[i] })
	slices.SortStableFunc(sources, func(a, b state.Replica) int { return int(a.State) - int(b.State) })
	for _, p := range sources {
		if p.Server != to.Server && alive[p.Server] && (p.State == state.ReplicaGood || p.State == state.ReplicaStale) {
			o.Sources = append(o.Sources, &wire.Replica{Server: string(p.Server), Epoch: uint64(p.Epoch),
				State:      uint32(p.State),
				Capability: all.readCapability(c, p)})
		}
	}
	return &wire.Order{Body: &wire.Order_Copy{Copy: o}}
}
