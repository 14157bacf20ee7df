package snapshots

import (
	"maps"
	"slices"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Taker says who asks for a manual snapshot. The zero value is an unknown client.
type Taker struct {
	IsOperator bool
	Client     string // the name in the client's certificate
}

// describe returns the taker's name for an event, or "" if it is unknown.
func (t Taker) describe(v *state.View) string {
	if t.IsOperator {
		return "the operator"
	}
	for _, m := range v.In(lcfs.VolumeOfClient(t.Client)).LastMounts() {
		if m.Client == t.Client {
			return t.Client + " on " + status.CleanHost(m.Host)
		}
	}
	return t.Client
}

// recordTaker notes who has taken a snapshot, and forgets the takers of freed snapshots. The caller
// holds m.requests.
func (m *Manager) recordTaker(s state.Snapshot, by Taker) {
	m.Term.View(func(v *state.View) {
		m.takers[s.Number] = by.describe(v)
		all := v.Snapshots()
		maps.DeleteFunc(m.takers, func(n uint64, _ string) bool {
			return !slices.ContainsFunc(all, func(s state.Snapshot) bool { return s.Number == n })
		})
	})
}

// Manual is a snapshot that stays until a person deletes it.
type Manual struct {
	Number uint64
	Name   string // qualified
	By     string // who has taken it; "" if that was before this term
}

// ListManual lists the manual snapshots. It waits for a request that is taking one, so that no
// snapshot appears before its taker.
func (m *Manager) ListManual() (all []Manual) {
	m.requests.Lock()
	defer m.requests.Unlock()
	m.Term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if s.IsManual() && !s.Going {
				all = append(all, Manual{s.Number, v.QualifiedName(s), m.takers[s.Number]})
			}
		}
	})
	return all
}
