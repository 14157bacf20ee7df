package master

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/master/internal/report"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestVersionsOfPeers has a chunkserver, and a mount whose process changes.
func TestVersionsOfPeers(t *testing.T) { inVirtualTime(t, testVersionsOfPeers) }

func testVersionsOfPeers(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	attachFrom(t, m, "chunkserver-1", "b")
	f := newMount(t, m)
	for reported, want := range map[string]status.Build{
		version.LastRelease:             {Version: version.LastRelease, NeedsRestart: true},
		"99.0":                          {Version: "99.0"},
		strings.Repeat("\x1b", 100_000): {Version: strings.Repeat("?", 64)},
	} {
		f.connect(&wire.Hello{Build: reported})
		s := m.leading.Load().reporter.Status()
		if s.Mounts[0].Build != want || s.Masters[0].Build != (status.Build{Version: version.Current()}) ||
			s.Chunkservers[0].Version != version.Current() {
			t.Errorf("%.9q gives %v, %v and %v", reported, s.Mounts[0].Build, s.Masters[0].Build, s.Chunkservers[0].Build)
		}
	}
}

// TestVersionsOfMasters asks the leader, a master on its own, and the next leader.
func TestVersionsOfMasters(t *testing.T) { inVirtualTime(t, testVersionsOfMasters) }

func testVersionsOfMasters(t *testing.T) {
	m, stop, masters := startThree(t, nil, func(c *Config) {
		if c.Version = "0.6"; c.ID == "master-3" {
			c.Version = "0.7"
		}
	})
	want := []status.Build{{Version: "0.6", NeedsRestart: true}, {Version: "0.6", NeedsRestart: true}, {Version: "0.7"}}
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

// TestOlderPeersAreRefused sends the first messages of a mount and a chunkserver of 0.5.
func TestOlderPeersAreRefused(t *testing.T) { inVirtualTime(t, testOlderPeersAreRefused) }

func testOlderPeersAreRefused(t *testing.T) {
	const old, remedy = "0.5+git20261231.072405.438f834d", "to 0.6 first"
	m, _, _ := startWithVolume(t)
	// A mount that has worked must wait, because it would drop its pending changes otherwise.
	for want, h := range map[lcfs.Kind]*wire.Hello{
		lcfs.VersionMismatch: {Build: old},
		lcfs.Unavailable:     {Build: old, Position: &wire.LogPosition{}},
	} {
		if d := newMount(t, m).connect(h); lcfs.Kind(d.Kind) != want || !strings.Contains(d.Error, remedy) {
			t.Errorf("a mount gets %v, want %v", d, want)
		}
	}
	stream := openControl(t, m, join(t, m, lcfs.RoleChunkserver, "cs-1"))
	// Recv has the reason if this fails
	_ = stream.Send(reportAttach(&wire.Attach{Build: old, Addr: "127.0.0.1:1"}))
	if _, err := stream.Recv(); lcfs.KindOf(wire.FromStatus(err)) != lcfs.VersionMismatch {
		t.Errorf("a chunkserver gets %v", err)
	}
	s := m.leading.Load().reporter.Status()
	isServed := len(s.Mounts) > 0 || s.Chunkservers[0].State == status.Alive
	if isServed || !strings.Contains(fmt.Sprint(s.Reasons), remedy) {
		t.Errorf("the status has %+v, %+v and %+v", s.Mounts, s.Chunkservers, s.Reasons)
	}
}

// TestOlderClientLeavesToken sends the request of a client of 0.3, and then that of today's.
func TestOlderClientLeavesToken(t *testing.T) { inVirtualTime(t, testOlderClientLeavesToken) }

func testOlderClientLeavesToken(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	token, issuer := sharedToken(t, m, lcfs.RoleClient, 1), m.leading.Load().issuer
	_, csr, _ := pki.NewKeyAndCSR()
	q := &wire.EnrolRequest{Secret: token.Secret[:], Role: uint32(token.Role), Csr: csr}
	if _, err := issuer.Enrol(q); lcfs.KindOf(err) != lcfs.VersionMismatch {
		t.Fatalf("the old client joins with %v", err)
	}
	q.Volumes = true
	mustGet(issuer.Enrol(q))
}
