package events

import (
	"strings"

	"lcfs/internal/status"
)

// groupByServer returns the recorded subjects "KIND SERVER DIR" by their servers.
func (f *facts) groupByServer(kind string) map[string][]string {
	groups := map[string][]string{}
	for _, subject := range f.recordedSubjects(kind) {
		server, _, _ := strings.Cut(strings.TrimPrefix(subject, kind+" "), " ")
		groups[server] = append(groups[server], subject)
	}
	return groups
}

func (f *facts) addFailedDisks(s *status.Chunkserver) {
	kind, sick := "disk "+string(s.ID), map[string]bool{}
	for _, d := range s.Sick {
		subject := kind + " " + d.Dir
		fact := fact{subject: subject, value: "resting",
			event: newEvent("disk-resting", s.ID, d.Dir, "disk %s of %s gets nothing new: %s", d.Dir, s.ID, d.Why)}
		if sick[subject] = true; d.Failed {
			fact.value = "failed"
			fact.event = newEvent("disk-failed", s.ID, d.Dir, "disk %s of %s has failed: %s", d.Dir, s.ID, d.Why)
		}
		f.list = append(f.list, fact)
	}
	for _, subject := range f.disks[string(s.ID)] {
		if dir := strings.TrimPrefix(subject, kind+" "); !sick[subject] {
			f.list = append(f.list, fact{subject: subject,
				event: newEvent("disk-back", s.ID, dir, "disk %s of %s works again, or has been taken out", dir, s.ID)})
		}
	}
}

// addDamagingDisks adds the disks on which a server has lately found damaged replicas. The end of
// that is no event, as it does not prove that the disk is sound.
func (f *facts) addDamagingDisks(s *status.Chunkserver) {
	found := map[string]bool{}
	for _, d := range s.Warnings {
		if subject := "damage " + string(s.ID) + " " + d.Dir; d.Damaged > 0 {
			found[subject] = true
			f.list = append(f.list, fact{subject: subject, value: "found",
				event: newEvent("disk-damage", s.ID, d.Dir, "disk %s of %s has damaged replicas", d.Dir, s.ID)})
		}
	}
	for _, subject := range f.damaging[string(s.ID)] {
		if !found[subject] {
			f.list = append(f.list, fact{subject: subject})
		}
	}
}
