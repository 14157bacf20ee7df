package chunkserver

import (
	"sync"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// fewPlaces is enough connections for a mount or a server to go on working.
const fewPlaces = 16

// connSlots counts the authenticated data connections, by the holders of their tickets. The last
// quarter is kept for holders that have few, so one holder cannot lock the others out.
type connSlots struct {
	most int

	mu    sync.Mutex
	taken int                  // guarded by mu
	of    map[ticketHolder]int // guarded by mu
}

// ticketHolder is a mount or a server. A mount chooses its session's id, and may choose that of a
// server.
type ticketHolder struct {
	role    lcfs.Role
	session lcfs.SessionID
}

func newConnSlots(most int) *connSlots { return &connSlots{most: most, of: map[ticketHolder]int{}} }

// acquire takes a place for a ticket's holder. Kind Limit.
func (p *connSlots) acquire(t pki.Ticket) error {
	who := ticketHolder{t.Role, t.Session}
	p.mu.Lock()
	defer p.mu.Unlock()
	if own := p.of[who]; p.taken >= p.most || p.taken >= p.most-p.most/4 && own >= fewPlaces {
		return lcfs.Errorf("accept connection", lcfs.Limit,
			"the chunkserver has %d connections already, %d of them from this peer", p.taken, own)
	}
	p.taken++
	p.of[who]++
	return nil
}

// release undoes a take.
func (p *connSlots) release(t pki.Ticket) {
	who := ticketHolder{t.Role, t.Session}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken--
	if p.of[who]--; p.of[who] == 0 {
		delete(p.of, who)
	}
}

func (p *connSlots) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.taken
}
