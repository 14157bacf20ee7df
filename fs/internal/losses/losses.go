package losses

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// maxIdle is how many inodes with a loss the Log keeps while they are not open.
const maxIdle = 1 << 16

// Log records the losses of one mount. Log is safe for concurrent use.
type Log struct {
	writers atomic.Int64 // handles that are open for writing
	shared  *handover.Memory
	last    atomic.Uint64 // number of the latest loss; set with mu held

	mu     sync.Mutex
	inodes map[lcfs.Ino]*inode // open, or with a loss that no fsync has reported; guarded by mu
	idle   int                 // how many of them are not open; guarded by mu
	since  map[lcfs.Kind]*sum  // the losses for the next Sync; guarded by mu
	latest error               // of the loss with the number last; guarded by mu
	synced uint64              // latest loss that Sync has reported; guarded by mu
}

// inode holds the latest loss of one inode. Guarded by Log.mu.
type inode struct {
	opens  int
	number uint64 // 0: none
	err    error
	heard  bool // fsync has reported the loss
	told   bool // close, rename or link has reported it
	writer bool // write has reported it

	changed  bool   // a program has changed the content, and the inode has been open ever since
	writers  int    // handles that are open for writing
	rollback uint64 // number of the latest loss by masters that have gone back; 0: none

	record handover.Record // for the next process
}

// The words of a handover.Loss. Its body is the error's text.
const (
	lossIno = iota
	lossKind
	lossHeard
	lossTold
	lossWriter
	lossSynced
)

// hasUnreportedLoss reports whether the inode has a loss that no call has reported.
func (i *inode) hasUnreportedLoss() bool { return i.number > 0 && !i.heard && !i.told && !i.writer }

// sum counts the losses of one error kind.
type sum struct {
	losses int
	latest error
}

// New makes an empty log.
func New() *Log { return &Log{inodes: map[lcfs.Ino]*inode{}, since: map[lcfs.Kind]*sum{}} }

// maxText bounds the text of an error in a record, in bytes.
const maxText = 1 << 10

// NewShared makes a log that the next process inherits, and that has the losses of the previous
// process.
func NewShared(shared *handover.Memory) *Log {
	l := New()
	for _, r := range shared.Inherited(handover.Loss) { // oldest first
		ino := lcfs.Ino(r.Word(lossIno))
		l.Add(ino, &lcfs.Error{Op: "previous process", Kind: lcfs.Kind(r.Word(lossKind)),
			Err: errors.New(string(r.Body()))})
		i := l.inodes[ino]
		i.record.Replace(r)
		i.heard, i.told, i.writer = r.Word(lossHeard) != 0, r.Word(lossTold) != 0, r.Word(lossWriter) != 0
		if lcfs.KindOf(i.err) == lcfs.IO { // no record says whether the masters have gone back
			i.rollback = i.number
		}
		if r.Word(lossSynced) != 0 {
			clear(l.since)
			l.synced = i.number
		}
	}
	l.shared = shared
	return l
}

// Add records a loss of an inode. Every report of the loss returns err.
func (l *Log) Add(ino lcfs.Ino, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLoss(ino, err)
}

// NoteChange records that a program changes the content of an inode, if the inode is open.
func (l *Log) NoteChange(ino lcfs.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.inodes[ino]; i != nil && i.opens > 0 {
		i.changed = true
	}
}

// LoseOpenChanges records a loss of each inode that is open for writing, or that has been open
// since a NoteChange. It returns their number.
func (l *Log) LoseOpenChanges(why error) (files int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ino, i := range l.inodes {
		if i.changed || i.writers > 0 {
			l.addLoss(ino, &lcfs.Error{Op: "write", Kind: lcfs.IO, Ino: ino, Err: why})
			i.rollback = i.number
			files++
		}
	}
	return files
}

// addLoss is Add with mu held.
func (l *Log) addLoss(ino lcfs.Ino, err error) {
	i := l.inodes[ino]
	if i == nil {
		i = &inode{}
		l.inodes[ino] = i
		l.idle++
	}
	text := []byte(err.Error())
	i.record.Replace(l.shared.Put(handover.Loss, text[:min(len(text), maxText)], uint64(ino), uint64(lcfs.KindOf(err))))
	i.number, i.err = l.last.Add(1), err
	i.heard, i.told, i.writer = false, false, false
	for ino, other := range l.inodes {
		if l.idle <= maxIdle {
			break
		}
		if other.opens == 0 && other != i {
			other.record.Drop()
			delete(l.inodes, ino)
			l.idle--
		}
	}
	s := l.since[lcfs.KindOf(err)]
	if s == nil {
		s = &sum{}
		l.since[lcfs.KindOf(err)] = s
	}
	s.losses, s.latest, l.latest = s.losses+1, err, err
}

// Count returns a number that grows with each loss.
func (l *Log) Count() uint64 { return l.last.Load() }

// FindSince returns the latest loss, if there was one after Count has returned count.
func (l *Log) FindSince(count uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Count() == count {
		return nil
	}
	return l.latest
}

// Forget drops the loss of a deleted inode.
func (l *Log) Forget(ino lcfs.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.inodes[ino]; i != nil {
		i.record.Drop()
		*i = inode{opens: i.opens, writers: i.writers}
		l.forgetIfUnused(ino, i)
	}
}

// forgetIfUnused forgets an inode that is not open and has no loss left to report. The caller holds
// mu.
func (l *Log) forgetIfUnused(ino lcfs.Ino, i *inode) {
	if i.opens == 0 && (i.number == 0 || i.heard) {
		i.record.Drop()
		delete(l.inodes, ino)
		l.idle--
	}
}

