package events

import (
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

func watcherSubject(id lcfs.ServerID) string { return "watcher " + string(id) }

// RecallWatcher returns the recorded state of the watcher on a server's machine: status.Watching,
// status.Silent, or "" if the machine has none.
func RecallWatcher(v *state.View, id lcfs.ServerID) string { return v.LastReport(watcherSubject(id)) }

// addWatchers adds the watchers of 'lcfs notify', so that later leaders miss them, too.
func (f *facts) addWatchers() {
	there := map[string]bool{}
	for _, w := range f.Watchers {
		if !w.IsRemembered {
			continue
		}
		fact := fact{subject: watcherSubject(w.Server), value: status.Watching}
		there[fact.subject] = true
		switch {
		case w.State == status.Silent:
			fact.value, fact.after = status.Silent, time.Minute // its machine may have just started
			fact.event = newEvent("watcher-silent", w.Server, "", "the watcher of %s does not run", w.Server)
		case f.known[fact.subject] == status.Silent:
			fact.event = newEvent("watcher-back", w.Server, "", "the watcher of %s runs again", w.Server)
		}
		f.list = append(f.list, fact)
	}
	for _, subject := range f.recordedSubjects("watcher") {
		if !there[subject] {
			f.list = append(f.list, fact{subject: subject})
		}
	}
}
