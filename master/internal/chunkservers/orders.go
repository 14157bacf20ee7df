package chunkservers

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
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
	id       uint64
	epoch    lcfs.Epoch
	copies   bool      // a Copy or a Grow is under way
	grows    bool      // the order is a Grow
	rescues  bool      // the Grow is for a stray, of which the state knows nothing
	size     uint32    // of the replica that the order makes
	root     uint64    // of the chunk, for a Grow; see rootPrefix
	answered bool      // the server has reported the outcome
	until    time.Time // after this time the order may be given again
	failed   lcfs.Kind // see Failure
	noRoom   bool      // see LackedRoom
}

// sendOrder sends the server an order for a chunk, unless an order for that chunk is under way, or
// an order for that replica has just failed. It returns false if the server has too many orders.
func (c *Stream) sendOrder(chunk lcfs.ChunkID, task order, make func() *wire.Order) bool {
	now := time.Now()
	c.all.mu.Lock()
	if old := c.orders[chunk]; old != nil && now.Before(old.until) && (!old.answered || task.epoch <= old.epoch) {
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
	if task.copies {
		life = copyLife
	}
	c.lastOrder++
	id := c.lastOrder
	task.id, task.until = id, now.Add(life)
	c.orders[chunk] = &task
	c.all.mu.Unlock()
	o := make()
	o.Id = id
	c.push(o)
	return true
}

// Failure returns the kind of error of the last order for a chunk, if repeating the order is
// unlikely to help. NotFound: the server has no such replica, or could not copy or grow it.
// Corrupt: the replica differs from the committed bytes. Otherwise Failure returns 0.
func (c *Stream) Failure(chunk lcfs.ChunkID) lcfs.Kind {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if o := c.orders[chunk]; o != nil {
		return o.failed
	}
	return 0
}

// LackedRoom reports whether the last order for a chunk has failed because a disk was full. The sum
// of a server's free space does not tell that.
func (c *Stream) LackedRoom(chunk lcfs.ChunkID) bool {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	o := c.orders[chunk]
	return o != nil && o.noRoom
}

// FailedDisks counts the server's disks that have failed permanently.
func (c *Stream) FailedDisks() int {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	return FailedDisks(c.all.byID[c.id].Usage)
}

// FailedDisks counts the disks in a usage report that have failed permanently.
func FailedDisks(u *wire.Usage) (n int) {
	for _, d := range u.GetSick() {
		if d.Failed {
			n++
		}
	}
	return n
}

// Copying counts the server's Copy and Grow orders that are under way.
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

// Arriving returns the bytes of the replicas that these orders make.
func (c *Stream) Arriving() (bytes int64) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	for _, o := range c.orders {
		if o.copies {
			bytes += int64(o.size)
		}
	}
	return bytes
}

// Finalize orders the server to bring its replica of a closed chunk to the final length and verify
// it. Finalize, Erase, Copy and Grow return false if the server has too many orders.
func (c *Stream) Finalize(k *state.Chunk, epoch lcfs.Epoch) bool {
	return c.sendOrder(k.ID, order{epoch: epoch}, func() *wire.Order { return c.all.buildFinalizeOrder(k, epoch) })
}

// Erase orders the server to delete a replica. The server keeps a replica with a later epoch, so
// the order names the epoch of the successor if there is one. With emptyTrash, the server keeps no
// erased replica for a while.
func (c *Stream) Erase(e *state.EraseOrder, emptyTrash bool) bool {
	c.all.mu.Lock()
	upTo := max(e.Epoch, c.successors[e.Chunk])
	c.all.mu.Unlock()
	return c.sendOrder(e.Chunk, order{epoch: e.Epoch}, func() *wire.Order {
		return &wire.Order{Body: &wire.Order_Erase{Erase: &wire.Erase{Chunk: uint64(e.Chunk), Salt: e.Salt[:],
			Epoch: uint64(upTo), EmptyTrash: emptyTrash}}}
	})
}

// Copy orders the server to fill its COPYING replica from the replicas on live servers. A
// shard waits while it would replace a stray (strays.go). If the chunk moves, from is the server
// that is to lose its replica; otherwise it is "".
func (c *Stream) Copy(k *state.Chunk, to state.Replica, alive map[lcfs.ServerID]bool, from lcfs.ServerID) bool {
	if to.Shard != erasure.Whole && c.HasStray(k.ID) {
		return true
	}
	return c.sendOrder(k.ID, order{epoch: to.Epoch, copies: true, size: uint32(k.Size(to.Shard))}, func() *wire.Order {
		o := c.all.buildCopyOrder(k, to, alive)
		preferStayingSource(o, from)
		return &wire.Order{Body: &wire.Order_Copy{Copy: o}}
	})
}

