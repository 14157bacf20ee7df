package placement

import (
	"sync"
	"time"

	"lcfs/pkg/lcfs"
)

// MaxFailures is the number of failures in a row after which a mount's chunks shun a server, even
// though the server answers.
const MaxFailures = 3

const doubtsLife = time.Minute // failures are forgotten after this time without another

// Doubts counts how often each server has failed one mount. The zero value is empty. It is safe for
// concurrent use.
type Doubts struct {
	mu sync.Mutex
	of map[lcfs.ServerID]failures
}

type failures struct {
	count int
	last  time.Time
}

// Failed records that a chunk failed on a server. The failure counts only if the chunk has changed
// since the server's previous failure, so many chunks that fail at once count once.
func (d *Doubts) Failed(now time.Time, id lcfs.ServerID, changed time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.of[id]
	if f.count > 0 && changed.Before(f.last) {
		return
	}
	if now.Sub(f.last) > doubtsLife {
		f.count = 0
	}
	if d.of == nil {
		d.of = map[lcfs.ServerID]failures{}
	}
	d.of[id] = failures{f.count + 1, now}
}

// Worked records that a server has stored bytes of the mount, which ends its row of failures.
func (d *Doubts) Worked(id lcfs.ServerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.of, id)
}

// Shun reports whether a server has failed so often that it is left out for a while.
func (d *Doubts) Shun(now time.Time, id lcfs.ServerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.of[id]
	return f.count >= MaxFailures && now.Sub(f.last) <= doubtsLife
}
