package fs

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

func describeCacheMetric(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("lcfs_mount_disk_cache_"+name, help, nil, nil)
}

// cacheMetrics lists the metrics of the disk cache.
var cacheMetrics = []struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*cacheSum) int64
}{
	{describeCacheMetric("used_bytes", "Bytes in the cache directory, also those of other mounts."),
		prometheus.GaugeValue, func(s *cacheSum) int64 { return s.Used }},
	{describeCacheMetric("limit_bytes", "The present limit of the cache directory; 0 if the cache is off."),
		prometheus.GaugeValue, func(s *cacheSum) int64 { return s.Limit }},
	{describeCacheMetric("queued_bytes", "Memory that waits for the cache's disk."),
		prometheus.GaugeValue, func(s *cacheSum) int64 { return s.queued }},
	{describeCacheMetric("failing", "1 if the cache's disk fails or is too slow; see 'lcfs cache status'."),
		prometheus.GaugeValue, func(s *cacheSum) int64 { return s.failing }},
	{describeCacheMetric("hit_bytes_total", "Bytes read from the cache's disk."),
		prometheus.CounterValue, func(s *cacheSum) int64 { return s.Hit }},
	{describeCacheMetric("missed_bytes_total", "Bytes read from the servers while the cache was on."),
		prometheus.CounterValue, func(s *cacheSum) int64 { return s.Missed }},
	{describeCacheMetric("stored_bytes_total", "Bytes written to the cache's disk."),
		prometheus.CounterValue, func(s *cacheSum) int64 { return s.Stored }},
	{describeCacheMetric("dropped_bytes_total", "Bytes not stored, because they came too fast or the disk failed."),
		prometheus.CounterValue, func(s *cacheSum) int64 { return s.Dropped }},
}

// cacheSum sums up the disk caches of a process, whose mounts share one directory.
type cacheSum struct {
	CacheStatus
	failing int64
}

// addCounts does not wait for the disk.
func (s *cacheSum) addCounts(v *Volume) {
	if c := v.cache.current.Load(); c != nil {
		n := c.Counts()
		s.Hit, s.Missed, s.Stored, s.Dropped = s.Hit+n.Hit, s.Missed+n.Missed, s.Stored+n.Stored, s.Dropped+n.Dropped
	}
}

// collect adds the mounts to s, and sends the metrics.
func (s *cacheSum) collect(mounts []*Volume, ch chan<- prometheus.Metric) {
	for _, v := range mounts {
		is := v.CacheStatus(context.Background())
		s.addCounts(v)
		s.Used, s.Limit, s.queued = max(s.Used, is.Used), max(s.Limit, is.Limit), s.queued+is.queued
		if is.On && is.Problem != "" {
			s.failing = 1
		}
	}
	for _, m := range cacheMetrics {
		ch <- prometheus.MustNewConstMetric(m.desc, m.kind, float64(m.value(s)))
	}
}
