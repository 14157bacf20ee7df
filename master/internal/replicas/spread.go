package replicas

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	maxSpread = 1024 // chunks that get a second zone between two counts
	// A guest's mount may avoid a zone at will, and must not change the health. So its chunks have
	// this long to get the zone, before they count.
	guestsTime = 5 * ThinLife
)

// zoneCount is the result of one pass over the chunks.
type zoneCount struct {
	began    time.Time
	withRoom map[string]bool // the zones that have had room ever since
	// Later chunks were opened while these zones had room. The first such count sets it.
	lastEarly lcfs.ChunkID
	onlyHere  map[string]status.Zone // Chunks and Bytes
	exposure  *exposureCount
}

// isCurrent reports whether no server and no room has come since the count began, and no repair has
// left a chunk in one zone. n may be nil.
func (n *zoneCount) isCurrent(now *survey) bool {
	if n == nil || now.findLastAttachment().After(n.began) {
		return false
	}
	if now.loneRepair != nil && !now.loneRepair.Before(n.began) {
		return false
	}
	for zone := range n.findZonesWithRoom(now) {
		if !n.withRoom[zone] {
			return false
		}
	}
	return true
}

// noteRepaired outdates the count if a repair has left a chunk in one zone, although another has
// room. The servers there may have been erasing their replicas of the chunk.
func (m *Manager) noteRepaired(c *state.Chunk, now *survey) {
	n := m.zoneCount.Load()
	if n == nil {
		return
	}
	if zone, isInOneZone := now.FindOnlyZone(c); isInOneZone && n.hasRoomBeside(zone) {
		m.loneRepair.Store(new(time.Now()))
	}
}

func (s *survey) hasSeveralZones() bool {
	return slices.ContainsFunc(s.Zones, func(zone string) bool { return zone != s.Zones[0] })
}

// findZonesWithRoom asks twice the room of a zone that had none, or the health would change with
// each chunk that opens or closes there. n may be nil.
func (n *zoneCount) findZonesWithRoom(now *survey) map[string]bool {
	zones := map[string]bool{}
	for _, s := range now.Servers {
		hadRoom := n == nil || n.withRoom[s.Zone]
		if s.CanTakeSpread() && (hadRoom || s.Free >= 2*placement.SpreadRoom) {
			zones[s.Zone] = true
		}
	}
	return zones
}

// surveyZones takes a survey, and reports whether the last count is current. If so, it takes the
// zones without room out of that count, so that their return outdates it.
func (m *Manager) surveyZones() (now survey, isCurrent bool) {
	now, n := m.takeSurvey(), m.zoneCount.Load()
	if !n.isCurrent(&now) {
		return now, false
	}
	if withRoom := n.findZonesWithRoom(&now); len(withRoom) < len(n.withRoom) {
		fewer := *n
		fewer.withRoom = withRoom
		m.zoneCount.Store(&fewer)
	}
	return now, true
}

func (s *survey) findLastAttachment() (last time.Time) {
	for _, stream := range s.streams {
		if at := stream.AttachedAt(); at.After(last) {
			last = at
		}
	}
	return last
}

// Zones describes the zones, or returns nil if the cluster has only one.
func (m *Manager) Zones() (all []status.Zone) {
	now, n := m.takeSurvey(), m.zoneCount.Load()
	if !now.hasSeveralZones() {
		return nil
	}
	withRoom, isCurrent := n.findZonesWithRoom(&now), n.isCurrent(&now)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(now.Zones))) {
		var z status.Zone
		if n != nil {
			z = n.onlyHere[name]
		}
		if isCurrent && now.unsettled == "" && n.exposure.isCurrent(&now) {
			z.Exposure = n.exposure.byZone[name]
		}
		works := slices.ContainsFunc(now.Servers, func(s placement.Server) bool {
			return s.Zone == name && s.Doubt == placement.Trusted
		})
		z.Name, z.Counted, z.HasRoom, z.Full = name, isCurrent, withRoom[name], works && !withRoom[name]
		all = append(all, z)
	}
	return all
}

// runSpreader gives the chunks that lie in one zone a replica in another, until the term ends. Such
// chunks come about while the other zones are away or full, or do not exist yet.
func (m *Manager) runSpreader() {
	var due time.Time
	for m.term.Pause(balanceEvery) {
		now, isCurrent := m.surveyZones()
		isResting := isCurrent && time.Now().Before(due) && m.zoneCount.Load().exposure.isCurrent(&now)
		if isResting || !now.hasSeveralZones() {
			continue
		}
		n, movable := m.countZones(&now, isCurrent)
		m.zoneCount.Store(n)
		pause := max(idleCount, idleShare*time.Since(n.began))
		if len(movable) > 0 || slices.ContainsFunc(slices.Collect(maps.Keys(n.onlyHere)), n.hasRoomBeside) {
			pause = max(busyCount, busyShare*time.Since(n.began))
		}
		due = time.Now().Add(min(pause, time.Hour))
		m.spreadChunks(movable)
	}
}