// preferStayingSource makes a move of a whole replica read one that stays. That replica needs a
// proof before the one on from may go, and one read of its disk serves both.
func preferStayingSource(o *wire.Copy, from lcfs.ServerID) {
	i := slices.IndexFunc(o.Sources, func(p *wire.Replica) bool {
		return p.Server != string(from) && p.State == uint32(state.ReplicaGood)
	})
	if from != "" && o.Code == nil && i >= 0 {
		o.Sources[0], o.Sources[i], o.CheckSource = o.Sources[i], o.Sources[0], true
	}
}

// Grow orders the server to turn its GOOD shard into a whole replica with the same epoch. The shard
// stays as it is if that fails.
func (c *Stream) Grow(k *state.Chunk, shard state.Replica, alive map[lcfs.ServerID]bool) bool {
	return c.orderGrowth(k, order{epoch: shard.Epoch}, alive)
}

func (c *Stream) orderGrowth(k *state.Chunk, task order, alive map[lcfs.ServerID]bool) bool {
	task.copies, task.grows, task.size, task.root = true, true, k.Length, rootPrefix(k.Root[:])
	return c.sendOrder(k.ID, task, func() *wire.Order {
		o := c.all.buildCopyOrder(k, state.Replica{Server: c.id, Epoch: task.epoch}, alive)
		o.Grow = true
		return &wire.Order{Body: &wire.Order_Copy{Copy: o}}
	})
}

// Grows reports whether a Grow order for a chunk is under way.
func (c *Stream) Grows(chunk lcfs.ChunkID) bool {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	return c.orders[chunk].isGrowing()
}

func (o *order) isGrowing() bool {
	return o != nil && o.grows && o.copies && time.Now().Before(o.until)
}

func (all *Servers) buildFinalizeOrder(c *state.Chunk, epoch lcfs.Epoch) *wire.Order {
	f := &wire.Finalize{Chunk: uint64(c.ID), Salt: saltOf(c), Epoch: uint64(epoch), Length: c.Length, Root: c.Root[:]}
	all.term.View(func(v *state.View) { f.RedoOff, f.Redo = v.Redo(c.ID, 0, c.Length) })
	return &wire.Order{Body: &wire.Order_Finalize{Finalize: f}}
}

func saltOf(c *state.Chunk) []byte {
	h, err := seal.ParseHeader(c.Header[:])
	if err != nil {
		panic(err) // the state wrote this header
	}
	return h.Salt[:]
}

// buildCopyOrder builds the order for the replica to. The order lists the GOOD and then the STALE
// replicas on live servers. If the chunk has shards, the COPYING replicas follow: their servers may
// still have the replicas that these replace.
func (all *Servers) buildCopyOrder(c *state.Chunk, to state.Replica, alive map[lcfs.ServerID]bool) *wire.Copy {
	o := &wire.Copy{Chunk: uint64(c.ID), Header: bytes.Clone(c.Header[:]), Epoch: uint64(to.Epoch), Length: c.Length,
		Root: bytes.Clone(c.Root[:]), Code: codeToWire(c.Code), Shard: uint32(to.Shard)}
	sources := slices.Clone(c.Replicas)
	rand.Shuffle(len(sources), func(i, j int) { sources[i], sources[j] = sources[j], sources[i] })
	states := []state.ReplicaState{state.ReplicaGood, state.ReplicaStale}
	if c.Coded() {
		states = append(states, state.ReplicaCopying)
	}
	for _, wanted := range states {
		for _, p := range sources {
			if p.Server != to.Server && alive[p.Server] && p.State == wanted {
				o.Sources = append(o.Sources, all.describeSource(c, p))
			}
		}
	}
	return o
}

// describeSource describes a replica to a server, or to this master, with a capability to read it.
func (all *Servers) describeSource(c *state.Chunk, p state.Replica) *wire.Replica {
	return &wire.Replica{Server: string(p.Server), Epoch: uint64(p.Epoch), State: uint32(p.State),
		Shard: uint32(p.Shard), Capability: all.readCapability(c, p)}
}

// codeToWire returns a code with its parity roots, or nil for the zero code.
func codeToWire(code state.Code) *wire.Code {
	if code.Data == 0 {
		return nil
	}
	w := &wire.Code{Data: uint32(code.Data), Parity: uint32(code.Parity)}
	for i := range code.Parity {
		w.Roots = append(w.Roots, code.Roots[i][:])
	}
	return w
}
