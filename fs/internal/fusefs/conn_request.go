package fusefs

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/interrupt"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// Offsets in the buffers, chosen so that the data of a WRITE and of the answer to a READ begin at a
// page border.
const (
	page     = 4096
	inStart  = page - int(unsafe.Sizeof(fuse.WriteIn{}))
	outStart = page - int(unsafe.Sizeof(fuse.OutHeader{}))
	bufSize  = page + maxWrite + page
)

// request is one request of the kernel and its answer. The buffers belong to a reader, which reuses
// them.
type request struct {
	in  []byte // header, arguments, data
	out []byte // header, result
	n   int    // bytes of the result
	*call

	buffer *inBuffer       // for the next read; nil: it was given back
	short  handover.Record // see shortRequest
	fitted handover.Record // a copy of a longer request, or zero; see placeInput

	written int // bytes of the longest result so far, whose pages stay in memory

	readAt  time.Time
	kind    tally.Kind // the kind under which the tally counts it
	changes [2]uint64  // attrReceivers.changes when the request began
	cadence cadence
}

// getRequest returns the buffers for a reader.
func (c *conn) getRequest() *request {
	select {
	case r := <-c.spare:
		return r
	default:
	}
	// outside Go's heap: most of the pages are never touched, and need no clearing
	out, err := unix.Mmap(-1, 0, bufSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		panic("fusefs: no memory for a request: " + err.Error())
	}
	return &request{out: out[outStart:], call: &call{}, short: c.buffers.newShortRecord()}
}

// putRequest takes the buffers of a reader back.
func (c *conn) putRequest(r *request) {
	if r.buffer != nil {
		c.buffers.put(r.buffer)
		r.buffer = nil
	}
	select {
	case c.spare <- r:
	default:
		r.free()
	}
}

func (r *request) free() {
	_ = unix.Munmap(unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(&r.out[0]), -outStart)), bufSize))
	r.short.Drop()
}

// argsOf reads a request as one of go-fuse's structures, which all begin with the header.
func argsOf[T any](r *request) *T { return (*T)(unsafe.Pointer(&r.in[0])) }

// resultOf returns the room for an answer, cleared.
func resultOf[T any](r *request) *T {
	p := (*T)(unsafe.Pointer(&r.out[unsafe.Sizeof(fuse.OutHeader{})]))
	*p = *new(T)
	r.n = int(unsafe.Sizeof(*p))
	return p
}

// payload returns room for at most n bytes of an answer; the handler sets r.n.
func (r *request) payload(n uint32) []byte {
	return r.out[unsafe.Sizeof(fuse.OutHeader{}):][:min(n, maxWrite)]
}

// stringAt returns the string that begins at an offset of the request, and the offset behind its
// end.
func (r *request) stringAt(off uintptr) (string, uintptr) {
	b := r.in[off:r.length()]
	if i := bytes.IndexByte(b, 0); i >= 0 {
		b = b[:i]
	}
	return string(b), off + uintptr(len(b)) + 1
}

// nameAfter returns the string that follows the arguments T.
func nameAfter[T any](r *request) string {
	s, _ := r.stringAt(unsafe.Sizeof(*new(T)))
	return s
}

func (r *request) length() uint32 { return min(argsOf[fuse.InHeader](r).Length, uint32(len(r.in))) }

// call is the context of a request. It costs nothing until an operation calls Done, which means
// that the request is going to wait. From then on other goroutines read the next requests, and an
// interrupt can end this one.
type call struct {
	conn       *conn
	unique     uint64
	opcode     uint32
	node       uint64
	thread     uint32 // the calling thread; 0: it is outside this pid namespace
	uid        uint32 // see request.uidInHeader
	eager      bool   // an interrupt ends the request at once
	brief      bool   // the request does not wait for unreachable masters; see cutOff
	writesBack bool   // see request.isWriteBack
	mayBeDone  bool   // the previous process may have made the change

	purpose  purpose
	target   lcfs.Ino // see request.targetIno
	guard    interrupt.Guard
	clock    waits.Clock
	killed   atomic.Bool // see endKilledCall
	answered atomic.Bool // see claimAnswer
	sampled  atomic.Bool // lcfs top counts the request, as a program waits for it

	party shares.Party // set by the handlers whose operations need a share
	fence losses.Fence // see admitRequest
	gate  lockGate     // of the fence

	cost     int64  // the bytes of memory that the request keeps if it waits
	oldPages []byte // the part of request.out that earlier answers have filled, without the first page

	note        *handover.Note // nil: no process takes over
	ownNote     handover.Note
	spareBuffer *inBuffer     // the request needs this buffer no longer, and gives it back if it waits
	begunToWait chan struct{} // if not nil, closed when the request begins to wait

	mu          sync.Mutex
	done        chan struct{} // nil: the request never waited
	err         error
	waited      time.Duration // as checkWaiting counts it; guarded by conn.mu
	interrupted bool          // guarded by conn.mu
}

var _ context.Context = (*call)(nil)

// Deadline is never set.
func (c *call) Deadline() (t time.Time, ok bool) { return t, false }

// Value has only the request's note, its party, its fence, its guard and its clock.
func (c *call) Value(key any) any {
	switch key.(type) {
	case handover.NoteKey:
		return c.note
	case shares.Key:
		return &c.party
	case losses.FenceKey:
		return &c.fence
	case interrupt.GuardKey:
		return &c.guard
	case waits.Key:
		return &c.clock
	}
	return nil
}

// Err is set when Done is closed.
func (c *call) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Done marks the request as waiting. The channel is closed when the request is interrupted or over.
func (c *call) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil {
		c.done = make(chan struct{})
		c.clock.Start(c.conn.uploads)
		if !c.conn.beginWait(c) {
			c.cancelLocked()
		}
	}
	return c.done
}

func (c *call) hasWaited() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.done != nil
}

func (c *call) cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancelLocked()
}

// cancelLocked closes done once. The caller holds mu.
func (c *call) cancelLocked() {
	if c.err == nil {
		c.err = context.Canceled
		close(c.done)
	}
}
