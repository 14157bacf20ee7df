package fusefs

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/tally"
	"lcfs/pkg/wait"
)

// No change may overtake the bytes of a closed file. But close(2) does not wait for its RELEASE, so
// a change must first know that the volume has heard of all earlier ones.

// burstPause is the time without a RELEASE after which a burst is over.
const burstPause = time.Millisecond

// closeOrder tracks the arrival of requests. A RELEASE counts as handled once the volume has heard
// of the close, and any other request at once.
type closeOrder struct {
	requestOrder
	releases atomic.Uint64
	// surplus rises with each RELEASE and falls with each other request. It is high while a process
	// with many files ends. The kernel then keeps further RELEASEs back; see maxBackground.
	surplus atomic.Int32
}

func (o *closeOrder) isInBurst() bool { return o.surplus.Load() >= maxBackground/4 }

// noteArrival is the first step of each request.
func (fs *filesystem) noteArrival(r *request) {
	o := &r.conn.closes
	if r.opcode == opRelease {
		if h := fs.files.handles.get(argsOf[fuse.ReleaseIn](r).Fh); h.Ino != 0 && !h.reads {
			fs.vol.NoteClose(h.Ino)
		}
		o.releases.Add(1)
		o.surplus.Store(min(o.surplus.Load()+1, maxBackground))
	} else if surplus := o.surplus.Load(); surplus > 0 {
		o.surplus.Store(surplus - 1)
	}
	o.markHandled(r.unique)
}

// awaitClosesBeforeChange waits, if r is a change, until the volume has heard of each close that
// had returned before the program made the request.
func (fs *filesystem) awaitClosesBeforeChange(r *request) {
	if !r.isChange() || !fs.vol.MayAwaitClose() {
		return
	}
	o := &r.conn.closes
	if !o.isHandledBefore(r.unique) {
		runtime.Gosched() // another reader needs only microseconds, and a wait costs far more
		r.awaitEarlier(&o.requestOrder, func(r *request) bool { return o.isHandledBefore(r.unique) })
	}
	if o.isInBurst() {
		o.awaitEndOfBurst(r)
	}
}

func (o *closeOrder) awaitEndOfBurst(r *request) {
	for seen := uint64(0); seen != o.releases.Load() && o.isInBurst(); {
		seen = o.releases.Load()
		if wait.Sleep(r, burstPause) != nil {
			return
		}
	}
	o.surplus.Store(0)
}

// isChange reports whether a request changes a name or an attribute.
func (r *request) isChange() bool {
	switch r.kind {
	case tally.Create, tally.Remove, tally.Rename, tally.Change:
		return true
	}
	return r.opcode == opOpen && argsOf[fuse.OpenIn](r).Flags&unix.O_TRUNC != 0
}
