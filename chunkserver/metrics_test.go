package chunkserver

import (
	"testing"

	"lcfs/test/harness/monitoring"
)

// TestMetricNames holds that alert rules, the dashboard and the docs name metrics that are there.
func TestMetricNames(t *testing.T) {
	monitoring.Check(t, "..", (&Server{latency: newDiskLatency()}).newMetricsRegistry(), "lcfs_chunkserver_")
}
