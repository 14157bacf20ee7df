package master

import (
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/internal/version"
	"lcfs/master/internal/report"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestVersionsOfPeers has a chunkserver of 0.3, and a mount whose process changes.
func TestVersionsOfPeers(t *testing.T) { inVirtualTime(t, testVersionsOfPeers) }

func testVersionsOfPeers(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	attachFrom(t, m, "chunkserver-1", "b")
	f := newMount(t, m)
	for reported, want := range map[string]status.Build{
		"":                              {Version: version.Unreported, NeedsRestart: true},
		"99.0":                          {Version: "99.0"},
		strings.Repeat("\x1b", 100_000): {Version: strings.Repeat("?", 64)},
	} {
		f.connect(&wire.Hello{Build: reported})
		s := m.leading.Load().reporter.Status()
		if s.Mounts[0].Build != want || s.Masters[0].Build != (status.Build{Version: version.Current()}) ||
			s.Chunkservers[0].Version != version.Unreported {
			t.Errorf("%.9q gives %v, %v and %v", reported, s.Mounts[0].Build, s.Masters[0].Build, s.Chunkservers[0].Build)
		}
	}
}

// TestVersionsOfMasters asks the leader, a master on its own, and the next leader.
func TestVersionsOfMasters(t *testing.T) { inVirtualTime(t, testVersionsOfMasters) }

func testVersionsOfMasters(t *testing.T) {
	m, stop, masters := startThree(t, nil, func(c *Config) {
		if c.Version = "0.4"; c.ID == "master-3" {
			c.Version = "0.5"
		}
	})
	want := []status.Build{{Version: "0.4", NeedsRestart: true}, {Version: "0.4", NeedsRestart: true}, {Version: "0.5"}}
	matches := func(all []status.Master) bool {
		return slices.EqualFunc(all, want, func(m status.Master, b status.Build) bool { return m.Build == b })
	}
	harness.Await(t, "the versions on the leader", func() bool { return matches(m.leading.Load().reporter.Status().Masters) })
	harness.Await(t, "two restarts in the metrics", func() bool {
		families, _ := m.metrics.Registry.Gather()
		for _, f := range families {
			if f.GetName() == "lcfs_cluster_restarts_needed" {
				return f.Metric[0].GetGauge().GetValue() == 2
			}
		}
		return false
	})
	harness.Await(t, "the versions without a leader", func() bool {
		return matches(report.WithoutLeader(t.Context(), masters["master-2"].self).Masters)
	})
	stop()
	next := nextLeader(t, masters).leading.Load()
	want = want[1:]
	harness.Await(t, "the versions on the next leader", func() bool { return matches(next.reporter.Status().Masters[1:]) })
}
