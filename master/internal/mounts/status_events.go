package mounts

import (
	"maps"
	"strings"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxEvents  = 1000 // most events of each kind
	removedKey = "its key does not open the volume any more"
)

// MountEvents returns a copy of the events of each volume that has some.
func (vs *Volumes) MountEvents() map[lcfs.VolumeNumber]status.MountEvents {
	out := map[lcfs.VolumeNumber]status.MountEvents{}
	for _, all := range vs.list() {
		all.mu.Lock()
		if e := &all.events; len(e.Ended)+len(e.LostChanges)+len(e.LostPages)+len(e.LostFiles) > 0 {
			out[all.number] = status.MountEvents{Ended: maps.Clone(e.Ended), LostChanges: maps.Clone(e.LostChanges),
				LostPages: maps.Clone(e.LostPages), LostFiles: maps.Clone(e.LostFiles)}
		}
		all.mu.Unlock()
	}
	return out
}

func newMountEvents() status.MountEvents {
	return status.MountEvents{Ended: map[string]string{}, LostChanges: map[string]status.LostChanges{},
		LostPages: map[string]int64{}, LostFiles: map[string]int64{}}
}

// putEvent adds an event. If the map is full, it first drops all earlier events.
func putEvent[V any](events map[string]V, key string, v V) {
	if len(events) >= maxEvents {
		clear(events)
	}
	events[key] = v
}

// recordLosses records a new loss of each kind. The mount reports the latest of
// each in every keep-alive.
func (t *mountStream) recordLosses(k *wire.KeepAlive) {
	before := t.told.Load()
	lostChanges, lostPages := k.Undone != before.GetUndone(), k.LostPages != before.GetLostPages()
	lostFiles := k.LostFiles != before.GetLostFiles()
	if !lostChanges && !lostPages && !lostFiles {
		return
	}
	var s state.Session
	t.all.view(func(v *state.View) { s, _ = v.Session(t.sid) })
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if lostChanges {
		putEvent(t.all.events.LostChanges, s.Place(), status.LostChanges{At: k.Undone, Changes: k.Changes})
	}
	if lostPages {
		putEvent(t.all.events.LostPages, s.Place(), k.LostPages)
	}
	if lostFiles {
		putEvent(t.all.events.LostFiles, s.Place(), k.LostFiles)
	}
}

// recordTakeover stores the takeover that a mount reports in every keep-alive. The mount's clock
// read now when it sent the report.
func (t *mountStream) recordTakeover(report *wire.Takeover, now int64) {
	if report == nil {
		return
	}
	takeover := status.Takeover{At: time.Unix(0, report.At).UTC(), Count: report.Count, Crash: report.Crash,
		Why: strings.Clone(state.CleanText(report.Text))} // the copy lets go of a long text
	if time.Unix(0, now).Sub(takeover.At) < time.Hour {
		takeover.RecentCrashes = report.Crashes
	}
	all := t.all
	all.mu.Lock()
	defer all.mu.Unlock()
	// an older stream may be that of the previous process
	if known := all.takeovers[t.sid]; all.byID[t.sid] == t && (known == nil || *known != takeover) {
		all.takeovers[t.sid] = &takeover
		all.volumes.changes.Add(1)
	}
}
