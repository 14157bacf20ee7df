package replicas

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// how long a new leader waits for chunkservers that have to notice first that the old one is silent
const attachAfter = 8 * time.Second

// keptFree returns how many bytes of a disk are for compaction alone: without room nothing could be
// made free.
func keptFree(capacity uint64) int64 { return int64(min(2*lcfs.MaxChunkSize, capacity/16)) }

// Complain notes the servers that a chunk of a mount has failed on, and has them looked at.
func (k *Manager) ReportFailures(chunk lcfs.ChunkID, servers []string, d *placement.Doubts) {
	k.servers.Suspect(servers)
	var row state.Chunk
	k.term.View(func(v *state.View) { row, _ = v.Chunk(chunk) })
	known := k.servers.ListServers()
	for _, id := range servers {
		if _, ok := known[lcfs.ServerID(id)]; ok {
			d.Failed(time.Now(), lcfs.ServerID(id), time.Unix(0, row.Changed))
		}
	}
}

// OpenChunk chooses the servers of a new chunk. Those that the mount avoids are taken if there are
// too few others, but first asked whether they are there: a mount's word alone never lowers the
// number of copies. One that answers and fails again and again is left out for a while, so that
// this comes to an end. Blocks for a second at most, if o avoids any. Kinds: Busy if there are
// too few servers, or snapshots make room; NoSpace if they are full.
func (k *Manager) OpenChunk(o *wire.OpenChunk, d *placement.Doubts) (*state.OpenChunk, error) {
	const op = "open chunk"
	if len(o.Salt) != 16 || len(o.Vid) != 16 || o.Suite > 255 {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "salt of %d bytes, volume of %d, suite %d", len(o.Salt), len(o.Vid),
			o.Suite)
	}
	k.servers.Suspect(o.Avoid)
	s := k.term.Cluster().Settings
	wish := placement.Wish{Replicas: int(s.Replicas), Least: int(s.MinReplicas), Size: lcfs.MaxChunkSize}
	if n := k.compactor.moving.Load(); o.Compact && n > 0 {
		wish.Size = min(wish.Size, n+moveMargin)
	}
	candidates := k.candidatesFor(o)
	if len(candidates) < wish.Replicas && k.awaitsServers() {
		return nil, lcfs.Errorf(op, lcfs.Busy, "%d chunkservers have found the new leader, others are on their way",
			len(candidates))
	}
	k.applyDoubts(candidates, o.Avoid, d, wish)
	open := &state.OpenChunk{D: o.D, E: o.E, Suite: uint8(o.Suite), Salt: lcfs.Salt(o.Salt), VID: [16]byte(o.Vid)}
	if err := k.choose(open, o, candidates, wish); err != nil {
		return nil, k.refusal(op, err)
	}
	return open, nil
}

// choose gives a chunk its servers. doubted are the candidates with what speaks against them: the
// room may have gone to other chunks meanwhile.
func (k *Manager) choose(open *state.OpenChunk, o *wire.OpenChunk, doubted []placement.Server,
	wish placement.Wish) (err error) {
	doubts := make(map[lcfs.ServerID]placement.Doubt, len(doubted))
	for i := range doubted {
		doubts[doubted[i].ID] = doubted[i].Doubt
	}
	k.opened.choosing.Lock()
	defer k.opened.choosing.Unlock()
	candidates := k.candidatesFor(o)
	for i := range candidates {
		c := &candidates[i]
		c.Doubt = max(c.Doubt, doubts[c.ID])
	}
	if open.Servers, err = placement.Choose(candidates, wish, rand.Uint64()); err == nil {
		k.opened.add(open, o.Compact)
	}
	return err
}

// candidatesFor returns them with as much room as there is for a chunk.
func (k *Manager) candidatesFor(o *wire.OpenChunk) []placement.Server {
	candidates := k.Candidates()
	if o.Compact { // this frees more than it takes
		for i := range candidates {
			candidates[i].Free += candidates[i].Kept
		}
	}
	return candidates
}

