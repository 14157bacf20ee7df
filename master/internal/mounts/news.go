package mounts

import (
	"maps"

	"lcfs/master/internal/state"
	"lcfs/pkg/wire"
)

const (
	maxNews    = 1000 // most events of each kind
	removedKey = "its key does not open the volume any more"
)

// MountEvents holds the events of mounts that this leader knows and that people should see.
type MountEvents struct {
	Ended  map[string]string // by session: why the masters ended it
	Undone map[string]Undone // by HOST:PATH: the latest undo
}

// Undone says that a mount had to undo changes, and saved them in lost+found.
type Undone struct {
	At      int64 // by the clock of the mount
	Changes uint32
}

// MountEvents returns a copy of the events.
func (all *Mounts) MountEvents() MountEvents {
	all.mu.Lock()
	defer all.mu.Unlock()
	return MountEvents{maps.Clone(all.news.Ended), maps.Clone(all.news.Undone)}
}

// keep adds an event. If the map is full, keep first drops all earlier events.
func keep[V any](news map[string]V, key string, v V) {
	if len(news) >= maxNews {
		clear(news)
	}
	news[key] = v
}

// tellUndone records a new undo. The mount reports its latest undo in every keep-alive.
func (t *mountStream) tellUndone(k *wire.KeepAlive) {
	if k.Undone == t.told.Load().GetUndone() {
		return
	}
	var s state.Session
	t.term.View(func(v *state.View) { s, _ = v.Session(t.sid) })
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	keep(t.all.news.Undone, s.Place(), Undone{k.Undone, k.Changes})
}
