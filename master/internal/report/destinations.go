package report

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

// DestinationRecord is what the masters store of a destination.
type DestinationRecord struct {
	status.Offsite
	IsNoted bool `json:"is_noted"` // state.OwnCopiesUntil covers it; a leader of 0.4 drops this

	Keep  string       `json:"keep,omitempty"`  // the rule for expiry, for a further disk
	Disks []DiskRecord `json:"disks,omitempty"` // that take turns at the address; the latest first
}

// DiskRecord has the last copy and the losses of one disk, or of a bucket.
type DiskRecord struct {
	Ledger uint32 `json:"ledger"` // its id; 0 for a bucket, or without a ledger
	Number uint64 `json:"number,omitempty"`
	Files  uint64 `json:"files,omitempty"`
	Copies uint32 `json:"copies,omitempty"`
	HasRot bool   `json:"has_rot,omitempty"`
	// MayRot is rot whose alarm a run has ended, perhaps on another disk.
	MayRot bool `json:"may_rot,omitempty"`
}

// FindDestination returns the record for an address.
func FindDestination(v *state.View, address string) (o DestinationRecord, found bool) {
	found = json.Unmarshal([]byte(v.Option(state.DestinationPrefix+address)), &o) == nil
	return o, found
}

// FindOwnCopiesUntil returns the time of the last copy that the masters know only by its time, as
// 0.4 has made or recorded it. The time is in Unix nanoseconds.
func FindOwnCopiesUntil(v *state.View) int64 {
	until, _ := strconv.ParseInt(v.Option(state.OwnCopiesUntil), 10, 64) // 0 if it is absent
	for _, text := range v.Options(state.DestinationPrefix) {
		var o DestinationRecord
		if json.Unmarshal([]byte(text), &o) != nil || o.IsNoted {
			continue
		}
		if o.MissingChunks > 0 {
			until = max(until, o.LastRun.UnixNano())
		} else if !o.LastCopy.IsZero() {
			until = max(until, o.LastCopy.UnixNano())
		}
	}
	return until
}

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

// checkDestinations reports overdue copies, and losses. A failed run is only a hint, as the next
// may succeed.
func (d *diagnosis) checkDestinations() (out []status.Reason) {
	const remedy = "run 'lcfs offsite run' on the master that has this destination, and check its timer"
	const findCause = "find the cause, such as a failing disk or a rule of the bucket; "
	for _, o := range d.Offsite {
		switch {
		case o.Overdue && o.LastCopy.IsZero():
			out = append(out, newReason("", status.Degraded, o.Address+" has no complete offsite copy yet", remedy))
		case o.Overdue:
			out = append(out, newReason("", status.Degraded, fmt.Sprintf("the offsite copy in %s is %s old",
				o.Address, units.RoughDuration(time.Since(o.LastCopy))), remedy))
		}
		switch {
		case o.DamagedCopies > 0:
			out = append(out, newReason("", status.Degraded, o.Address+" has "+o.DescribeLosses(),
				findCause+"'lcfs offsite list DEST' shows the copies, 'lcfs offsite run --check-all DEST' looks again, "+
					"and 'lcfs offsite run --accept-losses DEST' gives them up"))
		case o.LostFiles > 0:
			out = append(out, newReason("", status.Degraded, o.Address+" has "+o.DescribeLosses(),
				findCause+"'lcfs offsite run DEST' mends what it can, and this message ends when a run finds no further loss; "+
					"if you have replaced the disk, give it --accept-losses"))
		}
		if o.LacksReadBack {
			out = append(out, newReason("", status.Healthy, "no run reads the objects in "+o.Address+" back",
				"'lcfs offsite add DEST --read-back 30d' finds damage within that time; if downloads cost too much, give --read-back off"))
		}
		if o.Error != "" { // the error ends with its remedy
			out = append(out, newReason("", status.Healthy, o.DescribeFailedRun(), o.Error).
				WithTopic(status.OffsiteRunTopic+o.Address))
		}
	}
	return out
}

// staleCopy is the age from which the newest copy gets a reminder, unless a schedule follows it.
const staleCopy = 7 * units.Day

// remindOfOffsiteCopy gives a hint if the files have no recent offsite copy.
func (d *diagnosis) remindOfOffsiteCopy() []status.Reason {
	last := d.findLastCopy()
	isScheduled := slices.ContainsFunc(d.Offsite, func(o status.Offsite) bool { return o.Every() > 0 })
	r := newReason("", status.Healthy, "the files have no backup outside the cluster",
		"make offsite copies with 'lcfs offsite add DEST' on a master; see docs/09-backups.md")
	if d.IsLocal {
		r.What = "the files are only on this machine"
		r.Remedy = "back them up with 'lcfs offsite add DEST'; see docs/09-backups.md"
	}
	switch {
	case d.Contents == nil || slices.ContainsFunc(d.Offsite, func(o status.Offsite) bool { return o.Overdue }):
		return nil
	case last.IsZero() && len(d.Offsite) > 0:
		r.Remedy = "make the first offsite copy with 'lcfs offsite run'"
	case last.IsZero():
	case isScheduled || time.Since(last) < staleCopy:
		return nil
	default:
		r.What = "the newest offsite copy is " + units.RoughDuration(time.Since(last)) + " old, and no schedule makes another"
	}
	return []status.Reason{r}
}

// findLastCopy returns the moment of the newest complete offsite copy, or zero.
func (d *diagnosis) findLastCopy() (last time.Time) {
	for _, o := range d.Offsite {
		if o.LastCopy.After(last) {
			last = o.LastCopy
		}
	}
	return last
}

// offsiteMetrics show status.Offsite.
type offsiteMetrics struct{ time, bytes, missing, overdue, failed, losses emitter }

func (c *clusterMetrics) describeOffsite() {
	gauge := func(name, help string) emitter { return c.newGauge(name, help, "destination") }
	c.offsite = offsiteMetrics{
		time:    gauge("lcfs_cluster_offsite_timestamp_seconds", "The moment of the newest complete offsite copy."),
		bytes:   gauge("lcfs_cluster_offsite_bytes", "Size of that copy."),
		missing: gauge("lcfs_cluster_offsite_missing_chunks", "Chunks that the newest offsite copy lacks."),
		overdue: gauge("lcfs_cluster_offsite_overdue", "1 if a schedule has made no complete copy for two periods."),
		failed:  gauge("lcfs_cluster_offsite_failed", "1 if the last run has failed."),
		losses:  gauge("lcfs_cluster_offsite_losses", "1 if the destination has lost files, or has damaged copies."),
	}
}

func (m *offsiteMetrics) collect(ch chan<- prometheus.Metric, all []status.Offsite) {
	for _, o := range all {
		if !o.LastCopy.IsZero() {
			m.time(ch, unixSeconds(o.LastCopy), o.Address)
			m.bytes(ch, float64(o.Bytes), o.Address)
		}
		m.missing(ch, float64(o.MissingChunks), o.Address)
		m.overdue(ch, oneIf[o.Overdue], o.Address)
		m.losses(ch, oneIf[o.HasLosses()], o.Address)
		m.failed(ch, oneIf[o.Error != ""], o.Address)
	}
}