// applyDoubts enters in candidates what speaks against those that the mount avoids.
func (k *Manager) applyDoubts(candidates []placement.Server, avoid []string, d *placement.Doubts, wish placement.Wish) {
	if len(avoid) == 0 {
		return
	}
	trusted := 0
	for i := range candidates {
		c := &candidates[i]
		switch {
		case c.Doubt != placement.Trusted:
		case d.Shun(time.Now(), c.ID):
			c.Doubt = placement.Shunned
		case slices.Contains(avoid, string(c.ID)):
			c.Doubt = placement.Avoided
		case c.Free >= wish.Size:
			trusted++
		}
	}
	if trusted >= wish.Replicas {
		return
	}
	var probes sync.WaitGroup
	for i := range candidates {
		if c := &candidates[i]; c.Doubt == placement.Avoided || c.Doubt == placement.Shunned {
			probes.Go(func() {
				if err := k.servers.PingServer(c.ID); err != nil {
					c.Doubt = placement.Suspect
				}
			})
		}
	}
	probes.Wait()
}

// awaitsServers reports whether this term has just begun and chunkservers have yet to attach.
// Without them a chunk would have too few replicas from the start.
func (k *Manager) awaitsServers() bool {
	if k.term.Now().Sub(k.term.Began) > attachAfter {
		return false
	}
	var rows []state.Server
	k.term.View(func(v *state.View) { rows = v.Servers() })
	known := k.servers.ListServers()
	return slices.ContainsFunc(rows, func(row state.Server) bool {
		return row.Role == lcfs.RoleChunkserver && row.State == state.ServerAlive && !known[row.ID].Attached
	})
}

// Candidates returns the chunkservers that live and have a stream. Open chunks may still grow to
// their full size; of very many only a part is looked at, as this is asked for with each new chunk.
// What chunkservers have said of their room is up to a second old: what was written since is gone,
// too, and copies are on their way.
func (k *Manager) Candidates() []placement.Server {
	var rows []state.Server
	var open map[lcfs.ServerID]int
	var promised map[lcfs.ServerID]int64
	known, draining := k.servers.ListServers(), k.Draining() // before the state, so that nothing is missed between
	written, streams := map[lcfs.ServerID]int64{}, k.servers.Streams()
	k.term.View(func(v *state.View) {
		rows = v.Servers()
		for _, row := range rows {
			written[row.ID] = v.Written(row.ID) - known[row.ID].Written
		}
		promised, open = k.opened.promised(v.OpenChunks(lcfs.SessionID{}, 0, state.MaxList))
	})
	var out []placement.Server
	for _, row := range rows {
		s := known[row.ID]
		if row.State != state.ServerAlive || !s.Here || row.ID == draining {
			continue
		}
		c := placement.Server{ID: row.ID, Zone: row.Zone, Free: lcfs.MaxChunkSize, Open: open[row.ID]}
		if s.Usage != nil { // else it has not told yet
			c.Kept = promised[row.ID] + keptFree(s.Usage.Capacity)
			c.Free = int64(s.Usage.Free) - written[row.ID] - c.Kept
			if s := streams[row.ID]; s != nil && c.Free < (maxCopies+1)*lcfs.MaxChunkSize {
				arriving := int64(s.Copying()) * lcfs.MaxChunkSize
				c.Kept, c.Free = c.Kept+arriving, c.Free-arriving
			}
			if u := s.Usage; u.Disks > 0 && chunkservers.FailedDisks(u) == int(u.Disks) || u.Resting > 0 &&
				c.Free-int64(u.Resting) < lcfs.MaxChunkSize {
				// what room it has is on disks that have just failed again and again, or do not
				// answer
				c.Doubt = placement.Shunned
			}
		}
		if s.Suspect {
			c.Doubt = placement.Suspect
		}
		out = append(out, c)
	}
	return out
}

// StatFS says how much the cluster holds and can take, in bytes of files.
func (k *Manager) StatFS() *wire.StatFSReply {
	r := &wire.StatFSReply{}
	k.term.View(func(v *state.View) {
		n := v.Counters()
		r.Inodes = n.Inodes
		for _, s := range v.Snapshots() {
			if s.Scheduled || s.Going {
				r.Yields += uint64(max(0, s.Bytes))
			}
		}
	})
	alive := 0
	for _, s := range k.servers.ListServers() {
		if s.Here && s.Usage != nil {
			alive++
			r.Capacity += s.Usage.Capacity
			r.Free += s.Usage.Free
			r.Available += uint64(max(0, int64(s.Usage.Free)-keptFree(s.Usage.Capacity)))
		}
	}
	if copies := uint64(min(alive, int(k.term.Cluster().Settings.Replicas))); copies > 1 {
		r.Capacity /= copies
		r.Free /= copies
		r.Available /= copies
	}
	return r
}
