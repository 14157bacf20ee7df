package tally

import (
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics exports a Sum to Prometheus.
type Metrics struct{ took, read, written, failed *prometheus.Desc }

// NewMetrics returns metrics whose names begin with prefix. The argument where ends each help text,
// and names the mounts that the metrics cover.
func NewMetrics(prefix, where string) *Metrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prefix+name, help+where, labels, nil)
	}
	return &Metrics{
		took: desc("operation_seconds", "How long programs waited for operations of the kernel, by kind; reads are "+
			"those that the page cache could not answer, locks are without the wait for other programs, ", "operation"),
		read:    desc("read_bytes_total", "Bytes that programs have read past the page cache, "),
		written: desc("written_bytes_total", "Bytes that programs have written, "),
		failed:  desc("io_errors_total", "Operations that ended with an input/output error, "),
	}
}

// Describe sends the descriptions of the metrics, for a prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.took, m.read, m.written, m.failed} {
		ch <- d
	}
}

// Collect sends the metrics of a sum.
func (m *Metrics) Collect(s *Sum, ch chan<- prometheus.Metric) {
	for k := None + 1; k < Kinds; k++ {
		n, buckets := uint64(0), make(map[float64]uint64, Buckets)
		for i, took := range s.Took[k] {
			if n += took; i < Buckets-1 {
				buckets[Limit(i).Seconds()] = n
			}
		}
		ch <- prometheus.MustNewConstHistogram(m.took, n, s.Time[k].Seconds(), buckets, k.String())
	}
	for desc, n := range map[*prometheus.Desc]uint64{m.read: s.Read, m.written: s.Written, m.failed: s.Failed} {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n))
	}
}

// BuildInfo returns the metric lcfs_build_info, with which every process reports its version.
func BuildInfo(version string) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "lcfs_build_info",
		Help: "Always 1: the version of lcfs is a label.", ConstLabels: prometheus.Labels{"version": version}},
		func() float64 { return 1 })
}
