package term

import (
	"maps"
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// storeHostsEvery limits the commands that a server causes by naming ever new machines.
const storeHostsEvery = 500 * time.Millisecond

// hosts has the names of machines that servers have given in this term.
type hosts struct {
	mu       sync.Mutex
	byID     map[lcfs.ServerID]string
	unstored map[lcfs.ServerID]string // not yet compared with the state
}

// NoteHost takes the name that a server gives for its machine. StoreHosts puts the name into the
// state, so that later leaders can name the machine of a dead server. "" changes nothing.
func (t *Term) NoteHost(id lcfs.ServerID, host string) {
	h := &t.hosts
	h.mu.Lock()
	defer h.mu.Unlock()
	if host = status.CleanHost(host); host != "" && host != h.byID[id] {
		h.byID[id], h.unstored[id] = host, host
	}
}

// Hosts returns the names that NoteHost has got. The state may not have them yet.
func (t *Term) Hosts() map[lcfs.ServerID]string {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	return maps.Clone(t.hosts.byID)
}

// StoreHosts puts new names of machines into the state, until the term ends.
func (t *Term) StoreHosts() {
	h := &t.hosts
	for t.Pause(storeHostsEvery) {
		h.mu.Lock()
		unstored := maps.Clone(h.unstored)
		h.mu.Unlock()
		for id, host := range unstored {
			if err := t.storeHost(id, host); err != nil {
				t.Log.Debug("the name of a machine is not stored", "server", id, "err", err)
				break
			}
			h.mu.Lock()
			if h.unstored[id] == host {
				delete(h.unstored, id)
			}
			h.mu.Unlock()
		}
	}
}

func (t *Term) storeHost(id lcfs.ServerID, host string) (err error) {
	var stored string
	t.View(func(v *state.View) { stored = v.Host(id) })
	if stored != host {
		_, err = t.Propose(state.SetHost(id, host))
	}
	return err
}
