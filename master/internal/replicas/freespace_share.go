package replicas

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// nearStop is the room of a volume below which df shows that room, and not the cluster's. It is
// more than the free space at which mounts begin to report a lack of room from close.
const nearStop = 2 << 30

// freeOpenBytes is the room for open chunks that does not count: every volume needs it.
const freeOpenBytes = 2 * lcfs.MaxChunkSize

var errBeyondShare = lcfs.Errorf("open chunk", lcfs.NoSpace,
	"the disks are nearly full, and the volume holds more than its share of them")

// A Share compares the bytes that a volume holds with its part of the disks, without replicas.
type Share struct {
	Files     int64 // on the disks
	Snapshots int64 // that no file has any more
	Garbage   int64 // that snapshots keep from compaction
	Open      int64 // by which its open chunks may grow, beyond freeOpenBytes
	Limit     int64 // the share itself
	// Room is what the volume can still write before it has to leave the rest to other volumes.
	Room int64

	quota, snapshotLimit int64
}

// Held returns all bytes that count against the share.
func (s Share) Held() int64 { return s.Files + s.Snapshots + s.Garbage + s.Open }

// Shares returns the share of each volume, or nil if there is no further volume.
func (m *Manager) Shares() map[lcfs.VolumeNumber]Share {
	shares := map[lcfs.VolumeNumber]Share{}
	m.term.View(func(v *state.View) { readUse(v, shares) })
	if len(shares) == 0 {
		return nil
	}
	garbage, capacity := m.garbageOf.Load(), m.Held().Bytes
	for n, s := range shares {
		if garbage != nil {
			s.Garbage = (*garbage)[n]
		}
		if unstored := m.unstored.Load(); unstored != nil {
			s.Files = max(0, s.Files-(*unstored)[n])
		}
		shares[n], capacity = s, capacity+s.Held()
	}
	if space := m.Space(); space != nil {
		capacity += int64(space.Free)
	}
	divideDisks(shares, capacity)
	early, late := m.roomAboveMargins()
	grantRoom(shares, early, late)
	return shares
}

// readUse adds the volumes to shares, unless the first one is alone.
func readUse(v *state.View, shares map[lcfs.VolumeNumber]Share) {
	volumes := v.Volumes()
	if len(volumes) == 0 {
		return
	}
	kept, first := v.SnapshotBytesByVolume(), v.Counters().Live
	_, saved := v.SavedBytes()
	open := map[lcfs.VolumeNumber]int64{}
	for _, c := range v.OpenChunks(lcfs.SessionID{}, 0, state.MaxList) {
		open[c.Volume] += lcfs.MaxChunkSize - int64(c.Length)
	}
	for _, row := range volumes {
		own, _ := v.Project(row.Project)
		stored := own.Used.Bytes - saved[row.Project]
		shares[row.Number] = Share{Files: stored, Snapshots: max(0, kept[row.Number]), quota: own.Quota.Bytes,
			snapshotLimit: v.SnapshotLimit(row), Open: max(0, open[row.Number]-freeOpenBytes)}
		first -= stored
	}
	shares[lcfs.FirstVolume] = Share{Files: max(0, first), Snapshots: max(0, kept[lcfs.FirstVolume]),
		Open: max(0, open[lcfs.FirstVolume]-freeOpenBytes)}
}

// trackUnstoredBytes counts them again and again, in a small part of the leader's time.
func (m *Manager) trackUnstoredBytes() {
	for pause := holdEvery; m.term.Pause(pause); {
		began := time.Now()
		m.unstored.Store(new(m.countUnstoredBytes()))
		pause = max(holdEvery, holdShare*time.Since(began))
	}
}

// countUnstoredBytes returns the bytes of each volume's files that take no room of their own:
// files share them, or have only reserved them.
func (m *Manager) countUnstoredBytes() map[lcfs.VolumeNumber]int64 {
	shares, unstored := map[lcfs.VolumeNumber]Share{}, map[lcfs.VolumeNumber]int64{}
	m.term.View(func(v *state.View) { readUse(v, shares) })
	for n, s := range shares {
		unstored[n] = s.Files
	}
	scan := chunkScan{lists: []chunkList{listOfAllChunks()}}
	for len(shares) > 0 && !scan.isOver() && !m.term.Over() {
		var page []state.Chunk
		m.term.View(func(v *state.View) { page, _ = scan.nextPage(v, term.PageSize) })
		for i := range page {
			c := &page[i]
			unstored[c.Volume] = max(0, unstored[c.Volume]-min(c.Live, int64(c.Length)))
		}
	}
	return unstored
}

// divideDisks sets the Limit of each share. A volume gets its quota and its limit for snapshots.
// These limits shrink if the sum would exceed three quarters of the disks: a share that the disks
// cannot hold would stop nobody. The volumes without a quota get equal parts of the rest, or of
// half of the disks if that is more.
func divideDisks(shares map[lcfs.VolumeNumber]Share, capacity int64) {
	dropLargestQuotas(shares, capacity)
	forSnapshots := func(s Share) float64 {
		if s.snapshotLimit == 0 {
			return float64(capacity)
		}
		return float64(s.snapshotLimit)
	}
	var quotas, snapshots, without float64 // the sums may exceed an int64
	for _, s := range shares {
		if s.quota == 0 {
			without++
		} else {
			quotas, snapshots = quotas+float64(s.quota), snapshots+forSnapshots(s)
		}
	}
	granted := min(snapshots, max(0, 0.75*float64(capacity)-quotas))
	rest := max(float64(capacity)-quotas-granted, float64(capacity)/2)
	for n, s := range shares {
		if s.quota == 0 {
			s.Limit = int64(rest / without)
		} else {
			s.Limit = s.quota + int64(granted/snapshots*forSnapshots(s))
		}
		shares[n] = s
	}
}

// dropLargestQuotas makes the quotas count as none that the disks cannot hold beside the smaller
// ones. Equal quotas share their fate.
func dropLargestQuotas(shares map[lcfs.VolumeNumber]Share, capacity int64) {
	var quotas []int64
	for _, s := range shares {
		quotas = append(quotas, s.quota)
	}
	slices.Sort(quotas)
	i := slices.IndexFunc(quotas, func(quota int64) bool { capacity -= quota; return capacity < 0 })
	for n, s := range shares {
		if i >= 0 && s.quota >= quotas[i] {
			s.quota = 0
			shares[n] = s
		}
	}
}

// grantRoom sets the Room of each share. Beyond its share, the volume that is furthest beyond may
// write early more bytes, and the others late.
func grantRoom(shares map[lcfs.VolumeNumber]Share, early, late int64) {
	var furthest int64
	for _, s := range shares {
		furthest = max(furthest, s.Held()-s.Limit)
	}
	for n, s := range shares {
		if s.Room = max(s.Limit-s.Held(), late); furthest == 0 || s.Held()-s.Limit == furthest {
			s.Room = max(s.Limit-s.Held(), early)
		}
		shares[n] = s
	}
}

// roomAboveMargins returns the bytes that programs can write until the chunkservers have only twice
// their spare bytes left, and one and a half times. Both come before LowOnSpace, at which snapshots
// go. The chunks that backups hold count as room, as they go before any snapshot.
func (m *Manager) roomAboveMargins() (early, late int64) {
	known, candidates := m.servers.ListServers(), m.Candidates()
	replicas := int(m.term.Cluster().Settings.Replicas)
	above := func(halves int64) int64 {
		var free []uint64
		for _, c := range candidates {
			if u := known[c.ID].Usage; u != nil && !c.IsMissing() {
				held := m.Held().Bytes / int64(len(candidates)) * int64(min(replicas, len(candidates)))
				free = append(free, uint64(max(0, c.Free+held-lcfs.MaxChunkSize-wantedSpareBytes(u.Capacity)*halves/2)))
			}
		}
		if len(free) == 0 {
			return lcfs.MaxQuota // no server has reported its disks
		}
		return int64(placement.Room(free, min(replicas, len(free))))
	}
	return above(4), above(3)
}

// shareCache keeps the shares so long that reading them takes a small part of the leader's time.
type shareCache struct {
	mu     sync.Mutex // held while the state is read, so concurrent callers share the answer
	shares map[lcfs.VolumeNumber]Share
	until  time.Time

	erased atomic.Pointer[time.Time] // when a refusal last found orders to erase
}

// ShareOf returns the recent share of a volume, and false if it has none.
func (m *Manager) ShareOf(n lcfs.VolumeNumber) (s Share, limited bool) {
	c := &m.shares
	c.mu.Lock()
	defer c.mu.Unlock()
	if began := time.Now(); !began.Before(c.until) {
		c.shares = m.Shares()
		c.until = time.Now().Add(lookShare * time.Since(began))
	}
	s, limited = c.shares[n]
	return s, limited
}

// checkShare returns errBeyondShare if a volume has to leave the remaining room to the others.
func (m *Manager) checkShare(n lcfs.VolumeNumber) error {
	s, limited := m.ShareOf(n)
	if limited && s.Room < nearStop {
		wait.Wake(m.compactor.refused) // its scan counts the garbage again
	}
	if limited && s.Room == 0 {
		return errBeyondShare
	}
	return nil
}

// hurryErasures is called when a volume is refused for its share. Deleted data then goes at once,
// as it may be that of another volume. It reports whether programs should wait for that room.
func (m *Manager) hurryErasures() bool {
	var free uint64
	erasing := false
	for id, s := range m.servers.ListServers() {
		if s.Here {
			free += s.Usage.GetFree()
			m.term.View(func(v *state.View) { erasing = erasing || len(v.EraseOrders(id, 0, 1)) > 0 })
		}
	}
	if erasing {
		m.shares.erased.Store(new(time.Now()))
		defer m.term.Wake()
	}
	last := m.shares.erased.Load() // the servers report their new room a little later
	return m.shareDemand.shouldWait(free, last != nil && time.Since(*last) < freedAfter, time.Now())
}

// LimitToShare lowers the free space in an answer of StatFS to the room of a volume that is nearly
// out of room.
func (m *Manager) LimitToShare(n lcfs.VolumeNumber, r *wire.StatFSReply) {
	s, limited := m.ShareOf(n)
	if room := uint64(s.Room); limited && room < min(nearStop, r.Available) {
		r.Capacity -= min(r.Capacity, r.Free-room) // the used bytes stay
		r.Free, r.Available, r.Yields = room, room, 0
	}
}
