package mounts

import (
	"maps"

	"lcfs/master/internal/state"
	"lcfs/pkg/wire"
)

const (
	maxNews    = 1000 // of each kind
	removedKey = "its key does not open the volume any more"
)

// News is what people should hear of mounts, as far as this leader knows it.
type MountEvents struct {
	Ended  map[string]string // by session: why the masters ended it, not the mount
	Undone map[string]Undone // by HOST:PATH, the last
}

// Undone says that a mount had to undo changes, which are in lost+found.
type Undone struct {
	At      int64 // by the clock of the mount
	Changes uint32
}

// News returns what there is.
func (all *Mounts) MountEvents() MountEvents {
	all.mu.Lock()
	defer all.mu.Unlock()
	return MountEvents{maps.Clone(all.news.Ended), maps.Clone(all.news.Undone)}
}

// keep notes one more, and forgets all before if they are too many.
func keep[V any](news map[string]V, key string, v V) {
	if len(news) >= maxNews {
		clear(news)
	}
	news[key] = v
}

// tellUndone notes what the mount says of it in every keep-alive.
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
