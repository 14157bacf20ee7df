package master

import (
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// supportsCommand reports whether the log may have a command. An older master would stop at a
// command that it does not know, so the leader asks all masters first, until each has answered
// once.
func (l *leader) supportsCommand(cmd state.Command) (yes bool) {
	var others []string
	var known uint8
	l.term.View(func(v *state.View) {
		yes, known = v.SupportsCommand(cmd), v.CommandLevel()
		for _, s := range v.Servers() {
			if s.Role == lcfs.RoleMaster && s.ID != l.term.ID && s.State != state.ServerLeft &&
				s.State != state.ServerEnrolled {
				others = append(others, s.Addr)
			}
		}
	})
	if yes || !l.asking.TryLock() {
		return yes
	}
	defer l.asking.Unlock()
	all := state.Newest
	for _, addr := range others {
		r, err := l.m.self.Ask(l.term.Context(), addr)
		if all = min(all, uint8(r.GetNewest())); err != nil || all <= known {
			l.log.Debug("a master is older, or does not answer", "addr", addr, "err", err)
			return false
		}
	}
	if _, err := l.term.Propose(&state.RaiseCommandLevel{Newest: all}); err != nil {
		return false
	}
	l.term.View(func(v *state.View) { yes = v.SupportsCommand(cmd) })
	return yes
}