// UnreportedLoss returns an inode's latest loss, unless fsync, close, rename or link has reported
// it.
func (l *Log) UnreportedLoss(ino lcfs.Ino) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.inodes[ino]; i != nil && !i.heard && !i.told {
		return i.err
	}
	return nil
}

// ReportState returns whether an inode's latest loss has been reported, and whether the inode is
// open, so that a handle may still report the loss.
func (l *Log) ReportState(ino lcfs.Ino) (heard, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.inodes[ino]
	return i == nil || !i.hasUnreportedLoss(), i != nil && i.opens > 0
}

// AnyUnreported returns an error if there are losses that no call has reported, not even Sync. The
// error has their number and the latest reason.
func (l *Log) AnyUnreported() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	latest, count := &inode{}, 0
	for _, i := range l.inodes {
		if !i.hasUnreportedLoss() || i.number <= l.synced {
			continue
		}
		count++
		if i.number > latest.number {
			latest = i
		}
	}
	if count > 1 {
		return fmt.Errorf("%w, and the same or worse with %d other files", latest.err, count-1)
	}
	return latest.err
}

// MarkReported records that a call other than fsync has reported an inode's loss.
func (l *Log) MarkReported(ino lcfs.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.inodes[ino]; i != nil {
		i.told = true
		i.record.Set(lossTold, 1)
	}
}

// Sync returns the losses since its last call: for each error kind, their number and the latest
// error.
func (l *Log) Sync() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []error
	for _, s := range l.since {
		err := s.latest
		if s.losses > 1 {
			err = fmt.Errorf("%w, and %d losses before", err, s.losses-1)
		}
		all = append(all, err)
	}
	clear(l.since)
	for _, i := range l.inodes {
		i.record.Set(lossSynced, 1)
	}
	l.synced = l.last.Load()
	return errors.Join(all...)
}

// Handle tracks which losses one open file or directory has reported. Handle is safe for concurrent
// use.
type Handle struct {
	log    *Log
	inode  *inode
	opened uint64        // the number of the latest loss at the open
	write  atomic.Uint64 // 1 + the number of the latest loss at the last write; 0: no write yet

	fsync, close uint64 // each of the two calls reports only later losses; guarded by log.mu
}

// Open returns a new handle for an inode. The caller must call Log.Close.
func (l *Log) Open(ino lcfs.Ino) *Handle {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.inodes[ino]
	if i == nil {
		i = &inode{}
		l.inodes[ino] = i
	} else if i.opens == 0 {
		l.idle--
	}
	i.opens++
	h := &Handle{log: l, inode: i, opened: l.last.Load()}
	if i.heard {
		h.fsync = i.number
	}
	if i.heard || i.told {
		h.close = i.number
	}
	return h
}

// Reopen is like Open, for a handle of the previous process. No record says whether that handle has
// reported the inode's loss, so the new handle reports it in any case.
func (l *Log) Reopen(ino lcfs.Ino) *Handle {
	h := l.Open(ino)
	h.fsync, h.close = 0, 0
	return h
}

// Reads marks the handle as read-only, so that close reports no loss.
func (h *Handle) Reads() {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.close = math.MaxUint64
}

// BeginWriting marks the handle as open for writing. The caller must call EndWriting.
func (h *Handle) BeginWriting() { h.countWriter(1) }

// EndWriting undoes BeginWriting.
func (h *Handle) EndWriting() { h.countWriter(-1) }

func (h *Handle) countWriter(by int) {
	if h == nil {
		return
	}
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.inode.writers += by
	h.log.writers.Add(int64(by))
}

// HasWriters reports whether any handle is open for writing.
func (l *Log) HasWriters() bool { return l.writers.Load() > 0 }

// AssumeWritten makes a handle from Reopen count as having written. Its next write reports later
// losses, and an earlier one by masters that have gone back.
func (h *Handle) AssumeWritten() {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.write.Store(cmp.Or(h.inode.rollback, h.log.last.Load()+1))
}

// Close ends any one handle of an inode.
func (l *Log) Close(ino lcfs.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.inodes[ino]
	if i.opens--; i.opens == 0 {
		i.changed = false
		l.idle++
		l.forgetIfUnused(ino, i)
	}
}

// Fsync returns the loss that fsync(2) must report, or nil.
func (h *Handle) Fsync() error {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	i := h.inode
	if i.number <= h.fsync {
		return nil
	}
	i.heard, h.fsync = true, i.number
	i.record.Set(lossHeard, 1)
	return i.err
}

// Flush returns the loss that close(2) must report, or nil.
func (h *Handle) Flush() error {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	i := h.inode
	if i.number <= max(h.fsync, h.close) {
		return nil
	}
	i.told = true
	i.record.Set(lossTold, 1)
	return i.err
}

// Write returns the loss that write(2) must report, or nil. It takes no lock unless the Log has a
// new loss since the last call or the open. A nil handle reports nothing.
func (h *Handle) Write() error {
	if h == nil {
		return nil
	}
	now := h.log.last.Load() + 1
	before := h.write.Swap(now)
	if cmp.Or(before, h.opened+1) == now {
		return nil
	}
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	i := h.inode
	isDue := i.number >= before
	if before == 0 { // the first write
		isDue = i.rollback > h.opened
	}
	if !isDue || i.number <= h.fsync {
		return nil
	}
	i.writer = true
	i.record.Set(lossWriter, 1)
	return i.err
}
