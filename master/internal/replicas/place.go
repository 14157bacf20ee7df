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

// attachAfter is how long a new leader waits for chunkservers, which must first notice that the old
// leader is silent.
const attachAfter = 8 * time.Second

// compactionReserve returns the bytes of a disk that are reserved for compaction, which needs space
// in order to free space.
func compactionReserve(capacity uint64) int64 {
	return max(lcfs.DiskSpare, int64(min(2*lcfs.MaxChunkSize, capacity/16)))
}

// ReportFailures is called when a mount closes a chunk. It records in d the servers on which the
// chunk has failed, and has them probed. If the chunk has synced bytes, the earlier failures of its
// servers no longer count: a mount also blames the server that says that the leader has closed the
// chunk, and a restart is no fault.
func (m *Manager) ReportFailures(chunk lcfs.ChunkID, servers []string, d *placement.Doubts) {
	m.servers.Suspect(servers)
	var row state.Chunk
	m.term.View(func(v *state.View) { row, _ = v.Chunk(chunk) })
	if row.Synced > lcfs.ChunkHeaderSize {
		for _, r := range row.Replicas {
			d.Worked(r.Server)
		}
	}
	known := m.servers.ListServers()
	for _, id := range servers {
		if _, ok := known[lcfs.ServerID(id)]; ok {
			d.Failed(time.Now(), lcfs.ServerID(id), time.Unix(0, row.Changed))
		}
	}
}

// OpenChunk chooses the servers of a new chunk. If there are too few other servers, it also uses
// those that the mount wants to avoid, provided they answer a ping: a mount's complaint alone never
// lowers the number of replicas. A server that answers but keeps failing is left out for a while,
// so that the retries end. OpenChunk blocks for at most a second, and only if o avoids servers.
// Kinds: Busy if there are too few servers, or space is being freed; NoSpace if full servers
// would cost the chunk a replica, or the volume has to leave the room to others.
func (m *Manager) OpenChunk(n lcfs.VolumeNumber, o *wire.OpenChunk, d *placement.Doubts) (*state.OpenChunk, error) {
	const op = "open chunk"
	if len(o.Salt) != 16 || len(o.Vid) != 16 || o.Suite > 255 {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "salt of %d bytes, volume of %d, suite %d", len(o.Salt), len(o.Vid),
			o.Suite)
	}
	m.servers.Suspect(o.Avoid)
	m.compactor.noteWriter(n)
	s := m.term.Cluster().Settings
	var asked uint8
	m.term.View(func(v *state.View) {
		if v.HasProjects() {
			asked = uint8(min(o.Replicas, lcfs.MaxReplicas))
		}
	})
	wish := placement.Wish{Replicas: state.Rule(asked).Replicas(s), Least: int(s.MinReplicas), Size: lcfs.MaxChunkSize}
	if moving := m.compactor.moving.Load(); o.Compact && moving > 0 {
		// Compaction empties the full servers, and repair then finds room there. Merging and
		// defragmenting can wait.
		wish.Size, wish.Thin = min(wish.Size, moving+moveMargin), true
	}
	candidates := m.candidatesFor(o)
	withRoom := 0
	for i := range candidates {
		if candidates[i].Free >= wish.Size {
			withRoom++
		}
	}
	if withRoom < wish.Replicas && m.awaitsServers() {
		return nil, lcfs.Errorf(op, lcfs.Busy, "%d chunkservers have found the new leader, more are still connecting",
			len(candidates))
	}
	m.applyDoubts(candidates, o.Avoid, d, wish)
	open := &state.OpenChunk{D: o.D, E: o.E, Suite: uint8(o.Suite), Salt: lcfs.Salt(o.Salt), VID: [16]byte(o.Vid),
		Replicas: asked, ForMoves: o.Compact}
	switch err := m.chooseServers(n, open, o, candidates, wish); {
	case err == errBeyondShare && m.awaitsServers():
		return nil, lcfs.Errorf(op, lcfs.Busy, "chunkservers are still connecting to the new leader")
	case err == errBeyondShare && (m.snapshots.YieldRecent() || m.hurryErasures()):
		return nil, lcfs.E(op, lcfs.Busy, err)
	case err == errBeyondShare: // no other snapshot goes for this volume
		return nil, err
	case err != nil:
		m.compactor.demand.noteRefusal(wish.Replicas, time.Now())
		return nil, m.busyIfRoomMayCome(op, err)
	}
	return open, nil
}

// chooseServers sets the servers of a chunk. It takes only the doubts from doubted, and reads the
// free space again: other chunks may have taken it meanwhile.
func (m *Manager) chooseServers(n lcfs.VolumeNumber, open *state.OpenChunk, o *wire.OpenChunk,
	doubted []placement.Server, wish placement.Wish) (err error) {
	doubts := make(map[lcfs.ServerID]placement.Doubt, len(doubted))
	for i := range doubted {
		doubts[doubted[i].ID] = doubted[i].Doubt
	}
	m.opened.choosing.Lock()
	defer m.opened.choosing.Unlock()
	if err := m.checkShare(n); err != nil && !wish.Thin { // compaction may go on
		return err
	}
	candidates := m.candidatesFor(o)
	for i := range candidates {
		c := &candidates[i]
		c.Doubt = max(c.Doubt, doubts[c.ID])
	}
	if open.Servers, err = placement.Choose(candidates, wish, rand.Uint64()); err == nil {
		m.opened.add(open, o.Compact)
	}
	return err
}

