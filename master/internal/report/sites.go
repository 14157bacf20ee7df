package report

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/units"
)

const maxLag = 10 * time.Second // of a master that keeps up

// addMastersPlaces adds each master's lag, and the zone of a master that has named none.
func (r *Reporter) addMastersPlaces(s *status.Cluster) {
	for i := range s.Masters {
		m := &s.Masters[i]
		if lag, isKnown := r.Self.MeasureLag(m.ID); isKnown || m.Leader {
			m.Behind = new(lag.Seconds())
		}
		hasSameAddress := func(c status.Chunkserver) bool { return m.Addr != "" && hostOf(c.Addr) == hostOf(m.Addr) }
		hasSameName := func(c status.Chunkserver) bool { return m.Host != "" && c.Host == m.Host }
		m.Zone = cmp.Or(m.Zone, findCommonZone(s, hasSameAddress), findCommonZone(s, hasSameName))
	}
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // "" for a server that has never run
	return host
}

// findCommonZone returns the zone of the matching chunkservers, or "" unless they have exactly one.
func findCommonZone(s *status.Cluster, matches func(status.Chunkserver) bool) string {
	var zones []string
	for _, c := range s.Chunkservers {
		if c.State != status.Left && matches(c) {
			zones = append(zones, c.Zone)
		}
	}
	if zones = slices.Compact(zones); len(zones) != 1 {
		return ""
	}
	return zones[0]
}

// checkLags reports the masters that store changes, but too slowly.
func (d *diagnosis) checkLags() (out []status.Reason) {
	for _, m := range d.Masters {
		lag := d.termAge // the master has stored nothing of this term
		if m.Behind != nil {
			lag = time.Duration(*m.Behind * float64(time.Second))
		}
		follows := m.Alive || (m.Unreachable && m.Behind != nil) // a full line delays new connections, too
		isNeeded := m.Votes || (m.Standby && m.Behind != nil)
		if follows && isNeeded && lag > maxLag {
			out = append(out, newReason(m.ID, status.Degraded,
				fmt.Sprintf("%s is %s behind the leader", m.ID, units.RoughDuration(lag)),
				"wait while it catches up; if it stays behind, its line or its disk is too slow for the rate of changes"))
		}
	}
	return out
}

// checkStandbyWithoutZone reports a standby at whose site no chunk has to lie.
func (d *diagnosis) checkStandbyWithoutZone() (out []status.Reason) {
	for _, m := range d.Masters {
		if m.Standby && !m.Leader && len(d.Zones) == 0 {
			out = append(out, newReason(m.ID, status.Healthy,
				fmt.Sprintf("%s is a standby, but all chunkservers are in one zone, so a fire may destroy files", m.ID),
				"give the second site a chunkserver with a --zone of its own"))
		}
	}
	return out
}

// checkStandbyZones reports the zones that have a standby, and could not take over with all files.
func (d *diagnosis) checkStandbyZones() (out []status.Reason) {
	for _, z := range d.Zones {
		hasStandby := slices.ContainsFunc(d.Masters, func(m status.Master) bool {
			return m.Standby && m.Zone == z.Name
		})
		if !hasStandby || z.Exposure == nil || z.Exposure.Owed == 0 {
			continue
		}
		remedy := "wait while the chunks are copied; if their number stays, " +
			"see 'The second site falls behind' in docs/reference/second-site.md"
		if z.Full {
			remedy = "add a disk or a chunkserver there, or delete files or snapshots"
		} else if !z.HasRoom {
			remedy = "bring back its chunkservers, or its line"
		}
		out = append(out, newReason("", status.Degraded,
			fmt.Sprintf("%s has a standby, but lacks %s", z.Describe(), status.Size(z.Exposure.Owed)),
			remedy).WithTopic("the chunks of "+z.Describe()))
	}
	return out
}

// describeRestoredMaster makes the reason for a master in whose place a restored one answers.
func describeRestoredMaster(m *status.Master) status.Reason {
	return newReason(m.ID, status.AtRisk,
		fmt.Sprintf("a restored master answers in the place of %s, at %s", m.ID, m.Addr),
		"stop it, and see 'The old masters still work' in docs/12-repair.md")
}

// isAtSecondSite reports whether a master is a standby, or may be one that this leader has never
// heard.
func (d *diagnosis) isAtSecondSite(m *status.Master) bool {
	isInOtherZone := slices.ContainsFunc(d.Masters, func(l status.Master) bool { return l.Leader && l.Zone != m.Zone })
	return m.Standby || (m.Version == "" && isInOtherZone)
}
