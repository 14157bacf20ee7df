package master

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// getsReplicaOn reports whether any of some new chunks gets a replica on a server. Each must get
// two.
func (f *fakeMount) getsReplicaOn(server string) bool {
	f.t.Helper()
	for range 30 {
		d := f.openChunk()
		if d.Kind != 0 || len(d.GetResult().Rows.Chunks[0].Replicas) != 2 {
			f.t.Fatalf("a chunk without two replicas: %v", d)
		}
		row := d.GetResult().Rows.Chunks[0]
		f.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id}}})
		if slices.ContainsFunc(row.Replicas, func(r *wire.Replica) bool { return r.Server == server }) {
			return true
		}
	}
	return false
}

// TestUnreachedServer: the reports of a mount and of one server only show in the status. The
// reports of two servers send new chunks elsewhere, as long as that costs no replica.
func TestUnreachedServer(t *testing.T) { inVirtualTime(t, testUnreachedServer) }

func testUnreachedServer(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	var up atomic.Bool
	up.Store(true)
	var servers []*fakeServer
	for i := range 3 {
		s := prepareServer(t, m, fmt.Sprint("cs-", i))
		s.dataPort(m.CID(), &up)
		s.attach(m, 1)
		servers = append(servers, s)
	}
	report := func(server int, unreached ...string) {
		servers[server].usage.Store(&wire.Usage{Capacity: 10 << 30, Free: 9 << 30, Unreached: unreached})
	}
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	lies := append([]string{"cs-0", "cs-0", "nobody", strings.Repeat("x", 1<<16)}, make([]string, 1000)...)
	await := func(byServers, byMounts int) (s *status.Cluster) {
		t.Helper()
		harness.Await(t, "the reports in the status", func() bool {
			f.say(&wire.Up{Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{Unreached: lies}}})
			s = m.leading.Load().reporter.Status()
			u := s.Chunkservers[0].Unreached
			return u != nil && u.Servers == byServers && u.Mounts == byMounts
		})
		return s
	}

	report(1, "cs-0")
	s := await(1, 1)
	if r := s.Reasons[0]; s.Health != status.Degraded || r.Server != "cs-0" || s.Chunkservers[0].State != status.Alive ||
		!strings.Contains(r.What, "but cs-1 and the mount here:/mnt/test cannot connect") {
		t.Errorf("%s, cs-0 is %s: %+v", s.Health, s.Chunkservers[0].State, s.Reasons)
	}
	if !f.getsReplicaOn("cs-0") {
		t.Error("a mount and one server keep chunks away from cs-0")
	}

	lies = nil
	report(2, "cs-0")
	await(2, 0)
	if f.getsReplicaOn("cs-0") {
		t.Error("cs-0 gets chunks, although two servers cannot connect to it")
	}
	servers[2].usage.Store(&wire.Usage{Capacity: 10 << 30, Unreached: []string{"cs-0"}}) // full
	harness.Await(t, "chunks to use cs-0 for lack of others", func() bool { return f.getsReplicaOn("cs-0") })

	// A mount that keeps failing on cs-0 gets rid of it, as of any other server. Only the full
	// server is then left for the second replica.
	for trials := 0; ; trials++ {
		d := f.openChunk("cs-0")
		if d.Kind != 0 {
			break
		}
		row := d.GetResult().Rows.Chunks[0]
		if trials > placement.MaxFailures {
			t.Fatal("the mount gets cs-0 for ever")
		}
		f.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id,
			Suspects: []string{"cs-0"}}}})
	}
	harness.Await(t, "the hope for room to end", func() bool { return f.openChunk("cs-0").Kind == uint32(lcfs.NoSpace) })
}

// TestClosedPortOutlastsLeader: a new leader does not call the cluster healthy before it has judged
// a port that was closed.
func TestClosedPortOutlastsLeader(t *testing.T) { inVirtualTime(t, testClosedPortOutlastsLeader) }

func testClosedPortOutlastsLeader(t *testing.T) {
	c := testConfig(t)
	c.Replicas = 1
	m, stop := startNew(t, c)
	var up atomic.Bool
	s := prepareServer(t, m, "cs-0")
	s.dataPort(m.CID(), &up)
	s.attach(m, 1)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	harness.Await(t, "the closed port to be recorded", func() (closed bool) {
		f.say(&wire.Up{Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{Unreached: []string{"cs-0"}}}})
		m.self.State.View(func(v *state.View) { closed = events.PortWasClosed(v, "cs-0") })
		return closed
	})
	stop()
	m, _ = start(t, c)
	reporter := m.leading.Load().reporter
	s.attach(m, 1)
	got := reporter.Status()
	if !strings.Contains(fmt.Sprint(got.Reasons), "cs-0 could not be reached") {
		t.Errorf("the new leader says %s: %+v", got.Health, got.Reasons)
	}
	harness.Await(t, "the next check", func() bool { return reporter.Status().Health == status.Healthy })
}