// candidatesFor returns the candidates, each with the free space that this chunk may use.
func (m *Manager) candidatesFor(o *wire.OpenChunk) []placement.Server {
	candidates := m.Candidates()
	if o.Compact { // compaction frees more than it takes
		for i := range candidates {
			if c := &candidates[i]; c.Kept > 0 { // else the server has not reported its disks
				c.Free += c.Kept - lcfs.DiskSpare
			}
		}
	}
	return candidates
}

// applyDoubts sets the doubts of the candidates that the mount avoids or shuns.
func (m *Manager) applyDoubts(candidates []placement.Server, avoid []string, d *placement.Doubts, wish placement.Wish) {
	if len(avoid) == 0 {
		return
	}
	trusted := 0
	for i := range candidates {
		c := &candidates[i]
		switch {
		case c.Doubt > placement.Avoided:
		case d.Shun(time.Now(), c.ID):
			c.Doubt = placement.Shunned
		case c.Doubt == placement.Avoided || slices.Contains(avoid, string(c.ID)):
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
				if err := m.servers.PingServer(c.ID); err != nil {
					c.Doubt = placement.Suspect
				}
			})
		}
	}
	probes.Wait()
}

// awaitsServers reports whether the term has just begun and chunkservers have yet to attach.
// Without them a chunk would have too few replicas from the start.
func (m *Manager) awaitsServers() bool {
	if m.term.Now().Sub(m.term.Began) > attachAfter {
		return false
	}
	var rows []state.Server
	m.term.View(func(v *state.View) { rows = v.Servers() })
	known := m.servers.ListServers()
	return slices.ContainsFunc(rows, func(row state.Server) bool {
		return row.Role == lcfs.RoleChunkserver && row.State == state.ServerAlive && !known[row.ID].Attached
	})
}

// Candidates returns the live chunkservers that have a stream, except one that is being drained. A
// server reports its free space up to a second late, so Candidates subtracts the bytes written
// since, the copies under way, and the possible growth of open chunks. It reads a limited number of
// open chunks, as it runs for each new chunk.
func (m *Manager) Candidates() []placement.Server {
	var rows []state.Server
	var open map[lcfs.ServerID]int
	var promised map[lcfs.ServerID]int64
	// before the state is read, so that no write is missed in between
	known, draining := m.servers.ListServers(), m.Draining()
	written, streams := map[lcfs.ServerID]int64{}, m.servers.Streams()
	m.term.View(func(v *state.View) {
		rows = v.Servers()
		for _, row := range rows {
			written[row.ID] = v.BytesWritten(row.ID) - known[row.ID].Written
		}
		promised, open = m.opened.reservedSpace(v)
	})
	var out []placement.Server
	for _, row := range rows {
		s := known[row.ID]
		if row.State != state.ServerAlive || !s.Here || row.ID == draining {
			continue
		}
		c := placement.Server{ID: row.ID, Zone: row.Zone, Free: lcfs.MaxChunkSize, Open: open[row.ID],
			Used: usedFraction(s)}
		if s.Usage != nil { // nil until the server has reported its usage
			c.Kept = promised[row.ID] + m.Refiller.reservedOn(row.ID) + compactionReserve(s.Usage.Capacity)
			c.Free = int64(s.Usage.Free) - written[row.ID] - c.Kept
			if s := streams[row.ID]; s != nil && c.Free < (maxCopies+1)*lcfs.MaxChunkSize {
				arriving := s.Arriving()
				c.Kept, c.Free = c.Kept+arriving, c.Free-arriving
			}
			c.Broken, c.LacksDisk = allDisksFailed(s.Usage), chunkservers.FailedDisks(s.Usage) > 0
			if resting := int64(s.Usage.Resting); c.Broken || resting > 0 && c.Free-resting < lcfs.MaxChunkSize {
				// its free space is on disks that keep failing or do not answer
				c.Doubt = placement.Shunned
			}
		}
		if s.Ports.Unreached.Confirmed() {
			c.Doubt = max(c.Doubt, placement.Avoided)
		}
		if s.Suspect {
			c.Doubt = placement.Suspect
		}
		out = append(out, c)
	}
	return out
}

// StatFS returns the cluster's capacity and free space, in bytes of file content with the
// replicas that a project asks for. 0 is the volume.
func (m *Manager) StatFS(project lcfs.ProjectID) *wire.StatFSReply {
	r, replicas := &wire.StatFSReply{}, 0
	m.term.View(func(v *state.View) {
		replicas = int(v.Rules(project).Replicas)
		n := v.Counters()
		r.Inodes = n.Inodes
		for _, s := range v.Snapshots() {
			if s.MayYield() || s.Going {
				r.Yields += uint64(max(0, s.Bytes))
			}
		}
	})
	alive := 0
	for _, s := range m.servers.ListServers() {
		if s.Here && s.Usage != nil {
			alive++
			r.Capacity += s.Usage.Capacity
			r.Free += s.Usage.Free
			r.Available += uint64(max(0, int64(s.Usage.Free)-compactionReserve(s.Usage.Capacity)))
		}
	}
	if copies := uint64(min(alive, replicas)); copies > 1 {
		// With the room that shards have freed, the used bytes stay those of the files.
		r.Capacity = (r.Capacity + m.converter.census.Load().Freed) / copies
		r.Free /= copies
		r.Available /= copies
	}
	if space := m.spaceFor(replicas); space != nil { // one full server can stop all writes
		r.Available = min(r.Available, space.Free)
	}
	return r
}
