package chunkservers

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	reinstatePage = 256              // chunks in one order
	offersEvery   = time.Second      // least pause between two passes over a server's offers
	offersShare   = 20               // the passes take at most one part in this many of the time
	longestPause  = 10 * time.Minute // the pause between two orders for a chunk doubles up to this
)

// offers are the chunks of which a server has replicas in quarantine. They last as long as the
// stream.
type offers struct {
	mu     sync.Mutex
	chunks map[lcfs.ChunkID]struct{} // guarded by mu

	arrived  chan struct{} // signals further chunks
	answered chan struct{} // signals the answer to a Reinstate
	isBack   atomic.Bool   // the server has reinstated a replica, so its inventory is outdated
}

func newOffers() *offers {
	return &offers{chunks: map[lcfs.ChunkID]struct{}{}, arrived: make(chan struct{}, 1),
		answered: make(chan struct{}, 1)}
}

// add receives a page of offers. It ignores those beyond maxInventory.
func (o *offers) add(page *wire.Offer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range page.Chunks[:min(len(page.Chunks), maxInventory-len(o.chunks))] {
		o.chunks[lcfs.ChunkID(id)] = struct{}{}
	}
	wait.Wake(o.arrived)
}

func (o *offers) list() []lcfs.ChunkID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.chunks))
}

func (o *offers) isEmpty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.chunks) == 0
}

func (o *offers) noteAnswer(r *wire.Reinstated) {
	if r.Replicas > 0 {
		o.isBack.Store(true)
	}
	wait.Wake(o.answered)
}

// lacksChunk reports whether k is a closed chunk that the intact replicas on live servers do not
// give.
func (all *Servers) lacksChunk(k *state.Chunk) (lacks bool) {
	if k.State != state.ChunkClosed || k.Length == 0 {
		return false
	}
	all.term.View(func(v *state.View) {
		lacks = k.Margin(func(r *state.Replica) bool {
			s, _ := v.Server(r.Server)
			return r.Has() && s.State == state.ServerAlive
		}) < 0
	})
	return lacks
}

// reinstateMissing reinstates the replicas that the inventory misses, and those of the chunks that
// the leader lacks. It returns the differences that remain, or nil if the stream ends.
func (i *inventory) reinstateMissing(d *differences) *differences {
	c, isMissing := i.c, map[lcfs.ChunkID]bool{}
	if c.offers.isEmpty() {
		return d
	}
	for _, m := range d.missing {
		isMissing[m.Chunk] = true
	}
	asked := c.reinstateReplicas(c.offers.list(),
		func(k *state.Chunk) bool { return isMissing[k.ID] || c.all.lacksChunk(k) })
	if i.answers == nil || !c.offers.isBack.Swap(false) { // without ranges, watchOffers ends the stream
		return d
	}
	c.all.log.Warn("a chunkserver has reinstated replicas from its quarantine", "server", c.id)
	for _, id := range asked {
		held := i.ranges[meta.RangeOf(id)]
		held.replicas++
		i.ranges[meta.RangeOf(id)] = held
	}
	if d = i.compareReplicas(); d == nil || !c.adoptReplicas(d) {
		return nil
	}
	return d
}

// reinstateReplicas has the server reinstate those of the chunks that are wanted, and returns them.
func (c *Stream) reinstateReplicas(chunks []lcfs.ChunkID, isWanted func(*state.Chunk) bool) (asked []lcfs.ChunkID) {
	for ids := range slices.Chunk(chunks, reinstatePage) {
		order := &wire.Reinstate{}
		for _, id := range ids {
			k := c.all.readChunk(id)
			r := k.Replica(c.id)
			awaitsErasure := r != nil && r.State == state.ReplicaErasing // that order would hit the replica
			if k.State == state.ChunkClosed && !awaitsErasure && isWanted(&k) {
				asked = append(asked, id)
				order.Chunks = append(order.Chunks, &wire.Lack{Chunk: uint64(id), Header: bytes.Clone(k.Header[:]),
					Length: k.Length, Root: bytes.Clone(k.Root[:]), Synced: k.Synced})
			}
		}
		if len(order.Chunks) > 0 && !c.askToReinstate(order) {
			break
		}
	}
	return asked
}

// askToReinstate reports whether the server has answered in time. watchOffers notices a late
// answer.
func (c *Stream) askToReinstate(order *wire.Reinstate) bool {
	c.push(&wire.Order{Body: &wire.Order_Reinstate{Reinstate: order}})
	select {
	case <-c.offers.answered:
		return true
	case <-time.After(orderLife):
	case <-c.ended:
	case <-c.all.term.Done():
	}
	return false
}

// orderPace delays the next order for a chunk, since the server may read replicas for each.
type orderPace struct {
	pause time.Duration
	next  time.Time
}

// watchOffers reinstates each offered chunk that the leader comes to lack, until the stream ends.
// kept has the unknown replicas that stay out of quarantine while the leader lacks their chunks.
func (c *Stream) watchOffers(kept map[lcfs.ChunkID]heldReplica) {
	paces := map[lcfs.ChunkID]orderPace{}
	isDue := func(k *state.Chunk) bool {
		if !c.all.lacksChunk(k) {
			delete(paces, k.ID)
			return false
		}
		last := paces[k.ID]
		if time.Now().Before(last.next) {
			return false
		}
		pause := min(max(2*last.pause, offersEvery), longestPause)
		paces[k.ID] = orderPace{pause, time.Now().Add(pause)}
		return true
	}
	for pause := offersEvery; c.pause(pause); {
		if len(kept) == 0 && !c.awaitOffer() {
			return
		}
		began, lacksAny := time.Now(), false
		c.all.term.View(func(v *state.View) { lacksAny = v.Counters().Chunks[0] > 0 })
		var offered []lcfs.ChunkID
		if lacksAny {
			offered = c.offers.list()
		} else {
			clear(paces)
		}
		c.reinstateReplicas(offered, isDue)
		if c.offers.isBack.Load() {
			c.all.log.Warn("a chunkserver has reinstated replicas, and must send a new inventory", "server", c.id)
			c.cancel()
		}
		if c.Ended() || !c.quarantineUnlessLacking(kept) {
			return
		}
		pause = min(max(offersEvery, offersShare*time.Since(began)), orderLife)
	}
}

// awaitOffer waits until the server has offered any chunk. It returns false if the stream ends.
func (c *Stream) awaitOffer() bool {
	for c.offers.isEmpty() {
		select {
		case <-c.offers.arrived:
		case <-c.ended:
			return false
		case <-c.all.term.Done():
			return false
		}
	}
	return true
}

// quarantineUnlessLacking has the server set unknown replicas aside, and removes them from the map.
// It leaves those whose chunks the leader lacks, as it would only reinstate them. It returns false
// if the stream ends.
func (c *Stream) quarantineUnlessLacking(unknown map[lcfs.ChunkID]heldReplica) bool {
	for id, h := range unknown {
		if k := c.all.readChunk(id); c.all.lacksChunk(&k) {
			continue
		}
		if !c.quarantineReplica(id, h) {
			return false
		}
		delete(unknown, id)
	}
	return true
}
