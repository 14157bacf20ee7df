package replicas

import (
	"cmp"
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// WaitReason says why a chunk with too few replicas is not being copied.
type WaitReason uint8

// The reasons for waiting.
const (
	Nothing WaitReason = iota // the chunk is being copied, or is about to be
	Return                    // a server has just died and may return
	Risky                     // chunks with a single replica are copied first
	Half                      // half of the servers are dead and may return, see Backlog.Gone
	Room                      // no disk has room
	Retry                     // the last copy has failed
	Source                    // no live server has the chunk
	Compare                   // servers have yet to report and mend their replicas of the chunk
	waits
)

// Backlog sums up the repairs still to do, as of the last complete scan.
type Backlog struct {
	Chunks, Bytes int64        // chunks with too few replicas, and the bytes to copy
	Waits         [waits]int64 // these chunks, counted by WaitReason

	Server lcfs.ServerID // a dead server that may come back
	Until  time.Time     // when repair stops waiting for Server

	// Gone lists the dead servers whose chunks are not repaired yet. Servers that die one after
	// another get repaired in between, so if Gone holds half of all servers, a switch or the power
	// has failed.
	Gone map[lcfs.ServerID]bool

	Fileless Fileless
	// Harmed has the volumes in which files cannot be read.
	Harmed map[lcfs.VolumeNumber]bool

	unreadable uint64 // chunks that cannot be read, and do not wait for Compare
	unneeded   uint64 // of those: the held ones, which Chunks and Waits leave out
	open       uint64 // open chunks with too few replicas, which wait for ThinLife
	copyable   int64  // the part of Bytes whose chunks can be read
}

func newBacklog() *Backlog {
	return &Backlog{Gone: map[lcfs.ServerID]bool{}, Harmed: map[lcfs.VolumeNumber]bool{}}
}

// Stuck counts the chunks that repair cannot fix at present.
func (b *Backlog) Stuck() uint64 {
	return b.unneeded + uint64(b.Waits[Room]+b.Waits[Retry]+b.Waits[Source])
}

// Backlog returns the repairs still to do.
func (m *Manager) Backlog() *Backlog { return m.backlog.Load() }

// addIfShort adds a chunk to the backlog if its margin is too low. Of open chunks it keeps only the
// number.
func (b *Backlog) addIfShort(r *repairer, c *state.Chunk, why WaitReason) {
	lacks := r.With(c.Rule()).Wanted - 1 - c.Margin(r.Counts)
	if c.State == state.ChunkOpen && lacks > 0 {
		b.open++
	}
	if c.State != state.ChunkClosed || lacks <= 0 {
		return
	}
	isReadable := r.canRead(c)
	if why != Compare && !isReadable {
		if b.unreadable++; c.Live > 0 {
			b.Harmed[c.Volume] = true
		}
		_, damaged := r.damaged[c.ID]
		b.Fileless.addIfFileless(c, c.Wanted(state.Settings{Replicas: uint8(r.Replicas)}), damaged)
		if c.IsHeld() {
			b.unneeded++
			return
		}
	}
	var dead []state.Replica
	for _, p := range c.Replicas {
		if p.Has() && !r.alive[p.Server] && p.Server != r.leaving {
			dead = append(dead, p)
		}
	}
	size := int64(c.Length)
	if c.Coded() {
		size = c.Size(1)
	}
	b.Chunks++
	b.Bytes += int64(lacks) * size
	if isReadable {
		b.copyable += int64(lacks) * size
	}
	b.Waits[why]++
	// blame the newest replicas; the servers of older ones may have been dead for long
	slices.SortFunc(dead, func(x, y state.Replica) int { return cmp.Compare(y.Epoch, x.Epoch) })
	for _, p := range dead[:min(lacks, len(dead))] {
		b.Gone[p.Server] = true
	}
}

// areHalfOfServersDead reports whether half of the chunkservers have died at once. Such servers
// usually come back, and repairing their chunks would fill the remaining disks. So, until more than
// half are up, repair copies only chunks with a single replica and the chunks of a server that is
// being drained. That may last for days; a chunk that drops to a single replica does not wait.
func (r *repairer) areHalfOfServersDead() bool {
	gone := map[lcfs.ServerID]bool{}
	for _, seen := range []*Backlog{r.found, r.m.Backlog()} {
		for id := range seen.Gone {
			if !r.alive[id] && id != r.leaving {
				gone[id] = true
			}
		}
	}
	return len(gone) > 1 && len(gone) >= r.Present
}
