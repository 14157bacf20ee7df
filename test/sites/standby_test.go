package sites

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/test/harness"
)

// A leader logs these messages. It serves only during its term.
const (
	electionWon = `msg="leading the masters"`
	termBegins  = "msg=leading "
	termEnds    = `msg="no longer leading"`
)

// TestSmallSync measures small synced writes in the office. No other test runs meanwhile.
func TestSmallSync(t *testing.T) {
	skipIfUnavailable(t)
	const roundTrip = 100 * time.Millisecond
	s := startSites(t, roundTrip)
	s.addMasters()
	for _, j := range []job{{Name: "append", Appends: true}, {Name: "new-file"}} {
		j.Count, j.Size, j.Pause = 200, small, 5*time.Millisecond
		var times []time.Duration
		for _, r := range s.desk.runJob(j) {
			times = append(times, r.Took)
		}
		t.Logf("%s: %d synced writes of %d bytes: %s", j.Name, j.Count, j.Size, describeTimes(times))
		checkGoal(t, j.Name+": the median", findMedian(times), roundTrip/2)
	}
	s.awaitSteadyState() // the second site has taken part
	s.desk.checkNoLoss()
}

// TestLeaderCrashes kills the leader under a writer. The dead master starts again only after the
// other master of the office has got the lead. In every second round that other master misses a
// change, so that only the standby can win the election.
func TestLeaderCrashes(t *testing.T) {
	skipIfUnavailable(t)
	t.Parallel()
	s := startSites(t, usualRoundTrip)
	s.addMasters()
	writer := s.desk.startJob(job{Name: "journal", Count: 10000, Size: 100, Appends: true, Pause: time.Second / 4})
	awaitWrite := func() {
		want := len(listRecords(writer)) + 2 // the first may have begun earlier
		harness.Await(t, "a synced write", func() bool { return len(listRecords(writer)) >= want })
	}
	standby, rounds := s.b.processes["master"], countRounds(t, 4)
	var leads, gaps []time.Duration
	leader, follower := s.awaitSteadyState()
	for round := range rounds {
		mustWin, earlier := round%2 == 1, measureTerms(standby)
		if mustWin {
			killProcesses(t, follower.processes["master"])
			awaitWrite()
		}
		crash := time.Now()
		killProcesses(t, leader.processes["master"])
		if mustWin {
			follower.startMaster()
		}
		harness.Await(t, "the lead to return to the office", func() bool {
			return isLeading(follower.processes["master"]) && !isLeading(standby)
		})
		gaps = append(gaps, time.Since(crash))
		awaitWrite()
		leader.startMaster().awaitReady()
		leader, follower = s.awaitSteadyState()
		if led := measureTerms(standby) - earlier; led > 0 {
			leads = append(leads, led)
		}
	}
	killProcesses(t, writer)
	if missing := s.desk.findMissing(listRecords(writer)); len(missing) > 0 {
		t.Errorf("synced writes are missing: %+v", missing)
	}
	s.desk.checkNoLoss()
	t.Logf("from a crash to a leader in the office: %s", describeTimes(gaps))
	t.Logf("the standby has led after %d of %d crashes: %v", len(leads), rounds, leads)
	checkGoal(t, "the standby's longest lead", slices.Max(append(leads, 0)), 10*time.Second)
}

func isLeading(master *process) bool {
	log := master.readLog()
	return strings.LastIndex(log, termBegins) > strings.LastIndex(log, termEnds)
}

// measureTerms adds up the finished terms in a master's log, each from its election.
func measureTerms(master *process) (sum time.Duration) {
	readTime := func(text string) time.Time {
		at, err := time.Parse("time="+time.RFC3339, strings.Fields(text)[0])
		must(master.t, err)
		return at
	}
	var began time.Time
	for text := range strings.Lines(master.readLog()) {
		if strings.Contains(text, electionWon) {
			began = readTime(text)
		} else if strings.Contains(text, termEnds) {
			sum += readTime(text).Sub(began)
		}
	}
	return sum
}
