package events

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

func withProjects(all ...status.Project) ClusterView {
	s := cluster(status.Alive)
	s.Projects = all
	return s
}

// films has a quota of 100 bytes.
func films(used int64) status.Project {
	return status.Project{ID: 0xa1, Label: "films", Snapshots: true, Bytes: status.Quota{Used: used, Limit: 100}}
}

const filmsName = `project 0000000000a1 "films" `

// TestProjectFills tells of each mark once, whoever leads, and not of a use that wavers around it.
func TestProjectFills(t *testing.T) {
	l, leader := begin()
	before := maps.Clone(l.told)
	for _, step := range []struct {
		used       int64
		lasts      time.Duration
		kind, text string
	}{
		{79, stays, "project-created", "was created, with a quota of 100 B"},
		{80, 0, "quota-80", "is 80 % full: it uses 80 B of 100 B"},
		{78, stays, "", ""},
		{94, stays, "", ""},
		{10, stays / 2, "", ""},
		{95, 0, "quota-95", "is 95 % full: it uses 95 B of 100 B"},
		{99, stays, "", ""},
		{100, 0, "quota-full", "is full: it uses 100 B of 100 B"},
		{98, stays, "", ""},
		{93, stays, "quota-eased", "has more room again: it uses 93 B of 100 B"},
		{95, stays, "", ""},
		{77, stays, "quota-eased", "has more room again: it uses 77 B of 100 B"},
		{79, stays, "", ""},
		{120, 0, "quota-full", "is full: it uses 120 B of 100 B"},
	} {
		leader = l.lead(leader.now)
		s := withProjects(films(step.used))
		told := append(leader.see(s, time.Hour), leader.see(s, step.lasts)...)
		if step.kind == "" {
			expect(t, told)
			continue
		}
		expect(t, told, filmsName+step.text)
		if e := l.events[len(l.events)-1]; e.Kind != step.kind || e.Object != "0000000000a1" {
			t.Errorf("at %d bytes the event is %v, want the kind %s", step.used, e, step.kind)
		}
	}
	expect(t, l.lead(leader.now).see(withProjects(), time.Hour), filmsName+"was deleted")
	if !maps.Equal(l.told, before) {
		t.Errorf("the state has %q, and had %q before the project", l.told, before)
	}
}

// TestProjectChanges tells of quotas and snapshots, but not of labels. Files have their own marks.
func TestProjectChanges(t *testing.T) {
	_, leader := begin()
	p := status.Project{ID: 0xa1, Snapshots: true, Files: status.Quota{Used: 10}}
	expect(t, leader.see(withProjects(p), time.Hour), "project 0000000000a1 was created, with no quota")
	p.Label = "films"
	expect(t, leader.see(withProjects(p), time.Hour))
	p.Bytes, p.Files.Limit = status.Quota{Used: 900, Limit: 1024}, 10
	expect(t, leader.see(withProjects(p), time.Hour),
		filmsName+"has a quota of 1 KiB and 10 files now, and had no quota",
		filmsName+"is 87 % full: it uses 900 B of 1 KiB", filmsName+"is full: it uses 10 files of 10 files")
	p.Files.Limit = 0
	expect(t, leader.see(withProjects(p), time.Hour),
		filmsName+"has a quota of 1 KiB now, and had a quota of 1 KiB and 10 files")
	expect(t, leader.see(withProjects(p), stays), filmsName+"has more room again: it uses 10 files, without a limit")
	p.Snapshots = false
	expect(t, leader.see(withProjects(p), time.Hour), "new snapshots leave "+filmsName+"out")
	expect(t, leader.see(withProjects(p), time.Hour))
	p.Snapshots = true
	expect(t, leader.see(withProjects(p), time.Hour), "new snapshots include "+filmsName+"again")
}

// TestProjectFlaps: a project that is filled and emptied all day does not hold up the events of
// another one.
func TestProjectFlaps(t *testing.T) {
	l, leader := begin()
	other := status.Project{ID: 0xb2, Snapshots: true, Bytes: status.Quota{Limit: 100}}
	for i := range int64(24 * 60) {
		s := withProjects(films(100*(i%2)), other)
		leader.see(s, time.Minute-stays)
		leader.see(s, stays)
	}
	if n := len(l.events); n > 100 {
		t.Errorf("%d events in a day", n)
	}
	other.Bytes.Used = 100
	expect(t, leader.see(withProjects(films(100), other), time.Second),
		"project 0000000000b2 is full: it uses 100 B of 100 B")
}

// TestManyProjects creates, fills and deletes as many projects as there can be, while most of their
// events wait. No row stays behind.
func TestManyProjects(t *testing.T) {
	l, leader := begin()
	before := maps.Clone(l.told)
	all := make([]status.Project, lcfs.MaxProjects)
	for i := range all {
		all[i] = films(100)
		all[i].ID, all[i].Label, all[i].Snapshots = lcfs.ProjectID(i+1), fmt.Sprint("label ", i), false
	}
	leader.see(withProjects(all...), time.Second)
	leader.see(withProjects(), time.Second)
	told := leader.see(withProjects(), time.Hour)
	if len(told) != 2 || !strings.Contains(told[0], "is full") || !strings.Contains(told[1], "was deleted (the last") {
		t.Errorf("the last events are %q", told)
	}
	if n := len(l.events); n > 210 {
		t.Errorf("%d events", n)
	}
	if !maps.Equal(l.told, before) {
		t.Errorf("the state has %d values, and had %d before the projects", len(l.told), len(before))
	}
}
