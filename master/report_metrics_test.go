package master

import (
	"io"
	"testing"

	"lcfs/master/internal/admin"
	"lcfs/master/internal/report"
	"lcfs/pkg/wire"
	"lcfs/test/harness/monitoring"
)

// TestMetricNames holds that alert rules, the dashboard and the docs name metrics that are there.
func TestMetricNames(t *testing.T) { inVirtualTime(t, testMetricNames) }

func testMetricNames(t *testing.T) {
	monitoring.Check(t, "..", report.NewMetrics(nil, "", nil).Registry, "lcfs_master_", "lcfs_cluster_", "lcfs_build_")
}

// TestClusterMetrics scrapes a master that leads: what it says has to be in order for Prometheus,
// and to be the same as `lcfs status`.
func TestClusterMetrics(t *testing.T) { inVirtualTime(t, testClusterMetrics) }

func testClusterMetrics(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	if err := admin.Backup(m.self, io.Discard); err != nil {
		t.Fatal(err)
	}
	families, err := m.metrics.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, x := range f.Metric {
			got[f.GetName()] += x.GetGauge().GetValue()
		}
	}
	if got["lcfs_master_last_backup_timestamp_seconds"] == 0 {
		t.Error("nothing says that there is a backup")
	}
	// one master, and no chunkserver yet
	for name, want := range map[string]float64{"lcfs_master_leader": 1, "lcfs_cluster_health": 3,
		"lcfs_cluster_servers": 1, "lcfs_cluster_server_up": 1, "lcfs_cluster_mounts": 1,
		"lcfs_cluster_chunks": 0} {
		if value, is := got[name]; !is || value != want {
			t.Errorf("%s is %v (%v), want %v", name, value, is, want)
		}
	}
}
