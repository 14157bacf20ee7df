package master

import (
	"fmt"
	"slices"
	"testing"

	"lcfs/internal/status"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// attachFrom has a chunkserver name its machine to m, and die.
func attachFrom(t *testing.T, m *Master, id, host string) {
	t.Helper()
	conn, err := memnet.Of(t).DialMaster(m.Addr(), join(t, m, lcfs.RoleChunkserver, id))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := wire.NewControlClient(conn).Stream(t.Context())
	if err == nil {
		attach := &wire.Attach{Build: version.Current(), Boot: 1, Addr: "127.0.0.1:1", Host: host}
		err = stream.Send(&wire.Report{Body: &wire.Report_Attach{Attach: attach}})
	}
	if err == nil {
		_, err = stream.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestHostsOfTheDead checks that the status names the machines of dead servers: on the leader that
// knew them, on the next leader, and without a leader.
func TestHostsOfTheDead(t *testing.T) { inVirtualTime(t, testHostsOfTheDead) }

func testHostsOfTheDead(t *testing.T) {
	m, stop, masters := startThree(t, nil)
	attachFrom(t, m, "chunkserver-10", "b")
	attachFrom(t, m, "chunkserver-2", "c\x1b[2J")
	attachFrom(t, m, "chunkserver-3", "")
	here := " on " + status.ThisHost()
	want := []string{"master-1" + here, "master-2" + here, "master-3" + here,
		"chunkserver-2 on c??2J", "chunkserver-3", "chunkserver-10 on b"}
	names := func(s *status.Cluster) (all []string) {
		for _, m := range s.Masters {
			all = append(all, m.Name())
		}
		for _, c := range s.Chunkservers {
			all = append(all, c.Name())
		}
		return all
	}
	if got := names(m.leading.Load().reporter.Status()); !slices.Equal(got, want) {
		t.Errorf("the first leader lists %q", got)
	}
	harness.Await(t, "the names in the state of a follower", func() bool {
		return slices.Equal(names(report.WithoutLeader(t.Context(), masters["master-2"].self)), want)
	})
	stop()
	next := nextLeader(t, masters)
	if got := names(next.leading.Load().reporter.Status()); !slices.Equal(got, want) {
		t.Errorf("the next leader lists %q", got)
	}

	next.leading.Load().term.NoteHost("chunkserver-10", "d")
	harness.Await(t, "the new machine of a server", func() (yes bool) {
		next.self.State.View(func(v *state.View) { yes = v.Host("chunkserver-10") == "d" })
		return yes
	})
}

// TestSpaceAfterCopies has one large and two small chunkservers, and two replicas of each chunk.
func TestSpaceAfterCopies(t *testing.T) { inVirtualTime(t, testSpaceAfterCopies) }

func testSpaceAfterCopies(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	if s := m.leading.Load().reporter.Status().Space; s != nil {
		t.Errorf("without chunkservers the space is %+v", s)
	}
	const reserved = 2 * lcfs.MaxChunkSize // for compaction
	for i, free := range []uint64{100 << 30, 3 << 30, 4 << 30} {
		s := prepareServer(t, m, fmt.Sprint("chunkserver-", i))
		s.usage.Store(&wire.Usage{Capacity: 200 << 30, Free: free + reserved})
		s.attach(m, 1)
	}
	harness.Await(t, "7 GiB of space in the status", func() bool {
		s := m.leading.Load().reporter.Status().Space
		return s != nil && *s == status.Space{Free: 7 << 30, Replicas: 2}
	})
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
	if free, servers := got["lcfs_cluster_free_bytes"], got["lcfs_cluster_server_info"]; free != 7<<30 || servers != 4 {
		t.Errorf("the metrics have %v free bytes and %v servers", free, servers)
	}
}
