package handover

import "unsafe"

// Kind says what a record describes, and so which package owns it. The numbers are part of the
// layout. The file that creates a kind of record documents its words and its body.
type Kind uint8

// The kinds of records.
const (
	Mount      Kind = 1  // fusefs: the mount point, and the result of the kernel's first request
	Request    Kind = 2  // fusefs: a buffer for requests
	Suspect    Kind = 3  // fusefs: the request that runs alone after a fault
	Handle     Kind = 4  // fusefs: an open file or directory
	LockOwner  Kind = 5  // fusefs: an owner that has asked for locks through a handle
	Pins       Kind = 6  // fusefs: the snapshots that a program keeps as the newest
	View       Kind = 7  // snapshotfs: the nodes through which programs have entered a snapshot
	Lock       Kind = 8  // ops: a lock that was taken or released
	File       Kind = 9  // filedata: a file with uncommitted bytes
	Buffer     Kind = 10 // filedata: uncommitted bytes
	Cut        Kind = 11 // filedata: bytes of a Buffer that no longer count
	Lease      Kind = 12 // metadata
	Change     Kind = 13 // metadata: the rows of a transaction that no Command has yet
	Command    Kind = 14 // metadata: a commit without a result
	Promise    Kind = 15 // metadata: a name that waits for the bytes of its file
	Loss       Kind = 16 // losses: the latest loss of an inode
	SessionOf  Kind = 17 // session: its id, its last number, and how far the mount trusts it
	Keyring    Kind = 18 // fs: the keyring as the masters send it, with all keys sealed
	OpenChunk  Kind = 19 // fs
	madeChange Kind = 20 // see Note
	Pages      Kind = 21 // fusefs: a file of which the kernel may have pages
	KernelHold Kind = 22 // metadata: a removed inode that the kernel has
	Open       Kind = 23 // metadata: what the mount knows of an open inode beside its handles
	Lost       Kind = 24 // filedata: lost bytes of a file that are not in lost+found yet
	LostPart   Kind = 25 // filedata: a range of these bytes
	History    Kind = 26 // filedata: the versions of a File with pages from a mapping
	Guard      Kind = 27 // fs: the kernel may have dirty pages from an ended session
	LostLock   Kind = 28 // ops: like Lock, for the locks of ended sessions
	_          Kind = 29 // reserved
	Top        Kind = 30 // fusefs: the last known state of the mount's top
)

// The words of a slot's head.
const (
	tagWord    = iota // the order above the lowest byte, which has the kind; 0: there is no record
	lengthWord        // of the body
	firstWord         // of the owner's words

	// Words is how many words a record has beside its body.
	Words = headSize/8 - firstWord
)

// Record is a few words and a body in a Memory. The zero Record has no place: it ignores changes,
// and reads as zero. Copies refer to the same record, so only one of them may be dropped.
type Record struct {
	slab *slab
	at   uint32
}

// Put makes a record with a copy of body and with the first words.
func (m *Memory) Put(kind Kind, body []byte, words ...uint64) Record {
	r := m.Alloc(len(body))
	if r.slab != nil {
		copy(r.Body(), body)
		for i, w := range words {
			r.Init(i, w)
		}
		r.Show(kind)
	}
	return r
}

// Exists reports whether r has a place in a Memory.
func (r Record) Exists() bool { return r.slab != nil }

func (r Record) head() []byte { return r.slab.b[r.at : r.at+headSize] }

func (r Record) kind() Kind { return Kind(atomicWord(r.head(), tagWord).Load()) }

// Show makes a record of Alloc visible to the next process, with all that it contains by now.
func (r Record) Show(kind Kind) {
	if r.slab != nil {
		atomicWord(r.head(), tagWord).Store(r.slab.memory.order.Add(1)<<8 | uint64(kind))
	}
}

// Hide makes a record invisible to the next process. This process can go on using it until Drop.
func (r Record) Hide() {
	if r.slab != nil {
		atomicWord(r.head(), tagWord).Store(0)
	}
}

// Drop frees a record, and makes r zero.
func (r *Record) Drop() {
	if r.slab != nil {
		r.Hide()
		r.slab.memory.freeRecord(*r)
		*r = Record{}
	}
}

// Replace drops a record, and makes r the next one.
func (r *Record) Replace(next Record) {
	r.Drop()
	*r = next
}

// Order returns a number that is larger for a record that was shown later. It is 0 for a hidden
// record. A later process may reuse the numbers above those of all visible records.
func (r Record) Order() uint64 {
	if r.slab == nil {
		return 0
	}
	return atomicWord(r.head(), tagWord).Load() >> 8
}

// Body returns the body itself, which is valid until Drop. Its capacity is the memory that it uses.
func (r Record) Body() []byte {
	if r.slab == nil {
		return nil
	}
	return r.slab.b[r.at+headSize:][:atomicWord(r.head(), lengthWord).Load():bodySize(r.slab.class)]
}

// Word returns word number i.
func (r Record) Word(i int) uint64 {
	if r.slab == nil {
		return 0
	}
	return atomicWord(r.head(), firstWord+i).Load()
}

// Set changes word number i. A process that finds the new value finds all earlier changes, too.
func (r Record) Set(i int, value uint64) {
	if r.slab != nil {
		atomicWord(r.head(), firstWord+i).Store(value)
	}
}

// Init is like Set, but only for a record that is not shown yet. It is faster.
func (r Record) Init(i int, value uint64) {
	if r.slab != nil {
		*(*uint64)(unsafe.Pointer(atomicWord(r.head(), firstWord+i))) = value
	}
}

// Flag returns the word for a truth value.
func Flag(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
