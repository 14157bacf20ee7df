package events

import (
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

const began = "events are kept from now on"

// newLeader returns the leader of a cluster that has recorded nothing yet.
func newLeader() *leader { return (&log{told: map[string]string{}}).lead(noon) }

// TestBeforeFirstRound checks that a snapshot or a fault becomes an event, once, even if it is
// older than the first round.
func TestBeforeFirstRound(t *testing.T) {
	for want, change := range map[string]func(*ClusterView){
		`the snapshot "early" was taken`: func(s *ClusterView) { s.Named = []Snapshot{{1, "early", ""}} },
		"chunkserver-1 is dead":          func(s *ClusterView) { s.Chunkservers[0].State = status.Dead },
		"disk /d of chunkserver-1 has failed: EIO": func(s *ClusterView) {
			s.Chunkservers[0].Reported = true
			s.Chunkservers[0].Sick = []status.SickDisk{{Dir: "/d", Failed: true, Why: "EIO"}}
		},
		"a:/mnt had to undo 1 change: what they were is in lost+found": func(s *ClusterView) {
			s.LostChanges = map[string]status.LostChanges{"a:/mnt": {At: noon.UnixNano(), Changes: 1}}
		},
		new(Lost).String(): func(s *ClusterView) { s.Incarnation, s.Lost = 2, &Lost{} },
	} {
		s, leader := cluster(status.Alive), newLeader()
		change(&s)
		expect(t, leader.see(s, 0), began, want)
		expect(t, leader.see(s, time.Minute))
		expect(t, leader.lead(leader.now).see(s, time.Minute))
	}
}

// TestFirstRoundListsNoMembers checks that the first round has no events for servers and mounts,
// which may have come or left long ago.
func TestFirstRoundListsNoMembers(t *testing.T) {
	s, leader := cluster(status.Alive), newLeader()
	s.Mounts = []status.Mount{mount(lcfs.SessionID{1}, "a:/mnt")}
	s.LeftMasters, s.ShutOut = []lcfs.ServerID{"master-2"}, []lcfs.ServerID{"client-1"}
	expect(t, leader.see(s, 0), began)
	expect(t, leader.see(s, time.Minute))
}

// TestFirstHealth checks that bad health in the first round is an event only if it lasts.
func TestFirstHealth(t *testing.T) {
	bad, good := cluster(status.Alive), cluster(status.Alive)
	bad.Health, bad.Reasons = status.Degraded, []status.Reason{{What: "a disk has failed"}}

	leader := newLeader()
	expect(t, leader.see(bad, 0), began)
	expect(t, leader.see(bad, stays), "the cluster is DEGRADED: a disk has failed")

	leader = newLeader()
	expect(t, leader.see(bad, 0), began)
	expect(t, leader.see(good, time.Second))
	expect(t, leader.see(good, stays))
}
