package report

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
	"lcfs/internal/units"
	"lcfs/master/internal/state"
)

// ListDestinations returns the destinations of offsite copies, sorted by address.
func ListDestinations(v *state.View, now time.Time) []status.Offsite {
	all, options := []status.Offsite{}, v.Options(state.DestinationPrefix)
	for _, name := range slices.Sorted(maps.Keys(options)) {
		var o status.Offsite
		if json.Unmarshal([]byte(options[name]), &o) == nil {
			o.Address, o.Overdue = strings.TrimPrefix(name, state.DestinationPrefix), o.IsOverdue(now)
			all = append(all, o)
		}
	}
	return all
}

// checkDestinations reports overdue copies. A failed run is only a hint, as the next may succeed.
func (d *diagnosis) checkDestinations() (out []status.Reason) {
	const remedy = "run 'lcfs offsite run' on the master that has this destination, and check its timer"
	for _, o := range d.Offsite {
		switch {
		case o.Overdue && o.LastCopy.IsZero():
			out = append(out, newReason("", status.Degraded, o.Address+" has no complete offsite copy yet", remedy))
		case o.Overdue:
			out = append(out, newReason("", status.Degraded, fmt.Sprintf("the offsite copy in %s is %s old",
				o.Address, units.RoughDuration(time.Since(o.LastCopy))), remedy))
		}
		if o.Error != "" { // the error ends with its remedy
			out = append(out, newReason("", status.Healthy, "the last offsite run to "+o.Address+" has failed", o.Error))
		}
	}
	return out
}

// offsiteMetrics show status.Offsite.
type offsiteMetrics struct{ time, bytes, missing, overdue, failed emitter }

func (c *clusterMetrics) describeOffsite() {
	gauge := func(name, help string) emitter { return c.newGauge(name, help, "destination") }
	c.offsite = offsiteMetrics{
		time:    gauge("lcfs_cluster_offsite_timestamp_seconds", "The moment of the newest complete offsite copy."),
		bytes:   gauge("lcfs_cluster_offsite_bytes", "Size of that copy."),
		missing: gauge("lcfs_cluster_offsite_missing_chunks", "Chunks that the newest offsite copy lacks."),
		overdue: gauge("lcfs_cluster_offsite_overdue", "1 if a schedule has made no complete copy for two periods."),
		failed:  gauge("lcfs_cluster_offsite_failed", "1 if the last run has failed."),
	}
}

func (m *offsiteMetrics) collect(ch chan<- prometheus.Metric, all []status.Offsite) {
	oneIf := map[bool]float64{true: 1}
	for _, o := range all {
		if !o.LastCopy.IsZero() {
			m.time(ch, unixSeconds(o.LastCopy), o.Address)
			m.bytes(ch, float64(o.Bytes), o.Address)
		}
		m.missing(ch, float64(o.MissingChunks), o.Address)
		m.overdue(ch, oneIf[o.Overdue], o.Address)
		m.failed(ch, oneIf[o.Error != ""], o.Address)
	}
}
