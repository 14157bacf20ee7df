package report

import (
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

const (
	mountsEvery = time.Minute // the observer lists all mounts, even if none has come or gone
	// The observer keeps its list of projects for so long per project: thousands cost the leader no
	// more than hundreds, and their events come some seconds later.
	perProject = 2 * time.Millisecond
	perVolume  = 10 * time.Millisecond
)

// Observer shows the cluster to package events. It is for one goroutine.
type Observer struct {
	r      *Reporter
	before *tally.Sum // at the last call of Work

	mounts  []status.Mount
	overdue []status.Mount // the mounts whose certificates are overdue; the health needs no others
	changes uint64         // Mounts.Changes at the last listing
	listed  time.Time

	projects []status.Project
	volumes  []status.Volume
	relist   time.Time // when projects and volumes are outdated
}

// NewObserver returns an Observer of r's cluster.
func NewObserver(r *Reporter) *Observer { return &Observer{r: r} }

// Work returns the work of programs since the last call.
func (o *Observer) Work() events.Work {
	now := o.r.Mounts.Tally()
	s := now.Since(o.before)
	o.before = now
	return events.Work{Read: s.Read, Written: s.Written, Operations: s.Count(),
		Median: uint64(s.Quantile(0.5)), Slow: uint64(s.Quantile(0.99))}
}

// View returns the present condition of the cluster.
func (o *Observer) View() *events.ClusterView {
	r := o.r
	o.listProjectsAndVolumes()
	o.listMounts()
	s := r.statusWith(o.overdue, o.projects, o.volumes)
	s.Mounts = o.mounts
	authority := r.Term.Secrets().CA.Fingerprint()
	incidents := r.Mounts.MountEvents()
	out := &events.ClusterView{Cluster: s, LeaderID: r.Term.ID, MountsListed: o.listed, MountEventsOf: incidents,
		MountEvents: incidents[lcfs.FirstVolume], Settings: r.Settings(), Yielded: r.Snapshots.Yielded().Last,
		Authority: hex.EncodeToString(authority[:]), Room: sumDiskSpace(s, r.Self.Private),
		Incarnation: r.Term.Cluster().Incarnation, Lost: r.Rollback.Lost(),
		RecentYield: events.RecentYield(r.Snapshots.RecentYield())}
	for _, s := range r.Snapshots.ListManual() {
		out.Named = append(out.Named, events.Snapshot(s))
	}
	r.Term.View(func(v *state.View) {
		if row, ok := v.Keyring(); ok {
			if k, err := keys.ParseKeyring(row.Data); err == nil {
				out.Keyring, out.Keys = fmt.Sprint(k.Generation(), ".", k.Serial()), map[uint64]string{}
				for _, s := range k.Slots() {
					out.Keys[s.ID] = s.Label
				}
			}
		}
	})
	for key, value := range r.Snapshots.Schedule() {
		out.Settings["snapshot schedule "+key] = value
	}
	return out
}

// listProjectsAndVolumes lists both again if they are outdated.
func (o *Observer) listProjectsAndVolumes() {
	now, before := time.Now(), o.volumes
	if now.Before(o.relist) {
		return
	}
	o.projects, o.volumes = o.r.listProjects(), o.r.listVolumes()
	o.relist = now.Add(time.Duration(len(o.projects))*perProject + time.Duration(len(o.volumes))*perVolume)
	if !slices.EqualFunc(before, o.volumes, func(a, b status.Volume) bool { return a.Number == b.Number }) {
		o.listed = time.Time{} // the events have skipped the mounts of a new volume so far
	}
}

// listMounts lists the mounts again if they may have changed.
func (o *Observer) listMounts() {
	changes := o.r.Mounts.Changes()
	if changes == o.changes && time.Since(o.listed) < mountsEvery {
		return
	}
	o.changes, o.listed = changes, time.Now()
	o.mounts, o.overdue = o.r.listMounts(), nil
	for _, m := range o.mounts {
		if m.Volume == "" && isRenewalOverdue(m.Certificate) {
			o.overdue = append(o.overdue, m)
		}
	}
}

// sumDiskSpace adds up the disks of the live chunkservers. A mount's own cluster has one
// chunkserver, so no replica counts as missing there.
func sumDiskSpace(s *status.Cluster, private bool) (r events.Room) {
	for _, c := range s.Chunkservers {
		if c.State != status.Left && c.State != status.Dead {
			r.Used, r.Capacity = r.Used+c.Used, r.Capacity+c.Capacity
		}
	}
	if !private {
		r.Missing = s.Chunks.UnderReplicated - s.Chunks.Raised
	}
	return r
}
