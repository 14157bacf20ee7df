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
	maxOrders  = 256              // most unanswered orders for one chunkserver
	orderLife  = time.Minute      // an unanswered order is repeated after this time
	copyLife   = 10 * time.Minute // the same for a copy order
	orderPause = 5 * time.Second  // pause before a failed order is repeated
)

// order records a task that a chunkserver was given for one replica.
type order struct {
	id     uint64
	copies bool
	until  time.Time // after this time the order may be given again
	failed lcfs.Kind // see Failure
}

// order sends the server an order for a chunk, unless an order for that chunk is under way or has
// just failed. It returns false if the server has too many orders.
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

// Failure returns the kind of error of the last order for a chunk, if repeating the order is
// unlikely to help. NotFound: the server has no such replica, or could not copy it. Corrupt: the
// replica differs from the committed bytes. Otherwise Failure returns 0.
func (c *Stream) Failure(chunk lcfs.ChunkID) lcfs.Kind {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if o := c.orders[chunk]; o != nil {
		return o.failed
	}
	return 0
}

// FailedDisks counts the server's disks that have failed permanently.
func (c *Stream) FailedDisks() int {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	return FailedDisks(c.all.byID[c.id].Usage)
}

// FailedDisks counts the disks in a usage report that have failed permanently.
func FailedDisks(u *wire.Usage) (n int) {
	if u.GetDisks() == 0 { // an older server reports only the number of its sick disks
		return int(u.GetFailedDisks())
	}
	for _, d := range u.Sick {
		if d.Failed {
			n++
		}
	}
	return n
}

// Copying counts the server's copy orders that are under way.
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

// Finalize orders the server to bring its replica of a closed chunk to the final length and verify
// it. Finalize, Erase and Copy return false if the server has too many orders.
func (c *Stream) Finalize(k *state.Chunk, epoch lcfs.Epoch) bool {
	return c.order(k.ID, false, func() *wire.Order { return c.all.finalizeOrder(k, epoch) })
}

// Erase orders the server to delete a replica.
func (c *Stream) Erase(e *state.EraseOrder) bool {
	return c.order(e.Chunk, false, func() *wire.Order {
		return &wire.Order{Body: &wire.Order_Erase{Erase: &wire.Erase{Chunk: uint64(e.Chunk), Salt: e.Salt[:],
			Epoch: uint64(e.Epoch)}}}
	})
}

// Copy orders the server to fill its COPYING replica from the replicas on live servers.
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
		panic(err) // the state wrote this header
	}
	return h.Salt[:]
}

// copyOrder builds the order for a COPYING replica. The order lists the GOOD and then the STALE
// replicas on live servers, each with a capability to read it.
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
