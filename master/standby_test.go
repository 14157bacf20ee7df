package master

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// startOnOwnMachines starts a master on each of the machines 10.0.0.1 and following.
func startOnOwnMachines(t *testing.T, areStandby ...bool) (all []*Master) {
	for i, isStandby := range areStandby {
		c, host := testConfig(t), memnet.Links(t).NewHost(fmt.Sprint("10.0.0.", i+1))
		c.ID, c.Standby, c.Fault = lcfs.ServerID(fmt.Sprint("master-", i+1)), isStandby, new(fault.Set)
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
	if lag, _ := all[0].self.MeasureLag("master-3"); lag >= 2*time.Second {
		t.Errorf("five round trips after many small changes, the standby is %v behind", lag)
	}

	memnet.Links(t).EndDelays()
	blockNextSync := func() (reached <-chan struct{}, release func()) {
		const point = "consensus.log.sync"
		return all[2].cfg.Fault.Block(point, all[2].cfg.Fault.Hits(point)+1)
	}
	reached, releaseFirst := blockNextSync()
	change(1)
	<-reached
	change(1)
	time.Sleep(6 * time.Second)
	_, releaseSecond := blockNextSync()
	releaseFirst()
	time.Sleep(6 * time.Second)
	s := reporter.Status()
	releaseSecond()
	if *s.Masters[1].Behind > 1 || !hasReasonWith(s, "master-3 is 12s behind the leader") {
		t.Errorf("master-2 is %v s behind, and the reasons are %+v", *s.Masters[1].Behind, s.Reasons)
	}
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

// thinConn sends 512 kbit/s, and shares that rate with no other connection.
type thinConn struct{ net.Conn }

func (c thinConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / (64 << 10))
	return c.Conn.Write(p)
}

// TestMasterCatchesUpOverThinLine: the backlog does not pass the line within one timeout.
func TestMasterCatchesUpOverThinLine(t *testing.T) { inVirtualTime(t, testMasterCatchesUpOverThinLine) }

func testMasterCatchesUpOverThinLine(t *testing.T) {
	_, configs, stops, _ := threeMasters(t)
	for _, stop := range slices.Backward(stops) {
		stop()
	}
	for i := range configs[:2] {
		configs[i].Network.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := memnet.Of(t).Dial(ctx, addr)
			if err == nil && addr == configs[2].Listen {
				conn = thinConn{conn}
			}
			return conn, err
		}
	}
	near := make([]*Master, 2)
	var starting sync.WaitGroup
	for i := range near {
		starting.Go(func() { near[i], _ = start(t, configs[i]) })
	}
	starting.Wait()
	f := newMount(t, awaitLeading(t, near...).m)
	f.connect(&wire.Hello{})
	for range 30 {
		f.addName(1, 50_000)
	}
	writeMarker(t, "last", near...)
	far, _ := start(t, configs[2])
	harness.Await(t, "the far master to catch up", func() bool {
		lag, isKnown := awaitLeading(t, near...).m.self.MeasureLag(far.self.ID)
		return isKnown && lag == 0 && hasMarker(far, "last")
	})
}
