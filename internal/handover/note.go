package handover

import (
	"context"
	"sync"

	"lcfs/pkg/lcfs"
)

// Note says whether a request has made its change. It lasts until the kernel has the answer. An
// operation finds the Note in its context, and does not repeat a change that is made. A nil Note
// belongs to a caller that no other process can succeed; it is never made.
//
// The record of a change names the request, too. The owner of that record calls Made before it
// drops the record, and again in the next process. So no moment has a change without its note.
type Note struct {
	mu      sync.Mutex
	memory  *Memory // nil: the request is over
	request uint64
	ino     lcfs.Ino
	record  Record
}

// The words of a madeChange. A record with a count is there before the change. A release that
// knows no count finds the outcome unknown, and so reports no wrong one.
const (
	noteRequest = iota
	noteIno     // 0 beside a count: the change is not made yet
	noteUnknown
	noteCount // see Shorten; 0: none
)

// NoteKey is the key under which a context has its *Note.
type NoteKey struct{}

// NoteOf returns the Note of a request's context, or nil.
func NoteOf(ctx context.Context) *Note {
	n, _ := ctx.Value(NoteKey{}).(*Note)
	return n
}

// Begin prepares a new or ended Note for a request. No other goroutine may have the Note.
func (n *Note) Begin(m *Memory, request uint64) { n.memory, n.request, n.ino = m, request, 0 }

// Request returns the kernel's number of the request; 0 for a nil Note.
func (n *Note) Request() uint64 {
	if n == nil {
		return 0
	}
	return n.request
}

// Made records that the request has made its change. ino is the inode that the change has created
// or changed.
func (n *Note) Made(ino lcfs.Ino) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ino = ino; !n.record.Exists() {
		n.record = n.memory.Put(madeChange, nil, n.request, uint64(ino))
	} else {
		n.record.Set(noteIno, uint64(ino))
	}
}

// Shorten records that the change is a write of only the first count bytes of the request. Call it
// before the change.
func (n *Note) Shorten(count int) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.record.Replace(n.memory.Put(madeChange, nil, n.request, 0, 1, uint64(count)))
}

// Clip returns the part of a request's bytes that Shorten has left, in any process.
func (n *Note) Clip(p []byte) []byte {
	if n == nil {
		return p
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if count := n.record.Word(noteCount); count != 0 {
		return p[:min(count, uint64(len(p)))]
	}
	return p
}

// Unknown records that nobody can tell any more whether the request's change is made. The request
// must fail then.
func (n *Note) Unknown() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.record.Replace(n.memory.Put(madeChange, nil, n.request, uint64(n.ino), 1))
}

// IsUnknown reports whether Unknown was called, in any process.
func (n *Note) IsUnknown() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.record.Word(noteUnknown) != 0 && n.record.Word(noteCount) == 0
}

// Sent says of an inherited Note that a command without a result carries the request's change.
func (n *Note) Sent(ino lcfs.Ino) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ino = ino
}

// Change returns the inode that Made or Sent has got, and whether the change is made.
func (n *Note) Change() (ino lcfs.Ino, made bool) {
	if n == nil {
		return 0, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ino, n.record.Exists() && (n.record.Word(noteCount) == 0 || n.record.Word(noteIno) != 0)
}

// End is called once the kernel has the answer. Later calls of Made record nothing.
func (n *Note) End() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.memory = nil
	n.record.Drop()
}

func (m *Memory) inheritNotes() {
	for _, r := range m.Inherited(madeChange) {
		n := m.Note(r.Word(noteRequest))
		n.ino = lcfs.Ino(r.Word(noteIno))
		n.record.Replace(r)
	}
}

// Note returns the Note of a request that the previous process has read. Each call with that number
// returns the same Note, until EndNotes.
func (m *Memory) Note(request uint64) *Note {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.notes[request] == nil {
		m.notes[request] = &Note{memory: m, request: request}
	}
	return m.notes[request]
}

// EndNotes ends the inherited Notes of all requests but those that are still open.
func (m *Memory) EndNotes(open func(request uint64) bool) {
	m.mu.Lock()
	notes := m.notes
	m.notes = nil
	m.mu.Unlock()
	for request, n := range notes {
		if !open(request) {
			n.End()
		}
	}
}