// countZones passes over all chunks, and also returns the first ones that can get a second zone
// now. It closes the open chunks that could have had one. isRepeat says that the last count is
// current.
func (m *Manager) countZones(now *survey, isRepeat bool) (n *zoneCount, movable []lcfs.ChunkID) {
	last := m.zoneCount.Load()
	n = &zoneCount{began: now.at, withRoom: last.findZonesWithRoom(now), onlyHere: map[string]status.Zone{},
		exposure: newExposureCount(now)}
	if isRepeat {
		n.lastEarly = last.lastEarly
	}
	for scan := (chunkScan{lists: []chunkList{listOfAllChunks()}}); !scan.isOver() && !m.term.Over(); {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page, _ = scan.nextPage(v, term.PageSize) })
		for i := range page {
			c := &page[i]
			if !isRepeat {
				n.lastEarly = c.ID
			}
			if c.IsUsed() {
				n.exposure.addChunk(c, now.Asks(c.Rule()) > 1 && !n.isGuestsChoice(c))
			}
			zone, isInOneZone := now.FindOnlyZone(c)
			if !isInOneZone || c.State == state.ChunkDoomed || c.IsHeld() {
				continue
			}
			n.addChunk(c, zone)
			// the mount of a later chunk has avoided the other zones, and would do so again at once
			isDue := c.ID <= n.lastEarly || time.Since(time.Unix(0, c.Changed)) > ThinLife
			switch {
			case !n.hasRoomBeside(zone):
			case c.State == state.ChunkOpen && isDue:
				if _, err := m.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
					m.log.Warn("chunk in one zone not closed", "chunk", c.ID, "err", err)
				}
			case len(movable) < maxSpread && placement.PlanSpread(c, &now.Cluster, 0).Action != placement.None:
				movable = append(movable, c.ID)
			}
		}
	}
	return n, movable
}

// isGuestsChoice reports whether a chunk's zones do not count for the health yet; see guestsTime.
func (n *zoneCount) isGuestsChoice(c *state.Chunk) bool {
	return c.Volume != lcfs.FirstVolume && c.ID > n.lastEarly && time.Since(time.Unix(0, c.Changed)) < guestsTime
}

func (n *zoneCount) addChunk(c *state.Chunk, zone string) {
	if n.isGuestsChoice(c) {
		return
	}
	z := n.onlyHere[zone]
	z.Chunks, z.Bytes = z.Chunks+1, z.Bytes+uint64(c.Length)
	n.onlyHere[zone] = z
}

func (n *zoneCount) hasRoomBeside(zone string) bool {
	return len(n.withRoom) > 1 || (len(n.withRoom) == 1 && !n.withRoom[zone])
}

// spreadChunks starts the copies of chunks at the pace of rebalancing. It gives up when a repair
// begins, or the count is outdated. Repair hands the chunks to the trimmer afterwards.
func (m *Manager) spreadChunks(left []lcfs.ChunkID) {
	for len(left) > 0 && !m.isRepairing() {
		var setting string
		m.term.View(func(v *state.View) { setting = v.Setting(clustersetting.Balance) })
		pace, isOn := paces[setting]
		if !isOn { // the copies are for safety, so the setting cannot turn them off
			pace = paces["gentle"]
		}
		now, isCurrent := m.surveyZones()
		if !isCurrent || !m.zoneCount.Load().exposure.isCurrent(&now) {
			return
		}
		left = m.startSpreadCopies(left, &now, pace.moves)
		if !m.term.Sleep(max(pace.per, balanceEvery)) {
			return
		}
	}
}

// startSpreadCopies starts copies until each server has perServer under way. It returns the chunks
// that may have to wait for such a server.
func (m *Manager) startSpreadCopies(chunks []lcfs.ChunkID, now *survey, perServer int) (waiting []lcfs.ChunkID) {
	copies, isAnyBusy := map[lcfs.ServerID]int{}, false
	addCopies := func(id lcfs.ServerID, count int) {
		copies[id] += count
		i := slices.IndexFunc(now.Servers, func(s placement.Server) bool { return s.ID == id })
		if i >= 0 && copies[id] >= perServer {
			now.Servers[i].Doubt, isAnyBusy = placement.Suspect, true
		}
	}
	for id, stream := range now.streams {
		addCopies(id, stream.Copying())
	}
	for _, id := range chunks {
		if _, isConverting := m.converter.chunks.Load(id); isConverting {
			continue
		}
		c := m.readChunk(id)
		step := placement.PlanSpread(&c, &now.Cluster, rand.Uint64())
		if step.Action == placement.None {
			if _, isInOneZone := now.FindOnlyZone(&c); isInOneZone && isAnyBusy {
				waiting = append(waiting, id)
			}
			continue
		}
		if err := m.startCopy(&c, step, c.Code, now); err != nil {
			m.log.Warn("no replica placed in a second zone", "chunk", id, "server", step.Server, "err", err)
		}
		addCopies(step.Server, 1)
	}
	return waiting
}
