package sim

import (
	"fmt"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// shared is what is known of a name that all mounts make and remove: what a call of any of them has
// returned, all others see.
type shared struct {
	calls int    // that have begun
	under int    // that have not ended
	known bool   // the last call had no other beside it
	there bool   // what it left
	by    *mount // who made it; if that one dies, its last changes may be lost
}

// contendForName makes or removes a name that others use too, and looks whether it had been there
// as it should.
func (s *simulation) contendForName(w *worker) error {
	name, create := fmt.Sprint("shared", w.rnd.IntN(2)), w.rnd.IntN(2) == 0
	s.mu.Lock()
	now := s.shared[name]
	if now == nil {
		now = &shared{}
		s.shared[name] = now
	}
	before := *now
	now.calls, now.under, now.known = now.calls+1, now.under+1, false
	s.mu.Unlock()

	var err error
	if create {
		_, err = w.mount.createInode(name, meta.TypeFile|0o644)
	} else {
		err = w.mount.Remove(name)
	}
	if kind := lcfs.KindOf(err); err != nil && kind != lcfs.Exist && kind != lcfs.NotFound {
		return err // it may yet take effect
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now.under--
	if before.under > 0 || now.calls > before.calls+1 {
		return nil // others had a part in it
	}
	if there := create == (err != nil); before.known && before.by.canFlush() && before.there != there {
		s.Errorf("%s finds %s there: %v; %s had left it otherwise", w.ip, name, there, before.by.ip)
	}
	now.known, now.there, now.by = true, create, w.mount
	return nil
}
