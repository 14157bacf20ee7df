package events

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	// Each subject of a further volume is this word, its number, and a subject as the first
	// volume has it. The volume's own quota has the subjects of a project with the id wholeVolume.
	volumeSubject = "volume "
	wholeVolume   = "whole"

	// The kinds of a further volume's events begin with one of these. Each has its own rate limit,
	// so the members can hide neither the first volume's events nor the operator's acts.
	aboutVolume  = "volume-"
	insideVolume = "inside-"
)

// IsAboutFurtherVolume reports whether only the operator may see an event.
func IsAboutFurtherVolume(e *state.Event) bool {
	return strings.HasPrefix(e.Kind, aboutVolume) || strings.HasPrefix(e.Kind, insideVolume)
}

// splitByVolume returns a function that gives the view with the clients, mounts and projects of one
// volume. The zero Volume is the first.
func (s *ClusterView) splitByVolume() func(*status.Volume) *ClusterView {
	var mounts map[string][]status.Mount
	if !s.sameMounts {
		mounts = status.GroupMounts(s.Mounts)
	}
	projects, shutOut := status.GroupProjects(s.Projects), map[lcfs.VolumeNumber][]lcfs.ServerID{}
	for _, id := range s.ShutOut {
		n := lcfs.VolumeOfClient(string(id))
		shutOut[n] = append(shutOut[n], id)
	}
	return func(v *status.Volume) *ClusterView {
		view, c := *s, *s.Cluster
		c.Mounts, c.Projects, c.ShutOut = mounts[v.Name], projects[v.Name], shutOut[v.Number]
		if view.Cluster = &c; v.Number != lcfs.FirstVolume {
			view.MountEvents = s.MountEventsOf[v.Number]
		}
		return &view
	}
}

// addVolumes adds the facts of each further volume, and ends all subjects of the destroyed ones.
// The endings come first, since a new volume may have the same name.
func (f *facts) addVolumes(viewOf func(*status.Volume) *ClusterView) {
	knownOf := map[string]map[string]string{} // by the volume's number
	for subject, value := range f.known {
		if rest, is := strings.CutPrefix(subject, volumeSubject); is {
			number, inner, _ := strings.Cut(rest, " ")
			if knownOf[number] == nil {
				knownOf[number] = map[string]string{}
			}
			knownOf[number][inner] = value
		}
	}
	var living []fact
	for i := range f.Volumes {
		if v := &f.Volumes[i]; !v.Destroyed {
			number := fmt.Sprint(v.Number)
			own := facts{ClusterView: viewOf(v), known: knownOf[number], now: f.now}
			own.addVolume(v)
			living = append(living, prefixSubjects(own.list, number)...)
			delete(knownOf, number)
		}
	}
	for _, number := range slices.Sorted(maps.Keys(knownOf)) {
		f.list = append(f.list, prefixSubjects(endVolume(knownOf[number], number), number)...)
	}
	f.list = append(f.list, living...)
}

func prefixSubjects(list []fact, number string) []fact {
	for i := range list {
		list[i].subject = volumeSubject + number + " " + list[i].subject
	}
	return list
}

// addVolume fills an empty list with the facts of the one volume that f sees.
func (f *facts) addVolume(v *status.Volume) {
	f.addRulesAndUse(&status.Project{Label: v.Name, Bytes: v.Bytes, Files: v.Files, Metadata: v.Metadata,
		Snapshots: v.Snapshots}, wholeVolume)
	f.addSuspension(v)
	whole := len(f.list)
	f.addClients()
	f.addProjects()
	for i := range f.list {
		e := &f.list[i].event
		if e.Text == "" {
			continue
		}
		act, byOperator := strings.CutPrefix(e.Kind, "project-")
		switch {
		case i >= whole:
			*e = newEvent(insideVolume+e.Kind, e.Server, v.Name, "in volume %s, %s", v.Name, e.Text)
		case byOperator:
			e.Kind, e.Object, f.list[i].membership = aboutVolume+act, v.Name, false
		default: // the use has passed a mark
			e.Kind, e.Object = insideVolume+aboutVolume+e.Kind, v.Name
		}
	}
}

func (f *facts) addSuspension(v *status.Volume) {
	fact := fact{subject: "suspended", event: newEvent("project-resumed", "", "", "volume %s was resumed", v.Name)}
	if !v.Suspended.IsZero() {
		fact.value, fact.event = "yes", newEvent("project-suspended", "", "", "volume %s was suspended", v.Name)
	}
	if fact.value != f.known[fact.subject] {
		f.list = append(f.list, fact)
	}
}

// endVolume returns the facts that delete the recorded subjects of a volume.
func endVolume(known map[string]string, number string) (list []fact) {
	for subject, value := range known {
		gone := fact{subject: subject}
		if _, name, _ := strings.Cut(value, "\n"); subject == projectSubject+wholeVolume {
			gone.ends = volumeSubject + number + " "
			gone.event = newEvent(aboutVolume+"destroyed", "", name, "volume %s was destroyed", name)
		}
		list = append(list, gone)
	}
	return list
}
