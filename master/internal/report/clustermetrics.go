package report

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// maxLabelled is the number of mounts that get metrics of their own. Each has some thirty series.
const maxLabelled = 200

// clusterMetrics show the status of the cluster and the work of programs in all mounts. Only the
// leader has them, so that a scraper of all masters counts nothing twice.
type clusterMetrics struct {
	metricDescs
	leading func() *Reporter

	health, servers, up, certificate           emitter
	chunks, wanted, missing, damaged           emitter
	capacity, used, replicas, failed           emitter
	recopies, left, recopied, balance, yielded emitter
	info, free, restarts                       emitter
	unreached, duplicate, closed               emitter
	masterFree, masterSize, behind, zoneLacks  emitter
	mounts                                     emitter
	leases, recalled, unsettled, oldest        emitter
	mountCount, mountTime, mountRead, wrote    emitter
	mountErrors, oneZone, zoneFull, recent     emitter
	mountRecalls, mountLeaseWait               emitter

	coding   codingMetrics
	projects projectMetrics
	volumes  volumeMetrics
	backups  backupMetrics
	offsite  offsiteMetrics
	tally    *tally.Metrics
}

func newClusterMetrics(leading func() *Reporter) *clusterMetrics {
	c := &clusterMetrics{leading: leading, tally: tally.NewMetrics("lcfs_cluster_",
		"in all mounts since this master began to lead. Mounts tell it every 10 s.")}
	c.health = c.newGauge("lcfs_cluster_health",
		"What 'lcfs status' says: 0 HEALTHY, 1 DEGRADED, 2 AT RISK, 3 UNAVAILABLE.")
	c.servers = c.newGauge("lcfs_cluster_servers", "Masters and chunkservers, by state.", "role", "state")
	c.up = c.newGauge("lcfs_cluster_server_up", "1 for a master or chunkserver that answers, 0 for one that should.",
		"server", "role")
	c.info = c.newGauge("lcfs_cluster_server_info", "Always 1; the labels have a server's machine and address.",
		"server", "role", "host", "addr")
	c.free = c.newGauge("lcfs_cluster_free_bytes", "Bytes that programs can still write, with all their copies.")
	c.restarts = c.newGauge("lcfs_cluster_restarts_needed", "Servers and mounts with an older lcfs than the newest server.")
	c.describeReachability()
	c.describeCoding()
	c.describeProjects()
	c.describeVolumes()
	c.describeBackups()
	c.describeOffsite()
	c.closed = c.newGauge("lcfs_cluster_master_unreachable",
		"1 for a master that runs, but to whose port other masters cannot connect.", "server", "host", "port")
	c.certificate = c.newGauge("lcfs_cluster_certificate_end_timestamp_seconds",
		"When a certificate ends, which renews itself long before; of clients, the first that does.", "name", "role")
	c.chunks = c.newGauge("lcfs_cluster_chunks",
		"Chunks by the number of copies that can be read; the last number also has those with more. "+
			"A coded chunk counts as the copies that survive as many losses.", "copies")
	c.wanted = c.newGauge("lcfs_cluster_wanted_copies", "Copies of a chunk, unless its projects ask otherwise.")
	c.missing = c.newGauge("lcfs_cluster_under_replicated_chunks", "Chunks with fewer copies than that.")
	c.damaged = c.newGauge("lcfs_cluster_damaged_chunks",
		"Chunks that are damaged on all copies: 'lcfs verify' names the files.")
	c.capacity = c.newGauge("lcfs_cluster_server_capacity_bytes", "Size of a chunkserver's disks.", "server", "zone")
	c.used = c.newGauge("lcfs_cluster_server_used_bytes", "What is used on a chunkserver's disks.", "server", "zone")
	c.replicas = c.newGauge("lcfs_cluster_server_chunks", "Chunks of which a chunkserver has a copy or a shard.", "server", "zone")
	c.failed = c.newGauge("lcfs_cluster_server_failed_disks",
		"Disks of a chunkserver that get nothing new, for a while or until they are repaired.", "server", "zone")
	c.masterFree = c.newGauge("lcfs_cluster_master_disk_free_bytes",
		"Room on the disk of a master, without which no names can be changed.", "server")
	c.masterSize = c.newGauge("lcfs_cluster_master_disk_size_bytes", "Size of that disk.", "server")
	c.recopies = c.newGauge("lcfs_cluster_recopies", "Copies that are being made, or wait for their turn.", "state")
	c.left = c.newGauge("lcfs_cluster_missing_bytes", "Bytes that still have to be copied for chunks with too few copies.")
	c.balance = c.newGauge("lcfs_cluster_balance_bytes",
		"Bytes that would have to move, about, until all chunkservers are equally full.")
	c.recopied = c.newCounter("lcfs_cluster_recopied_bytes_total",
		"Bytes of copies that were made anew or moved, and verified, since this master started.")
	c.yielded = c.newGauge("lcfs_cluster_yielded_snapshots",
		"Snapshots that have gone before their time within a day, as disks were full.")
	c.recent = c.newGauge("lcfs_cluster_recent_snapshot_bytes",
		"Room that the recent snapshots take on the chunkservers, about. They give it back before disks are full.")
	c.oneZone = c.newGauge("lcfs_cluster_zone_only_bytes",
		"Length of the chunks that want several copies, and have all in this zone; only with several zones.", "zone")
	c.zoneLacks = c.newGauge("lcfs_cluster_zone_lacks_bytes",
		"Length of the chunks that this zone alone cannot give; only with several zones.", "zone")
	c.behind = c.newGauge("lcfs_cluster_master_behind_seconds", "Age of the oldest change that a master may lack.", "server")
	c.zoneFull = c.newGauge("lcfs_cluster_zone_full", "1 for a zone whose working chunkservers are all full.", "zone")
	c.mounts = c.newGauge("lcfs_cluster_mounts",
		"Mounts by state: live, late (silent for 10 s or more), lost (not connected to this leader) or suspended.",
		"state")
	c.leases = c.newGauge("lcfs_master_leases", "Leases on directories. On the master that leads.")
	c.recalled = c.newGauge("lcfs_master_recalled_leases",
		"Leases on directories that others wait for. On the master that leads.")
	c.unsettled = c.newGauge("lcfs_master_unsettled",
		"Batches of changes that wait for an answer. On the master that leads.")
	c.oldest = c.newGauge("lcfs_master_oldest_unsettled_seconds",
		"Age of the oldest of them. On the master that leads.")
	c.declareMountCounters()
	return c
}

