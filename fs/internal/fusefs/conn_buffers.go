package fusefs

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"lcfs/internal/handover"
)

// The kernel sends each request once. So requests are read into shared memory, where the next
// process finds them. The first word of a handover.Request is the request's offset in the body.
//
// A read into a missing page fails in a process that is being killed, and the program gets EIO. So
// a buffer for reading has all its pages. Thousands of requests may wait, though. A short request
// therefore moves to a small record, and gives the buffer back when it begins to wait. A longer
// request does the same while many others wait; at other times the copy would only cost time.

// shortRequest is the size of the small record, in bytes. It fits a rename with the longest names.
const shortRequest = 1 << 10

// inBuffer is a buffer for reading a request of any length.
type inBuffer struct {
	record handover.Record
	b      []byte
}

// inBuffers hands out buffers for reading.
type inBuffers struct {
	shared *handover.Memory
	spare  chan *inBuffer
}

func (p *inBuffers) get() *inBuffer {
	select {
	case b := <-p.spare:
		return b
	default:
	}
	r := p.shared.Alloc(bufSize + page)
	body := r.Body()
	at := (page + inStart - int(uintptr(unsafe.Pointer(&body[0]))%page)) % page
	b := body[at:][:bufSize-inStart]
	clear(b[:shortRequest]) // the next process must not take old bytes for a request
	for i := len(b) - 1; i > 0; i -= page {
		b[i] = 0
	}
	_ = unix.Mlock(b) // keeps the pages out of swap, if RLIMIT_MEMLOCK allows that
	r.Init(0, uint64(at))
	r.Show(handover.Request)
	return &inBuffer{r, b}
}

func (p *inBuffers) put(b *inBuffer) {
	select {
	case p.spare <- b:
	default:
		b.free()
	}
}

func (p *inBuffers) close() {
	for len(p.spare) > 0 {
		(<-p.spare).free()
	}
}

func (b *inBuffer) free() {
	_ = unix.Munlock(b.b)
	b.record.Drop()
}

// newShortRecord returns a small record for requests.
func (p *inBuffers) newShortRecord() handover.Record {
	r := p.shared.Alloc(shortRequest)
	clear(r.Body())
	r.Show(handover.Request)
	return r
}

// placeInput prepares a request of n bytes that has just been read into r.buffer.
func (r *request) placeInput(n int, c *conn) {
	r.in, r.spareBuffer = r.buffer.b, nil
	switch {
	case n <= shortRequest:
		r.in, r.spareBuffer = r.short.Body(), r.buffer
		copy(r.in, r.buffer.b[:n])
	case n <= maxWrite/2 && c.budget.isTight():
		r.fitted = c.buffers.shared.Put(handover.Request, r.buffer.b[:n])
		r.in, r.spareBuffer = r.fitted.Body(), r.buffer
	}
}
