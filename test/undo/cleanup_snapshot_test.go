package undo

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const oldStamp = ".until-2020-01-01_00.00.00"

// newRecentTeam is newTeam with recent snapshots, and a scheduled one only once a day.
func newRecentTeam(t *testing.T) *team {
	m := newTeam(t, cluster.Config{Minute: 250 * time.Millisecond})
	m.MustRun(m, "snapshot", "schedule", "hourly=0", "daily=7", "recent=120")
	return m
}

type listedSnapshot struct {
	Name              string
	Taken, Expires    time.Time
	Recent, Scheduled bool
}

func (m *team) listSnapshots() (all []listedSnapshot) {
	m.must(json.Unmarshal(harness.Output(m, m.Command("snapshot", "list", "--all", "--json")), &all))
	return all
}

// awaitRecent returns a recent snapshot with all changes so far.
func (m *team) awaitRecent() (name string) {
	for _, mount := range m.mounts {
		m.MustRun(m, "sync", mount)
	}
	synced := time.Now()
	m.runScript("alice", "", "mkdir -p "+logDir+"; date +%N >"+logDir+"/tick") // an idle minute gets none
	m.MustRun(m, "sync", m.mounts["alice"])
	harness.Await(m, "a recent snapshot", func() bool {
		for _, s := range m.listSnapshots() {
			if s.Recent && s.Taken.After(synced) {
				name = s.Name
			}
		}
		return name != ""
	})
	return name
}

// expireRecent has the effect of a day on the recent snapshots.
func (m *team) expireRecent() {
	m.MustRun(m, "snapshot", "schedule", "recent=0")
	m.MustRun(m, "snapshot", "schedule", "recent=120")
}

// TestCleanUpNextDay begins at a recent snapshot. The printed clean-up must give the same verdicts
// once that has expired.
func TestCleanUpNextDay(t *testing.T) {
	m := newRecentTeam(t)
	for _, command := range []string{"undo --by laptop --since", "restore-files --exact --from"} {
		dir := command[:4]
		m.damageDir(dir, "put old 1", "put own 2; put good 2")
		m.runScript("bob", dir, "put other 2")
		base := m.awaitRecent()
		m.runScript("laptop", dir, "put old x; put own x; put other x; put new x")
		said := m.MustRun(m, append(strings.Fields(command), base, "--yes", m.path("laptop", dir))...)
		if strings.Contains(said, "--since "+base) {
			t.Errorf("the advice names the recent snapshot:\n%s", said)
		}
		const want = "remove damage laptop,remove damage laptop,remove damage laptop,spare only_copy bob"
		for _, flag := range []string{"--dry-run", "--yes"} {
			if got := strings.Join(m.listCleanUp(m.cleanUpCommand(said, flag)), ","); got != want {
				t.Errorf("the clean-up %s lists %s, after:\n%s", flag, got, said)
			}
			m.expireRecent()
		}
		m.expectWords(dir, "good=2 old=1 other=2 other~=x own=2")
	}
}

// TestHundredthCleanUp runs in a further volume, which has the fewest places for snapshots.
func TestHundredthCleanUp(t *testing.T) {
	m := newTeam(t, cluster.Config{Top: cluster.FurtherVolume})
	since := m.takeSnapshot()
	var last struct {
		Snapshot string
		Expires  time.Time
		Delete   string `json:"delete_command"`
	}
	args := []string{"clean-up", "--by", "creator", "--since", since, m.mounts["alice"]}
	for n := range 100 {
		m.runScript("alice", "", fmt.Sprintf("put f %d; mv f f%[1]d%s", n, oldStamp))
		if n == 0 {
			m.MustRun(m, append(args, "--dry-run")...)
		}
		m.must(json.Unmarshal(harness.Output(m, m.Command(append(args, "--yes", "--json")...)), &last))
	}
	m.MustRun(m, append(args, "--yes")...) // has nothing to remove
	if all := m.listSnapshots(); len(all) != 101 {
		t.Errorf("there are %d snapshots, want the base and one for each clean-up", len(all))
	}
	if days := time.Until(last.Expires).Hours() / 24; days < 6.9 || days > 7 {
		t.Errorf("the last snapshot expires in %f days", days)
	}
	if latest, err := os.Readlink(m.path("bob", ".snapshots/latest")); latest != since {
		t.Errorf("latest is %q; %v", latest, err)
	}
	m.expectWords("", "")
	m.MustRun(m, "restore-files", "--yes", m.path("alice", "f0"+oldStamp), m.path("alice", "f99"+oldStamp))
	m.expectWords("", "f0~=0 f99~=99")
	m.MustRun(m, strings.Fields(last.Delete)[1:]...)
}