func (c *clusterMetrics) declareMountCounters() {
	of := " in one mount since this master began to lead, for the " + strconv.Itoa(maxLabelled) +
		" that were there first; lcfs_cluster_ without mount_ has all."
	labels := []string{"client", "host", "mount"}
	c.mountCount = c.newCounter("lcfs_cluster_mount_operations_total", "Operations"+of, append(labels, "operation")...)
	c.mountTime = c.newCounter("lcfs_cluster_mount_operation_seconds_total",
		"How long programs have waited for operations"+of, append(labels, "operation")...)
	c.mountRead = c.newCounter("lcfs_cluster_mount_read_bytes_total", "Bytes read past the page cache"+of, labels...)
	c.wrote = c.newCounter("lcfs_cluster_mount_written_bytes_total", "Bytes written"+of, labels...)
	c.mountErrors = c.newCounter("lcfs_cluster_mount_io_errors_total",
		"Operations that ended with an input/output error"+of, labels...)
	c.mountRecalls = c.newCounter("lcfs_cluster_mount_lease_recalls_total",
		"Recalls of leases, caused or suffered"+of, append(labels, "role")...)
	c.mountLeaseWait = c.newCounter("lcfs_cluster_mount_lease_wait_seconds_total",
		"How long programs have waited because of other mounts"+of, labels...)
}

// Describe lists all metrics.
func (c *clusterMetrics) Describe(ch chan<- *prometheus.Desc) {
	c.metricDescs.Describe(ch)
	c.tally.Describe(ch)
}

// Collect gathers the status once for all metrics. A master that does not lead sends only zeros for
// the metrics that the first releases had on every master.
func (c *clusterMetrics) Collect(ch chan<- prometheus.Metric) {
	r := c.leading()
	var s *status.Cluster
	if r != nil {
		s = r.cachedStatus()
	}
	if s == nil {
		for _, old := range []emitter{c.leases, c.recalled, c.unsettled, c.oldest} {
			old(ch, 0)
		}
		return
	}
	c.health(ch, float64(status.Severity(s.Health)))
	c.restarts(ch, float64(s.Upgrade.CountProcesses()))
	c.collectServers(ch, s)
	c.collectReachability(ch, s)
	c.collectChunks(ch, s)
	c.coding.collect(ch, &s.Coding)
	c.projects.collect(ch, s.Projects)
	c.volumes.collect(ch, s)
	c.backups.collect(ch, &s.Backups)
	c.offsite.collect(ch, s.Offsite)
	c.collectMounts(ch, s.Mounts)
	c.tally.Collect(r.Mounts.Tally(), ch)
}

