package sites

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/line"
)

const (
	mainZone, secondZone = "office", "home"

	usualRoundTrip = 30 * time.Millisecond
	lineRate       = 100e6
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func skipIfUnavailable(t *testing.T) {
	if why := cmp.Or(cluster.Unavailable(), line.Unavailable()); why != "" {
		t.Skip(why)
	}
}

func countRounds(t *testing.T, otherwise uint64) int {
	return int(harness.EnvNumber(t, "LCFS_TEST_FIRES", otherwise))
}

// checkGoal logs a time. Only a run of 20 rounds or more must meet the goal.
func checkGoal(t *testing.T, what string, took, goal time.Duration) {
	t.Helper()
	report := t.Logf
	if took > goal && countRounds(t, 0) >= 20 {
		report = t.Errorf
	}
	report("%s: %v; the goal is %v", what, roundTime(took), goal)
}

func roundTime(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

func findMedian(times []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)/2]
}

func describeTimes(times []time.Duration) string {
	return fmt.Sprintf("%v to %v, median %v", roundTime(slices.Min(times)), roundTime(slices.Max(times)),
		roundTime(findMedian(times)))
}

// sites is the cluster of the package comment.
type sites struct {
	t                       *testing.T
	dir                     string
	a1, a2, desk, b, laptop *machine

	officeToHome, deskToHome, laptopToOffice *line.Line // these have the delay
	laptopToHome                             *line.Line
}

// startSites starts the first master, all chunkservers and the desk's mount.
func startSites(t *testing.T, roundTrip time.Duration) *sites {
	dir, err := os.MkdirTemp("", "lcfs-sites-")
	must(t, err)
	// If the test is killed, its servers may write for another moment.
	harness.RunAtEnd(t, `rm -rf "$0" || { sleep 5 && rm -rf "$0"; }`, dir)
	s := &sites{t: t, dir: dir}
	office, home := s.addNetwork("10.88.1.1"), s.addNetwork("10.88.2.1")
	s.a1, s.a2 = s.addMachine("a1", mainZone, 1, office), s.addMachine("a2", mainZone, 2, office)
	s.b = s.addMachine("b", secondZone, 3, home)
	s.desk = s.addMachine("desk", mainZone, 0, s.addNetwork("10.88.1.2"))
	s.laptop = s.addMachine("laptop", secondZone, 0, s.addNetwork("10.88.2.2"))
	far := line.Shape{RoundTrip: roundTrip, Rate: lineRate}
	s.officeToHome, s.deskToHome = s.addLine(s.a1, s.b, far), s.addLine(s.desk, s.b, far)
	s.laptopToOffice, s.laptopToHome = s.addLine(s.laptop, s.a1, far), s.addLine(s.laptop, s.b, line.Shape{})
	s.addLine(s.desk, s.a1, line.Shape{})
	t.Cleanup(s.showLogsOfFailure)

	s.a1.startMaster("--init", "--id", s.a1.serverID("master")).awaitReady()
	for _, m := range []*machine{s.a1, s.a2, s.b} {
		m.startChunkserver("--join", s.createToken("chunkserver"), "--id", m.serverID("chunkserver")).awaitReady()
	}
	s.desk.startMount("--join", s.createToken("client")).awaitReady()
	return s
}

// addMasters comes after all other joins, which an election on a busy machine could fail.
func (s *sites) addMasters() {
	for _, m := range []*machine{s.a2, s.b} {
		m.startMaster("--join", s.createToken("master"), "--id", m.serverID("master")).awaitReady()
	}
	s.awaitSteadyState()
}

func (s *sites) addNetwork(address string) *line.Namespace {
	n, err := line.NewNamespace(address)
	must(s.t, err)
	s.t.Cleanup(func() { must(s.t, n.Close()) })
	return n
}

func (s *sites) addMachine(name, zone string, number int, network *line.Namespace) *machine {
	m := &machine{t: s.t, name: name, zone: zone, dir: filepath.Join(s.dir, name), number: number, network: network,
		processes: map[string]*process{}}
	must(s.t, errors.Join(os.MkdirAll(m.path("mnt"), 0o755), os.WriteFile(m.path("lcfs.toml"), nil, 0o644)))
	m.boot()
	return m
}

func (s *sites) addLine(from, to *machine, shape line.Shape) *line.Line {
	l, err := line.Join(from.network, to.network)
	must(s.t, err)
	s.t.Cleanup(func() { must(s.t, l.Close()) })
	l.SetShape(shape)
	return l
}

func (s *sites) showLogsOfFailure() {
	if !s.t.Failed() {
		return
	}
	const most = 3000
	logs, _ := filepath.Glob(filepath.Join(s.dir, "*", "*.log")) // a valid pattern
	for _, log := range logs {
		text, err := os.ReadFile(log)
		must(s.t, err)
		s.t.Logf("=== %s\n%s", log, text[max(0, len(text)-most):])
	}
}

func (s *sites) createToken(role string) string {
	return harness.Text(s.t, s.a1.admin("token", "create", "--role", role))
}

// awaitSteadyState waits until the cluster is healthy, the office leads, and all masters have the
// changes from before the call. It returns the machines of the office.
func (s *sites) awaitSteadyState() (leader, follower *machine) {
	s.t.Helper()
	began := time.Now()
	cluster.Wait(s.t, "a healthy cluster with its leader in the office", func() error {
		waited := time.Since(began).Seconds()
		out, err := s.a1.admin("status", "--json").Output()
		var c status.Cluster
		if err := errors.Join(err, json.Unmarshal(out, &c)); err != nil {
			return fmt.Errorf("%w: %+v", err, c.Reasons)
		}
		for _, m := range c.Masters {
			isCurrent := m.Leader || (m.Behind != nil && *m.Behind < waited)
			if !m.Votes || !isCurrent {
				return fmt.Errorf("%s has no vote, or is behind", m.ID)
			}
		}
		switch string(c.Leader()) {
		case s.a1.serverID("master"):
			leader, follower = s.a1, s.a2
		case s.a2.serverID("master"):
			leader, follower = s.a2, s.a1
		default:
			return fmt.Errorf("the leader is %q", c.Leader())
		}
		return nil
	})
	return leader, follower
}

// checkNoLoss fails the test if the machine's mount has lost a change or its session.
func (m *machine) checkNoLoss() {
	m.t.Helper()
	must(m.t, cluster.FindLoss(m.name, m.processes["mount"].readLog()))
}
