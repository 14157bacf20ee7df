package chunkserver

import (
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/plainhttp"
	"lcfs/pkg/tally"
)

// dataCounters holds the counters of the data plane since the start.
type dataCounters struct {
	appended, read, syncs atomic.Int64 // bytes, bytes, number
	// leaves that copies fetched from other servers or computed: intact ones, and wrong ones
	fetched, bad atomic.Int64
	checked      atomic.Int64 // bytes read back
}

// diskLatency is a histogram of the latency of disk operations, by disk and operation.
type diskLatency struct{ *prometheus.HistogramVec }

func newDiskLatency() diskLatency {
	return diskLatency{prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "lcfs_chunkserver_disk_operation_seconds",
		Help: "How long operations on chunks took: sync, until the disk has the bytes; append, mostly to the page " +
			"cache; read, also until the reader has taken them. Mounts on this machine read without the server.",
		Buckets: prometheus.ExponentialBuckets(10e-6, 4, 11)}, // 10 µs to 10 s
		[]string{"disk", "operation"})}
}

func (t diskLatency) observeSince(began time.Time, operation string, r *store.Replica) {
	t.WithLabelValues(toLabelValue(store.DiskOf(r)), operation).Observe(time.Since(began).Seconds())
}

// toLabelValue turns a path into a valid Prometheus label.
func toLabelValue(dir string) string { return strings.ToValidUTF8(dir, "?") }

func (s *Server) newMetricsRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	counter := func(name, help string, v *atomic.Int64) {
		r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(v.Load()) }))
	}
	counter("lcfs_chunkserver_appended_bytes_total", "Bytes written to chunks.", &s.counts.appended)
	counter("lcfs_chunkserver_read_bytes_total", "Bytes read from chunks by others.", &s.counts.read)
	counter("lcfs_chunkserver_syncs_total", "Syncs answered with a receipt.", &s.counts.syncs)
	counter("lcfs_chunkserver_fetched_leaves_total", "Leaves that copies fetched or computed.",
		&s.counts.fetched)
	counter("lcfs_chunkserver_bad_leaves_total", "Leaves that other servers had wrong.", &s.counts.bad)
	counter("lcfs_chunkserver_checked_bytes_total", "Bytes read back from the disks and hashed.", &s.counts.checked)
	r.MustRegister(s.latency, &usageMetrics{s}, tally.BuildInfo(s.cfg.Version), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// usageMetrics exports the state of the disks, which it reads once for each scrape.
type usageMetrics struct{ s *Server }

func newGaugeDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("lcfs_chunkserver_"+name, help, labels, nil)
}

var (
	damaged     = newGaugeDesc("damaged_chunks", "Replicas that are damaged or on failed disks.")
	connections = newGaugeDesc("connections", "Data connections.")
	chunks      = newGaugeDesc("chunks", "Replicas on all disks.")
	free        = newGaugeDesc("free_bytes", "Free space on disks that have not failed.")
	failed      = newGaugeDesc("failed_disks",
		"Disks that nothing new is written to, for a while or until they are repaired.")
	diskSize       = newGaugeDesc("disk_size_bytes", "Size of a disk, 0 if it cannot be read.", "disk")
	diskFree       = newGaugeDesc("disk_free_bytes", "Free space on a disk.", "disk")
	diskQuarantine = newGaugeDesc("disk_quarantine_bytes", "Bytes in the folder quarantine of a disk.", "disk")
	diskSick       = newGaugeDesc("disk_failed", "1 if nothing new is written to a disk, for a while or until it is repaired.",
		"disk")
)

// Describe lists all metrics.
func (m *usageMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{damaged, connections, chunks, free, failed, diskSize, diskFree, diskSick,
		diskQuarantine} {
		ch <- d
	}
}

// Collect reads the state of the disks.
func (m *usageMetrics) Collect(ch chan<- prometheus.Metric) {
	show := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	u := m.s.store.Usage()
	show(damaged, float64(u.Damaged))
	show(connections, float64(m.s.slots.count()))
	show(chunks, float64(u.Chunks))
	show(free, float64(u.Free))
	show(failed, float64(len(u.Sick)))
	for _, d := range u.Disks {
		sick := 0.0
		if d.Sick {
			sick = 1
		}
		show(diskSize, float64(d.Capacity), toLabelValue(d.Dir))
		show(diskFree, float64(d.Free), toLabelValue(d.Dir))
		show(diskQuarantine, float64(d.Quarantined), toLabelValue(d.Dir))
		show(diskSick, sick, toLabelValue(d.Dir))
	}
}

// serveHTTP answers /metrics until stop is called.
func (s *Server) serveHTTP() (stop func(), err error) {
	l, err := s.cfg.Network.ListenService("tcp", s.cfg.HTTP)
	if err != nil {
		return nil, lcfs.E("listen", lcfs.Invalid, err)
	}
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(s.newMetricsRegistry(), promhttp.HandlerOpts{}))
	h := plainhttp.New(l, mux)
	s.running.Go(func() {
		if err := h.Serve(); !errors.Is(err, http.ErrServerClosed) {
			s.log.Warn("metrics", "err", err)
		}
	})
	return func() { h.Close() }, nil
}