func (c *clusterMetrics) collectServers(ch chan<- prometheus.Metric, s *status.Cluster) {
	count := map[[2]string]int{}
	for _, is := range []string{"alive", "suspect", "dead", "draining", "unknown"} {
		count[[2]string{"chunkserver", is}] = 0
	}
	for _, is := range []string{"alive", "dead", "unreachable"} {
		count[[2]string{"master", is}] = 0
	}
	server := func(id lcfs.ServerID, role, is string, v status.Certificate) {
		count[[2]string{role, is}]++
		up := 1.0
		if is == status.Dead || is == status.Suspect || is == "unreachable" {
			up = 0
		}
		if is != status.Unknown {
			c.up(ch, up, string(id), role)
		}
		if v.Ends != nil {
			c.certificate(ch, unixSeconds(*v.Ends), string(id), role)
		}
	}
	for _, m := range s.Masters {
		is := "dead"
		if m.Alive {
			is = "alive"
		} else if m.Unreachable {
			is = "unreachable"
			c.closed(ch, 1, string(m.ID), m.Host, m.Port())
		}
		server(m.ID, "master", is, m.Certificate)
		c.info(ch, 1, string(m.ID), "master", m.Host, m.Addr)
		if m.Behind != nil {
			c.behind(ch, *m.Behind, string(m.ID))
		}
		if m.Size > 0 { // 0: the master has not answered yet
			c.masterFree(ch, float64(m.Free), string(m.ID))
			c.masterSize(ch, float64(m.Size), string(m.ID))
		}
	}
	for _, cs := range s.Chunkservers {
		if cs.State == status.Left {
			continue
		}
		server(cs.ID, "chunkserver", cs.State, cs.Certificate)
		c.info(ch, 1, string(cs.ID), "chunkserver", cs.Host, cs.Addr)
		for emit, value := range map[*emitter]uint64{&c.capacity: cs.Capacity, &c.used: cs.Used,
			&c.replicas: cs.Chunks, &c.failed: uint64(cs.FailedDisks)} {
			(*emit)(ch, float64(value), string(cs.ID), cs.Zone)
		}
	}
	for of, n := range count {
		c.servers(ch, float64(n), of[0], of[1])
	}
}

func (c *clusterMetrics) collectChunks(ch chan<- prometheus.Metric, s *status.Cluster) {
	for copies, chunks := range s.Chunks.ByReplicas {
		c.chunks(ch, float64(chunks), strconv.Itoa(copies))
	}
	if s.Space != nil {
		c.free(ch, float64(s.Space.Free))
	}
	c.wanted(ch, float64(s.Chunks.Wanted))
	c.missing(ch, float64(s.Chunks.UnderReplicated))
	c.damaged(ch, float64(s.Chunks.Damaged))
	c.recopies(ch, float64(s.Repair.Running), "running")
	c.recopies(ch, float64(s.Repair.Queued), "queued")
	c.recopied(ch, float64(s.Repair.VerifiedBytes))
	c.left(ch, float64(s.Repair.Bytes))
	c.balance(ch, float64(s.Balance.Bytes))
	c.yielded(ch, float64(s.Snapshots.Yielded))
	c.recent(ch, float64(estimateRecentOnDisks(s)))
	for _, z := range s.Zones {
		c.oneZone(ch, float64(z.Bytes), z.Name)
		c.zoneFull(ch, oneIf[z.Full], z.Name)
		if z.Exposure != nil {
			c.zoneLacks(ch, float64(z.Exposure.Lacks), z.Name)
		}
	}
}

func (c *clusterMetrics) collectMounts(ch chan<- prometheus.Metric, all []status.Mount) {
	states := map[string]int{"live": 0, "late": 0, "lost": 0, status.Away: 0}
	var leases, recalled, unsettled, oldest float64
	var first *status.Mount // the mount whose certificate expires first
	for i := range all {
		s := &all[i]
		states[s.State]++
		leases, recalled = leases+float64(s.Leases), recalled+float64(s.Recalled)
		unsettled, oldest = unsettled+float64(s.Unsettled), max(oldest, s.Oldest)
		if s.Ends != nil && (first == nil || s.Ends.Before(*first.Ends)) {
			first = s
		}
	}
	for is, n := range states {
		c.mounts(ch, float64(n), is)
	}
	c.leases(ch, leases)
	c.recalled(ch, recalled)
	c.unsettled(ch, unsettled)
	c.oldest(ch, oldest)
	if first != nil {
		c.certificate(ch, unixSeconds(*first.Ends), first.Client, "client")
	}
	for at, t := range talliesOfOldestMounts(all) {
		c.mountRead(ch, float64(t.Read), at[:]...)
		c.wrote(ch, float64(t.Written), at[:]...)
		c.mountErrors(ch, float64(t.Failed), at[:]...)
		c.mountRecalls(ch, float64(t.RecallsCaused), append(at[:], "caused")...)
		c.mountRecalls(ch, float64(t.RecallsSuffered), append(at[:], "suffered")...)
		c.mountLeaseWait(ch, t.LeaseWait.Seconds(), at[:]...)
		for k := tally.None + 1; k < tally.Kinds; k++ {
			if t.Count[k] > 0 {
				c.mountCount(ch, float64(t.Count[k]), append(at[:], k.String())...)
				c.mountTime(ch, t.Time[k].Seconds(), append(at[:], k.String())...)
			}
		}
	}
}

// talliesOfOldestMounts returns the work of programs in the oldest maxLabelled mounts, by client,
// host and mount point. A mount that has just replaced another one at the same place is added to
// that one.
func talliesOfOldestMounts(all []status.Mount) map[[3]string]status.Tally {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b status.Mount) int { return cmp.Compare(a.Began, b.Began) })
	out := map[[3]string]status.Tally{}
	for _, s := range all {
		at := [3]string{s.Client, s.Host, s.MountPoint}
		sum, known := out[at]
		if !known && len(out) == maxLabelled {
			continue
		}
		sum.Add(&s.Tally)
		out[at] = sum
	}
	return out
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }
