package replicas

import (
	"maps"
	"slices"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// exposureCount sums what the loss of each zone, or of all other zones, would destroy. It covers
// all chunks of files and snapshots, also those that the spreader must leave where they are.
type exposureCount struct {
	zoneOf map[lcfs.ServerID]string // of the live chunkservers; only their replicas count
	byZone map[string]*status.Exposure
}

func newExposureCount(now *survey) *exposureCount {
	n := &exposureCount{zoneOf: now.zoneOf, byZone: map[string]*status.Exposure{}}
	for _, zone := range slices.Compact(slices.Sorted(slices.Values(now.Zones))) {
		n.byZone[zone] = &status.Exposure{At: now.at}
	}
	return n
}

// isCurrent reports whether the same chunkservers are alive as at the count.
func (n *exposureCount) isCurrent(now *survey) bool { return maps.Equal(n.zoneOf, now.zoneOf) }

// addChunk counts a chunk. isOwed says that a second site should have the chunk by now.
func (n *exposureCount) addChunk(c *state.Chunk, isOwed bool) {
	canRead := func(inZones func(string) bool) bool {
		return c.Margin(func(r *state.Replica) bool {
			zone, isAlive := n.zoneOf[r.Server]
			return r.Has() && isAlive && inZones(zone)
		}) >= 0
	}
	isReadable := canRead(func(string) bool { return true })
	for name, e := range n.byZone {
		if isReadable && !canRead(func(zone string) bool { return zone != name }) {
			e.LostWithZone += uint64(c.Length)
		}
		if canRead(func(zone string) bool { return zone == name }) {
			continue
		}
		e.Lacks += uint64(c.Length)
		if isReadable && isOwed {
			e.Owed += uint64(c.Length)
		}
	}
}
