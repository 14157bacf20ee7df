package fs

import (
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/handover"
	"lcfs/pkg/client"
	"lcfs/pkg/tally"
)

// Metrics is a prometheus.Collector for the lcfs_mount_… metrics, summed over all mounts of this
// process. A nil *Metrics in Config records nothing.
type Metrics struct {
	tally                         *tally.Metrics
	connected, unwritten, cache   *prometheus.Desc
	waiting, unwrittenLimit       *prometheus.Desc
	roundTrip, rate               *prometheus.Desc
	takeovers, takenOver, crashed *prometheus.Desc

	mu         sync.Mutex
	mounts     map[*Volume]bool
	gone       tally.Sum // totals of mounts that have ended
	goneCaches cacheSum
	// the takeover by this process; of several mounts, the oldest has the highest count
	takeover handover.Reason
}

// NewMetrics returns metrics for Config.Metrics.
func NewMetrics() *Metrics {
	metric := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("lcfs_mount_"+name, help, nil, nil)
	}
	return &Metrics{mounts: map[*Volume]bool{},
		tally:          tally.NewMetrics("lcfs_mount_", "since this process began."),
		connected:      metric("connected", "0 if the masters have not answered for 8 s: programs wait then."),
		unwritten:      metric("unwritten_bytes", "Bytes that programs have written and the servers do not have yet."),
		unwrittenLimit: metric("unwritten_limit_bytes", "Writes wait beyond so many unwritten bytes; less on a slow line."),
		cache:          metric("cache_bytes", "Memory for what was read, beside the kernel's page cache."),
		waiting:        metric("waiting_bytes", "Memory of the kernel's requests that wait. At its limit, all calls wait."),
		roundTrip:      metric("line_round_trip_seconds", "Least recent round trip to the chunkservers in use; 0 if unknown."),
		rate:           metric("line_bytes_per_second", "Highest recent rate of reads from chunkservers; 0 if unknown."),
		takeovers:      metric("takeovers_total", "Times that a new process took the mount over."),
		takenOver:      metric("last_takeover_timestamp_seconds", "When the previous process ended; absent if there was none."),
		crashed:        metric("last_takeover_crashed", "1 if the previous process crashed, 0 if it was replaced on request.")}
}

// Describe lists all metrics.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	m.tally.Describe(ch)
	for _, d := range []*prometheus.Desc{m.connected, m.unwritten, m.cache, m.waiting, m.takeovers, m.takenOver,
		m.crashed, m.roundTrip, m.rate, m.unwrittenLimit} {
		ch <- d
	}
	for _, c := range cacheMetrics {
		ch <- c.desc
	}
}

// Collect sums up all mounts.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	sum, connected, unwritten, cache := m.gone, 1.0, int64(0), int64(0)
	var waiting, unwrittenLimit int64
	var line client.Line // of the farthest mount
	for v := range m.mounts {
		sum.Add(v.tally.Sum())
		if v.session.Trust() < 0 {
			connected = 0
		}
		if l := v.servers.Line(); l.RoundTrip > line.RoundTrip {
			line = l
		}
		w, c, _ := v.data.Memory()
		unwritten, cache = unwritten+w, cache+c
		unwrittenLimit += v.data.UnsentLimit()
		if srv := v.kernel.Load(); srv != nil {
			waiting += srv.WaitingBytes()
		}
	}
	takeover, caches, mounts := m.takeover, m.goneCaches, slices.Collect(maps.Keys(m.mounts))
	m.mu.Unlock()
	caches.collect(mounts, ch)
	m.tally.Collect(&sum, ch)
	m.collectTakeover(&takeover, ch)
	for d, n := range map[*prometheus.Desc]float64{m.connected: connected, m.unwritten: float64(unwritten),
		m.cache: float64(cache), m.waiting: float64(waiting), m.unwrittenLimit: float64(unwrittenLimit),
		m.roundTrip: line.RoundTrip.Seconds(), m.rate: float64(line.Rate)} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, n)
	}
}

func (m *Metrics) collectTakeover(why *handover.Reason, ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(m.takeovers, prometheus.CounterValue, float64(why.Count))
	if why.Count == 0 {
		return
	}
	crashed := 0.0
	if why.Crash {
		crashed = 1
	}
	ch <- prometheus.MustNewConstMetric(m.takenOver, prometheus.GaugeValue, float64(why.At.UnixMilli())/1000)
	ch <- prometheus.MustNewConstMetric(m.crashed, prometheus.GaugeValue, crashed)
}

func (m *Metrics) noteMounted(v *Volume) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mounts[v] = true
		if why := v.session.Takeover(); why.Count > m.takeover.Count {
			m.takeover = why
		}
	}
}

func (m *Metrics) noteEnded(v *Volume) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mounts[v] {
		m.gone.Add(v.tally.Sum())
		m.goneCaches.addCounts(v)
		delete(m.mounts, v)
	}
}
