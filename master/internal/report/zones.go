package report

import (
	"fmt"
	"slices"

	"lcfs/internal/status"
	"lcfs/pkg/units"
)

// checkZones reports the chunks that the loss of one zone would destroy, although another zone has
// room for them; and the zones that have no such room.
func (d *diagnosis) checkZones() (out []status.Reason) {
	var chunks, bytes uint64
	var lone, full []string
	for _, z := range d.Zones {
		canSpread := slices.ContainsFunc(d.Zones, func(other status.Zone) bool {
			return other.Name != z.Name && other.HasRoom
		})
		if canSpread && z.Chunks > 0 {
			chunks, bytes, lone = chunks+z.Chunks, bytes+z.Bytes, append(lone, z.Describe())
		}
		if z.Full {
			full = append(full, z.Describe())
		}
	}
	switch {
	case chunks > 0:
		out = append(out, newReason("", status.Degraded, fmt.Sprintf("%s (%s) would be lost with one zone: %s",
			units.Count(chunks, "chunk"), status.Size(bytes), joinFirstNames(lone)),
			"wait until they are copied into another, or speed that up with 'lcfs set balance=fast'; "+
				"if new ones keep coming, check that all mounts reach all zones"))
	case len(d.Zones) > 0 && !d.Zones[0].Counted:
		out = append(out, newReason("", status.Degraded, "the leader is checking whether each chunk lies in two zones",
			"wait until it has passed over all chunks"))
	}
	if len(full) > 0 {
		r := newReason("", status.Healthy, describeAll(full, "full")+", so new chunks may lie in only one zone",
			"add a disk or a chunkserver there, or delete files or snapshots").WithTopic("the space of the zones")
		r.Level = len(full) - 1
		out = append(out, r)
	}
	return out
}
