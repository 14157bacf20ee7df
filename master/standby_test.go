package master

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// startOnOwnMachines starts a master on each of the machines 10.0.0.1 and following.
func startOnOwnMachines(t *testing.T, areStandby ...bool) (all []*Master) {
	for i, isStandby := range areStandby {
		c, host := testConfig(t), memnet.Links(t).NewHost(fmt.Sprint("10.0.0.", i+1))
		c.ID, c.Standby = lcfs.ServerID(fmt.Sprint("master-", i+1)), isStandby
		c.Network, c.Listen, c.HTTP, c.CatchUp = host.Network(), host.Name()+":9400", "", time.Second
		if i == 0 {
			mustRestore(t, Init(t.Context(), c))
		} else {
			mustRestore(t, Join(t.Context(), c, mustGet(all[0].CreateToken(lcfs.RoleMaster, time.Minute))))
		}
		m, _ := start(t, c)
		all = append(all, m)
		harness.Await(t, "a vote", func() bool { return all[0].self.Votes(m.self.Node.Peer()) })
	}
	return all
}

// TestStandbyHandsLeadBack: a standby gives the lead back each time, but not to another standby.
// The question for a successor does not wait for a leader that has just gone silent.
func TestStandbyHandsLeadBack(t *testing.T) { inVirtualTime(t, testStandbyHandsLeadBack) }

func testStandbyHandsLeadBack(t *testing.T) {
	all := startOnOwnMachines(t, false, true, true)
	wantLeadBack := func(within time.Duration) {
		t.Helper()
		time.Sleep(within)
		if all[0].leading.Load() == nil {
			t.Fatal("a standby keeps the lead")
		}
	}
	for range 6 {
		mustRestore(t, all[0].self.Node.HandLeadTo(all[2].self.Node.Peer()))
		wantLeadBack(2 * time.Second)
	}

	memnet.Links(t).Cut("10.0.0.1", "10.0.0.2", "10.0.0.3")
	began := time.Now()
	if all[1].self.FindSuccessor(t.Context()) != nil || time.Since(began) > time.Second {
		t.Error("the question for a successor delays the next term")
	}
	l := awaitLeading(t, all[1:]...)
	time.Sleep(10 * time.Second)
	if l.term.Over() {
		t.Error("the standbys pass the lead around")
	}
	memnet.Links(t).EndCuts()
	wantLeadBack(15 * time.Second)
}

// TestMasterFallsBehind: a master that stores changes, but too slowly, makes the status call.
func TestMasterFallsBehind(t *testing.T) { inVirtualTime(t, testMasterFallsBehind) }

func testMasterFallsBehind(t *testing.T) {
	all := startOnOwnMachines(t, false, false, true)
	reporter := all[0].leading.Load().reporter
	change := func(count int) {
		var waits []func() error
		for i := range count {
			waits = append(waits, reporter.Term.Submit(state.SetHost("other", fmt.Sprint(i))))
		}
		for _, wait := range waits {
			mustRestore(t, wait())
		}
	}
	memnet.Links(t).Delay("10.0.0.3", 200*time.Millisecond)
	change(2000)
	time.Sleep(2 * time.Second)
	if lag, _ := all[0].self.MeasureLag("master-3"); lag > 0 {
		t.Errorf("five round trips after many small changes, the standby is %v behind", lag)
	}

	memnet.Links(t).Delay("10.0.0.3", 2*time.Second)
	change(13_000) // four messages
	harness.Await(t, "a reason", func() bool { return hasReasonWith(reporter.Status(), "behind the leader") })
	if s := reporter.Status(); *s.Masters[1].Behind > 1 || *s.Masters[2].Behind < 10 {
		t.Errorf("the masters are %v and %v s behind", *s.Masters[1].Behind, *s.Masters[2].Behind)
	}
	memnet.Links(t).EndDelays()
	harness.Await(t, "the standby to catch up", func() bool { return *reporter.Status().Masters[2].Behind == 0 })
}

// TestCostOfFire: the status counts what each zone lacks, also while no zone can take these chunks.
func TestCostOfFire(t *testing.T) { inVirtualTime(t, testCostOfFire) }

func testCostOfFire(t *testing.T) {
	w := newCheckedCluster(t, 0, 2, func(c *Config) { c.Zone, c.Standby = "home", true })
	for _, zone := range []string{"office", "home"} {
		w.addToZone(zone, filepath.Join(t.TempDir(), "a"))
	}
	l := w.m.leading.Load()
	const length = lcfs.ChunkHeaderSize + 1000 + lcfs.BlockOverhead
	want := func(lost uint64, calls bool) {
		t.Helper()
		time.Sleep(10 * time.Second) // for another count
		var s *status.Cluster
		harness.Await(t, fmt.Sprint("a cost of ", lost), func() bool {
			s = l.reporter.Status()
			home, office := s.Zones[0].Exposure, s.Zones[1].Exposure
			return home != nil && home.Lacks+office.Lacks == lost
		})
		home, office := s.Zones[0].Exposure, s.Zones[1].Exposure
		if home.Lacks != office.LostWithZone || office.Lacks != home.LostWithZone {
			t.Errorf("home has %+v, and office %+v", home, office)
		}
		if hasReasonWith(s, "zone home has a standby, but lacks") != calls {
			t.Errorf("the reasons are %+v", s.Reasons)
		}
	}
	harness.Await(t, "both servers", func() bool { return len(l.replicas.Candidates()) == 2 })
	w.write(1000, true)
	want(0, false)
	w.stopServer(1)
	want(length, true)
	w.start(1)
	want(0, false)

	mustRestore(t, l.admin.ChangeSettings(map[string]string{"replicas": "1"}))
	want(length, false)
}
