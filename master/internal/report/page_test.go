package report

import (
	"fmt"
	"testing"

	"lcfs/internal/status"
)

func TestGroupByMachine(t *testing.T) {
	s := &status.Cluster{
		Masters: []status.Master{{ID: "m1", Host: "n10", Addr: "10.0.0.1:1", Alive: true},
			{ID: "m2", Host: "n9", Addr: "10.0.0.2:1"}, {ID: "m3"}, {ID: "m4"}},
		Chunkservers: []status.Chunkserver{{ID: "c1", Addr: "10.0.0.1:2"},
			{ID: "c2", Host: "n9", Addr: "10.1.0.2:2", State: status.Dead}, {ID: "c3", Addr: "[fd00::3]:2"},
			{ID: "c4", Host: "clone", Addr: "10.0.0.4:2"}, {ID: "c5", Host: "clone", Addr: "10.0.0.5:2"},
			{ID: "c6", Host: "gone", State: status.Left}}}
	const want = "[{clone false [c4]} {clone false [c5]} {fd00::3 false [c3]} {m3 false [m3]} {m4 false [m4]} " +
		"{n9 true [m2 c2]} {n10 false [m1 c1]}]"
	if got := fmt.Sprint(groupByMachine(s)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestMergeDeaths: a machine that is down has one reason, but the warning of a last copy stays.
func TestMergeDeaths(t *testing.T) {
	for lost := range 2 {
		s := &status.Cluster{Chunks: status.Chunks{ByReplicas: []uint64{uint64(lost)}},
			Masters: []status.Master{{ID: "m1", Alive: true, Votes: true}, {ID: "m2", Alive: true, Votes: true},
				{ID: "m3", Host: "c", Addr: "10.0.0.3:1", Votes: true}},
			Chunkservers: []status.Chunkserver{{ID: "c3", Host: "c", Addr: "10.0.0.3:2", State: status.Dead}}}
		d := diagnosis{Cluster: s}
		s.Reasons = []status.Reason{d.describeDeadMaster(&s.Masters[2], status.AtRisk),
			d.describeDeadChunkserver(&s.Chunkservers[0])}
		got := mergeDeaths(s, groupByMachine(s))
		if len(got) != 1+lost || got[0].What != "machine c is down, and the cluster stops if another master fails" {
			t.Errorf("with %d lost chunks: %v", lost, got)
		}
	}
}

func TestMarkOldLeader(t *testing.T) {
	for reported, old := range map[string]bool{"": true, "0.4": false} {
		masters := []status.Master{{ID: "m1", Leader: true, Alive: true}, {ID: "m2", Alive: true}, {ID: "m3", Alive: true}}
		masters[0].Version = reported
		p := Page{Master: "m2", Status: status.Cluster{Masters: masters}}
		if p.markOldLeader("0.4"); p.OldLeader != old || masters[0].NeedsRestart != old || masters[2].NeedsRestart {
			t.Errorf("the leader reports %q: %+v", reported, p)
		}
	}
}
