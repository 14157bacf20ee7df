package events

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

func withVolume(n lcfs.VolumeNumber, used int64) ClusterView {
	s := cluster(status.Alive)
	s.Volumes = []status.Volume{{Name: "hr", Number: n, Snapshots: true, Bytes: status.Quota{Used: used, Limit: 100}}}
	return s
}

func TestLifeOfVolume(t *testing.T) {
	l, leader := begin()
	before := maps.Clone(l.told)
	const created, destroyed = "volume hr was created, with a quota of 100 B", "volume hr was destroyed"
	expect(t, leader.see(withVolume(7, 0), time.Second), created)
	s := withVolume(7, 100)
	s.Mounts, s.Projects = []status.Mount{mount(lcfs.SessionID{1}, "a:/hr")}, []status.Project{films(0)}
	s.Mounts[0].Volume, s.Projects[0].Volume = "hr", "hr"
	s.MountEventsOf = map[lcfs.VolumeNumber]status.MountEvents{
		7: {LostChanges: map[string]status.LostChanges{"a:/hr": {At: 1, Changes: 2}}}}
	expect(t, leader.see(s, time.Second), "volume hr is full: it uses 100 B of 100 B", "in volume hr, a:/hr was mounted",
		"in volume hr, a:/hr had to undo 2 changes: what they were is in lost+found",
		"in volume hr, "+filmsName+"was created, with a quota of 100 B")
	leader = l.lead(leader.now)
	expect(t, leader.see(s, time.Second))
	expect(t, leader.see(withVolume(8, 0), time.Second), destroyed, created)
	expect(t, leader.see(cluster(status.Alive), time.Second), destroyed)
	if !maps.Equal(l.told, before) {
		t.Errorf("the state keeps %q", l.told)
	}
	for _, e := range l.events[1:] {
		if !IsAboutFurtherVolume(&e) || e.Object != "hr" {
			t.Errorf("%+v is not the volume's", e)
		}
	}
}

// TestGuestsCrowdOutNoEvents has a guest mount on many machines.
func TestGuestsCrowdOutNoEvents(t *testing.T) {
	l, leader := begin()
	before, s := maps.Clone(l.told), withVolume(7, 0)
	for i := range 200 {
		s.Mounts = append(s.Mounts, mount(lcfs.SessionID{byte(i)}, fmt.Sprint("host", i, ":/hr")))
		s.Mounts[i].Volume = "hr"
	}
	leader.see(s, time.Second)
	s.Mounts = []status.Mount{mount(lcfs.SessionID{0, 1}, "host1:/data")}
	expect(t, leader.see(s, time.Second), "host1:/data was mounted")
	expect(t, leader.see(cluster(status.Alive), time.Second), "host1:/data was unmounted", "volume hr was destroyed")
	if !maps.Equal(l.told, before) {
		t.Errorf("the state keeps %q", l.told)
	}
}

// TestHealthNamesNoVolume: chunkservers and the first volume's clients get the events on health.
func TestHealthNamesNoVolume(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	s.Health = status.Degraded
	s.Reasons = []status.Reason{{Health: status.Degraded, Volume: "hr", What: "the snapshot hr/layoffs is damaged"}}
	leader.see(s, time.Second)
	expect(t, leader.see(s, stays), "the cluster is DEGRADED: a further volume has a fault")
}
