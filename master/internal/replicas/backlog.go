package replicas

import (
	"cmp"
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Wait is why a chunk with too few replicas is not being copied.
type WaitReason uint8

// What chunks wait for.
const (
	Nothing WaitReason = iota // it is being copied, or about to be
	Return                    // of a server that has just died
	Risky                     // chunks with a single replica, which are copied first
	Half                      // the return of half of the servers, see Missing.Gone
	Room                      // on some disk
	Retry                     // the last copy has failed
	Source                    // no server that lives has it
	Compare                   // until servers have said what they have of it, and mended that
	waits
)

// Missing is what chunks lack, as repair found them when it looked through all of them last.
type Backlog struct {
	Chunks, Bytes int64        // with too few replicas, and how much there is to copy
	Waits         [waits]int64 // how many of them wait, and for what

	Server lcfs.ServerID // that may come back
	Until  time.Time     // when copies are made without it

	// Gone are dead servers whose chunks have not been made good. Those that died one after another
	// have been, so if these are half of all, a switch or the power has failed.
	Gone map[lcfs.ServerID]bool
}

func newMissing() *Backlog { return &Backlog{Gone: map[lcfs.ServerID]bool{}} }

// Stuck counts the chunks that repair can do nothing about.
func (s *Backlog) Stuck() uint64 { return uint64(s.Waits[Room] + s.Waits[Retry] + s.Waits[Source]) }

// Missing returns what is lacking now.
func (k *Manager) Backlog() *Backlog { return k.missing.Load() }

// count adds a chunk that waits for something.
func (s *Backlog) count(r *repair, c *state.Chunk, why WaitReason) {
	lacks := r.wanted
	var dead []state.Replica
	for _, p := range c.Replicas {
		switch {
		case p.State != state.ReplicaGood && p.State != state.ReplicaWriting, p.Server == r.leaving:
		case r.alive[p.Server]:
			lacks--
		default:
			dead = append(dead, p)
		}
	}
	if c.State != state.ChunkClosed || lacks <= 0 {
		return
	}
	s.Chunks++
	s.Bytes += int64(lacks) * int64(c.Length)
	s.Waits[why]++
	// those that it had last; others may have been dead for long
	slices.SortFunc(dead, func(a, b state.Replica) int { return cmp.Compare(b.Epoch, a.Epoch) })
	for _, p := range dead[:min(lacks, len(dead))] {
		s.Gone[p.Server] = true
	}
}

// halfGone reports whether half of the chunkservers have died at once. To copy what they had would
// fill the others, and most often they come back: so only chunks with a single replica are copied,
// and those of a server that is being drained, until more than half are there. That may take days;
// a chunk that comes down to a single replica does not wait.
func (r *repair) halfGone() bool {
	gone := map[lcfs.ServerID]bool{}
	for _, seen := range []*Backlog{r.found, r.k.Backlog()} {
		for id := range seen.Gone {
			if !r.alive[id] && id != r.leaving {
				gone[id] = true
			}
		}
	}
	return len(gone) > 1 && len(gone) >= len(r.candidates)
}
