package fs

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/pkg/tally"
)

// Metrics is a prometheus.Collector for the lcfs_mount_… metrics, summed over all mounts of this
// process. A nil *Metrics in Config records nothing.
type Metrics struct {
	tally                       *tally.Metrics
	connected, unwritten, cache *prometheus.Desc

	mu     sync.Mutex
	mounts map[*Volume]bool
	gone   tally.Sum // totals of mounts that have ended
}

// NewMetrics returns metrics for Config.Metrics.
func NewMetrics() *Metrics {
	gauge := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("lcfs_mount_"+name, help, nil, nil)
	}
	return &Metrics{mounts: map[*Volume]bool{},
		tally:     tally.NewMetrics("lcfs_mount_", "since this process began."),
		connected: gauge("connected", "0 if the masters have not answered for 8 s: programs wait then."),
		unwritten: gauge("unwritten_bytes", "Bytes that programs have written and the servers do not have yet."),
		cache:     gauge("cache_bytes", "Memory for what was read, beside the kernel's page cache.")}
}

// Describe lists all metrics.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	m.tally.Describe(ch)
	for _, d := range []*prometheus.Desc{m.connected, m.unwritten, m.cache} {
		ch <- d
	}
}

// Collect sums up all mounts.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	sum, connected, unwritten, cache := m.gone, 1.0, int64(0), int64(0)
	for v := range m.mounts {
		sum.Add(v.tally.Sum())
		if v.session.Trust() < 0 {
			connected = 0
		}
		w, c, _ := v.data.Memory()
		unwritten, cache = unwritten+w, cache+c
	}
	m.mu.Unlock()
	m.tally.Collect(&sum, ch)
	for d, n := range map[*prometheus.Desc]float64{m.connected: connected, m.unwritten: float64(unwritten),
		m.cache: float64(cache)} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, n)
	}
}

func (m *Metrics) mounted(v *Volume) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mounts[v] = true
	}
}

func (m *Metrics) ended(v *Volume) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mounts[v] {
		m.gone.Add(v.tally.Sum())
		delete(m.mounts, v)
	}
}
