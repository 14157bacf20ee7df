package replicas

import (
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Snapshots is the interface to the snapshots, which hold bytes that no file has any more.
type Snapshots interface {
	// Yield has snapshots dropped for lack of space, and reports whether space may become free
	// soon.
	Yield() bool
	// YieldRecent is Yield for the recent snapshots alone.
	YieldRecent() bool
}

// wantedSpareBytes returns the free bytes that a server should have beyond its reservations. With
// less, snapshots are dropped; the spare bytes take the programs' writes in the meantime.
func wantedSpareBytes(capacity uint64) int64 {
	return 2*lcfs.MaxChunkSize + int64(min(capacity/nearlyFull, 16<<30))
}

// LowOnSpace reports whether so many chunkservers are nearly full that new chunks could soon
// find no room. Snapshots go then, so it is false while a server or disk is away.
func (m *Manager) LowOnSpace() bool { return m.lacksMargin(wantedSpareBytes) }

// IsCrowded is LowOnSpace with a margin that comes before those of the volumes' shares.
func (m *Manager) IsCrowded() bool { return m.lacksMargin(crowdedMargin) }

func crowdedMargin(capacity uint64) int64 {
	return max(int64(capacity/10), 3*wantedSpareBytes(capacity))
}

// RoomAboveSpare returns the bytes that programs can write until the chunkservers have only their
// spare bytes left.
func (m *Manager) RoomAboveSpare() int64 {
	var free []uint64
	known := m.servers.ListServers()
	for _, s := range m.Candidates() {
		if u := known[s.ID].Usage; u != nil && s.Doubt < placement.Shunned {
			free = append(free, uint64(max(0, s.Free-wantedSpareBytes(u.Capacity))))
		}
	}
	if len(free) == 0 {
		return 0
	}
	return int64(placement.Room(free, min(m.serversNeeded(), len(free))))
}

// lacksMargin reports whether too few chunkservers for a new chunk have a margin of free bytes, and
// no outage may be the cause. In an outage, repairs fill the other servers.
func (m *Manager) lacksMargin(margin func(capacity uint64) int64) bool {
	c := m.countRoom(margin)
	return c.isShort() && !c.isOutage
}

// isTight is LowOnSpace for compaction, which loses nothing, and so also helps in an outage.
func (m *Manager) isTight() bool { return m.countRoom(wantedSpareBytes).isShort() }

// roomCount counts chunkservers by their room.
type roomCount struct {
	needed, roomy, full int
	isOutage            bool // a server is away, failing, with a failed disk, or awaits its replacement
}

func (c roomCount) isShort() bool { return c.full > 0 && c.roomy < c.needed }

// givesAllReplicas reports whether no outage costs a new chunk a replica.
func (c roomCount) givesAllReplicas() bool { return !c.isOutage || c.roomy >= c.needed }

func (m *Manager) countRoom(margin func(capacity uint64) int64) roomCount {
	known, draining := m.servers.ListServers(), m.Draining()
	c, present := roomCount{needed: m.serversNeeded()}, map[lcfs.ServerID]bool{}
	streams, isImpaired := m.servers.Streams(), false
	for _, s := range m.Candidates() {
		u := known[s.ID].Usage
		present[s.ID] = s.Doubt < placement.Shunned
		if !present[s.ID] {
			continue
		}
		if s.LacksDisk || streams[s.ID] == nil {
			isImpaired = true
		}
		if u == nil || s.Free >= margin(u.Capacity) {
			c.roomy++
		} else {
			c.full++
		}
	}
	members, staying := 0, 0
	m.term.View(func(v *state.View) {
		for _, row := range v.Servers() {
			isMember := row.State == state.ServerAlive || row.State == state.ServerDead
			if row.Role != lcfs.RoleChunkserver || !isMember {
				continue
			}
			members++
			if row.ID == draining {
				continue
			}
			staying++
			if !present[row.ID] {
				isImpaired = true
			}
		}
	})
	c.isOutage = m.recovery.noteServers(time.Now(), members, isImpaired)
	c.needed = min(c.needed, staying)
	return c
}

// yieldSnapshots answers a refused write. The history of weeks does not go for an outage.
func (m *Manager) yieldSnapshots() bool {
	if m.countRoom(wantedSpareBytes).isOutage {
		return m.snapshots.YieldRecent()
	}
	return m.snapshots.Yield()
}

// Erasing reports whether any attached chunkserver still has replicas to erase, or will have once
// the chunks of backups make room.
func (m *Manager) Erasing() (yes bool) {
	yes = m.Held().Bytes >= lcfs.MaxChunkSize
	for id := range m.servers.Streams() {
		m.term.View(func(v *state.View) { yes = yes || len(v.EraseOrders(id, 0, 1)) > 0 })
	}
	return yes
}

// Unrepaired returns the bytes that repair will copy as soon as it finds room.
func (m *Manager) Unrepaired() int64 { return m.Backlog().copyable }

// Pinned returns the bytes of garbage in chunks that would be worth compacting without the
// scheduled snapshots: see snapshotPins.
func (m *Manager) Pinned() int64 { return m.pinned.Load() }

// Waiting returns the bytes of garbage in chunks that are worth compacting, and that stay until
// snapshots go.
func (m *Manager) Waiting() int64 { return m.waiting.Load() }

// RecentGarbage returns the bytes of garbage that go with the recent snapshots, about: those in the
// chunks of their time that no file uses. Waiting and the shares leave these out.
func (m *Manager) RecentGarbage() int64 { return m.recentGarbage.Load() }

// snapshotPins says how snapshots limit compaction. If a chunk was closed before a snapshot was
// taken, the snapshot has its files, too. Resealing them elsewhere stores them twice, until the old
// chunk goes with the last such snapshot. That limits compaction only if space is tight. Recent
// snapshots pin nothing here, as they go within an hour, or as soon as room is short.
type snapshotPins map[state.Scope]pinTimes

// pinTimes has the times of the newest manual snapshot, and of the newest other one.
type pinTimes struct{ stays, goes int64 }

// compactionFrees reports whether compacting a chunk frees space at once, and whether it does once
// the scheduled snapshots are gone.
func (p snapshotPins) compactionFrees(c *state.Chunk) (now, later bool) {
	all, own := p[state.AllVolumes], p[state.OnlyVolume(c.Volume)]
	later = c.Changed > max(all.stays, own.stays)
	return later && c.Kept == 0 && c.Changed > max(all.goes, own.goes), later
}

// allowsCompaction reports whether a chunk's live bytes should move. If space is tight, that must
// free space at once. But the cluster cannot drop a named snapshot, and the next one would have the
// chunk again: so a few live bytes move out of such a chunk, if they fit into the programs' room.
func (p snapshotPins) allowsCompaction(c *state.Chunk, tight bool, room int64) bool {
	now, later := p.compactionFrees(c)
	return c.Live > 0 && (!tight || now || !later && c.Live <= min(int64(c.Length)/4, room))
}

func (m *Manager) readSnapshotPins() snapshotPins {
	p := snapshotPins{}
	m.term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if s.Recent {
				continue
			}
			times := p[s.Scope]
			if s.MayYield() || s.Going {
				times.goes = s.Taken
			} else {
				times.stays = s.Taken
			}
			p[s.Scope] = times
		}
	})
	return p
}

// busyIfRoomMayCome turns the error for a new chunk into Busy, which the mount does not pass on to
// programs, if servers or space may be available soon.
func (m *Manager) busyIfRoomMayCome(op string, err error) error {
	kind := lcfs.KindOf(err)
	if kind == lcfs.Unavailable || kind == lcfs.NoSpace && (m.compactor.tryToMakeRoom() || m.yieldSnapshots()) {
		// the master itself is available: retrying on another stream would not help
		kind = lcfs.Busy
	}
	return lcfs.E(op, kind, err)
}
