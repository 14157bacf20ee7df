package logstore

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/internal/diskstall"
	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	maxBatch    = 8 << 20 // bytes written and synced at once
	recentBytes = 8 << 20 // data of the newest entries that is kept in memory
)

// Config configures a Store.
type Config struct {
	FS          disk.FS
	Dir         string
	FirstSize   int64         // of the first segment, which is made while a caller waits
	SegmentSize int64         // of all later segments, in bytes
	SyncTimeout time.Duration // a sync that takes longer is fatal
	Fault       *fault.Set
	// AwaitRoom is called while the disk has no room even to overwrite allocated blocks. It returns
	// whether to try again. A lone leader must try again, as raft would give up the lead. nil means
	// never.
	AwaitRoom func() bool
	// Fatal is called once with the error that breaks the log. It may return.
	Fatal    func(error)
	Snapshot func() (index, term uint64)   // of the newest snapshot; 0, 0 if there is none
	Keep     func() (olderSnapshot uint64) // entries up to this index are not needed any more
	Replace  func(from uint64) error       // fails if an entry from this index on must stay; may be nil
}

// Store is raft's log in segment files. It implements raft.LogStore and raft.MonotonicLogStore.
type Store struct {
	cfg    Config
	spares *spares
	room   copyRoom

	// write is held over writes and syncs, so that one goroutine at a time appends and the changes
	// on disk have one order. Lock order: write, mu, spares.mu.
	write sync.Mutex
	buf   []byte // guarded by write

	writing atomic.Pointer[wait.Stopwatch] // of the current write; nil if there is none
	stalls  diskstall.Meter

	bypassed atomic.Bool // see SetBypassed

	// mu guards the rest. Readers hold it over a read from a segment, so that the file is not
	// closed under them; nothing is written or synced under it.
	mu       sync.RWMutex
	segments []*segment  // oldest first; their entries have no gaps
	recent   []raft.Log  // the newest entries
	held     int         // bytes of data in recent
	configs  []uint64    // indexes of membership entries, as found when the log was opened
	dropped  []termRange // see terms.go
	broken   error       // set once; every change fails from then on
	// believed is the last entry that raft believes to be in the log although an installed snapshot
	// has replaced it; see standInForReplaced.
	believed uint64
}

// Open reads and checks the whole log.
func Open(cfg Config) (*Store, error) {
	l := &Store{cfg: cfg, spares: &spares{fs: cfg.FS, dir: cfg.Dir, fault: cfg.Fault, await: cfg.AwaitRoom}}
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return nil, lcfs.E("open log", lcfs.IO, err)
	}
	l.stalls.Device = diskstall.FindDevice(cfg.Dir)
	names, err := cfg.FS.ReadDir(cfg.Dir)
	if err == nil {
		err = cfg.FS.SyncDir(cfg.Dir) // an earlier process may have been killed before this sync
	}
	if err != nil {
		return nil, lcfs.E("open log", lcfs.IO, err)
	}
	if err := l.loadTerms(); err != nil {
		return nil, err
	}
	var gone []*segment
	for _, name := range names { // sorted, as the numbers have a fixed width
		if number, ok := parseSegmentName(name); ok {
			s, configs, err := openSegment(cfg.FS, cfg.Dir, number)
			if err == nil {
				gone, err = l.addOpenedSegment(s, configs, gone)
			}
			if err != nil {
				return nil, errors.Join(err, l.Close())
			}
		}
	}
	if len(l.segments) > 0 {
		if err := l.segments[len(l.segments)-1].clearTornTail(); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	if slices.Contains(names, spareName) {
		if err := l.spares.adoptLeftover(); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	if err := l.discardSegments(gone); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// addOpenedSegment adds the next segment while the log is opened. gone collects the segments that
// later ones have replaced, and that a crash kept from being removed.
func (l *Store) addOpenedSegment(s *segment, configs []uint64, gone []*segment) ([]*segment, error) {
	if n := len(l.segments); n > 0 {
		before := l.segments[n-1]
		if s.first > before.lastIndex()+1 {
			l.segments = append(l.segments, s) // to be closed
			return gone, damageError(before.path, before.end, before.lastIndex()+1, fmt.Sprintf("%s begins with entry %d",
				s.path, s.first))
		}
		before.sealed = true
	}
	gone = append(gone, l.dropFrom(s.first)...)
	l.segments = append(l.segments, s)
	l.configs = slices.DeleteFunc(l.configs, func(i uint64) bool { return i >= s.first })
	l.configs = append(l.configs, configs...)
	return gone, nil
}

// IsMonotonic reports to raft that the log has no gaps.
func (l *Store) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, 0 if the log is empty.
func (l *Store) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	first, _ := l.boundsLocked()
	return first, nil
}

// LastIndex returns the index of the last entry, 0 if the log is empty.
func (l *Store) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, last := l.boundsLocked()
	return last, nil
}

// Bounds returns the first and the last index, or zeros if the log is empty.
func (l *Store) Bounds() (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.boundsLocked()
}

// HasSegments reports whether the log has a file for entries, even an empty one.
func (l *Store) HasSegments() bool { return l.lastSegment() != nil }

// ConfigIndexes returns the indexes of the membership entries that Open has found. The caller must
// not change them.
func (l *Store) ConfigIndexes() []uint64 { return l.configs }

// boundsLocked is Bounds for a caller that holds mu.
func (l *Store) boundsLocked() (first, last uint64) {
	if len(l.segments) == 0 {
		return 0, 0
	}
	first, last = l.segments[0].first, l.segments[len(l.segments)-1].lastIndex()
	if last < first {
		return 0, 0
	}
	return first, last
}

// LastID returns the last entry of the log, or of the snapshot that has replaced it.
func (l *Store) LastID() (EntryID, error) {
	index, term := l.cfg.Snapshot()
	last, _ := l.LastIndex()
	e, err := l.IDAt(last)
	return Newest(EntryID{term, index}, e), err
}

// IDAt returns the id of the entry at index. Its term is 0 if that is no longer known.
func (l *Store) IDAt(index uint64) (EntryID, error) {
	var e raft.Log
	if index == 0 {
		return EntryID{}, nil
	}
	if err := l.GetLog(index, &e); errors.Is(err, raft.ErrLogNotFound) {
		e.Term = l.droppedTerm(index)
	} else if err != nil {
		return EntryID{}, err
	}
	return EntryID{e.Term, index}, nil
}

// GetLog reads the entry at index. The entry's data is shared with the log and must not be changed.
func (l *Store) GetLog(index uint64, e *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if n := len(l.recent); n > 0 && index >= l.recent[0].Index && index <= l.recent[n-1].Index {
		*e = l.recent[index-l.recent[0].Index]
		return nil
	}
	first, last := l.boundsLocked()
	if index < first || index > last {
		return l.standInForReplaced(index, first, last, e)
	}
	for _, s := range slices.Backward(l.segments) {
		if index >= s.first && index <= s.lastIndex() {
			err := s.readEntry(index, e)
			if err != nil {
				go l.MarkBroken(err) // in a goroutine: MarkBroken takes mu
			}
			return err
		}
	}
	return raft.ErrLogNotFound
}

// standInForReplaced stands in for entries that an installed snapshot has replaced, so that raft
// can compare them with the leader's. The snapshot's own entry gets the snapshot's term. Raft still
// remembers the later entries that the log had before (hashicorp/raft issue 697), and without an
// answer for them it would refuse the leader's entries for ever. They get term 0, which no leader
// has, so raft replaces them. Raft never applies them: see transport.AppendEntries in package
// consensus. The caller holds mu.
func (l *Store) standInForReplaced(index, first, last uint64, e *raft.Log) error {
	snapshot, term := uint64(0), uint64(0)
	if first == 0 || index+1 == first {
		snapshot, term = l.cfg.Snapshot()
	}
	switch {
	case index == snapshot && index > 1:
		*e = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
	case index > max(snapshot, last) && index <= l.believed:
		*e = raft.Log{Index: index, Type: raft.LogNoop}
	default:
		return raft.ErrLogNotFound
	}
	return nil
}

// StoreLog is StoreLogs for one entry.
func (l *Store) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries and returns when they are synced. They replace the log's entries from
// the first one's index on. The log keeps using their data, which must not change. On a full disk
// the error's kind is lcfs.NoSpace and the log stays usable; it may then hold some of the first
// entries, unless they were to replace older ones.
func (l *Store) StoreLogs(entries []*raft.Log) error {
	if !l.bypassed.Load() {
		return l.StoreEntries(entries)
	}
	if slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) {
		return lcfs.Errorf("append to log", lcfs.Conflict, "raft has not caught up with the log")
	}
	return nil
}

// SetBypassed says whether the node writes its commands with StoreEntries, past raft. Meanwhile
// StoreLogs takes raft's commands for placeholders and skips them, and refuses other entries.
func (l *Store) SetBypassed(on bool) { l.bypassed.Store(on) }

// IsBypassed reports what SetBypassed has set.
func (l *Store) IsBypassed() bool { return l.bypassed.Load() }

// StoreEntries does the work of StoreLogs, also while raft is bypassed.
func (l *Store) StoreEntries(entries []*raft.Log) error {
	l.noteWriteStart()
	defer l.replaceStopwatch(nil)
	defer l.stalls.BeginWrite()()
	l.write.Lock()
	defer l.write.Unlock()
	replaces, err := l.checkNextIndex(entries[0].Index)
	switch {
	case err != nil:
	case replaces:
		err = l.replaceEntries(entries)
	default:
		err = l.appendEntries(entries)
	}
	if err != nil {
		if k := lcfs.KindOf(err); k != lcfs.NoSpace && k != lcfs.Conflict {
			l.MarkBroken(err)
		}
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.believed = 0 // from now on raft goes by the last of these entries
	return nil
}

func (l *Store) noteWriteStart() { l.replaceStopwatch(wait.StartStopwatch()) }

func (l *Store) replaceStopwatch(next *wait.Stopwatch) {
	if old := l.writing.Swap(next); old != nil {
		old.Stop()
	}
}

// CurrentWriteAge returns how long the process has run during the current write, or 0.
func (l *Store) CurrentWriteAge() time.Duration {
	if w := l.writing.Load(); w != nil {
		return w.Elapsed()
	}
	return 0
}

// Stalled returns diskstall.Meter.Stalled for the log's disk.
func (l *Store) Stalled() time.Duration { return l.stalls.Stalled() }

// BusyPercent is diskstall.Meter.BusyPercent for the disk of the log.
func (l *Store) BusyPercent() uint32 { return l.stalls.BusyPercent() }

// checkNextIndex reports whether an entry with that index would replace an existing one. It refuses
// a gap, the replacing of a committed entry, and every entry once the log is broken.
func (l *Store) checkNextIndex(index uint64) (replaces bool, err error) {
	l.mu.RLock()
	_, last := l.boundsLocked()
	err = l.broken
	l.mu.RUnlock()
	before := last
	if last == 0 {
		before, _ = l.cfg.Snapshot()
	}
	if err == nil && index <= last {
		err = l.checkReplace(index)
	}
	if err == nil && index > before+1 {
		err = lcfs.Errorf("append to log", lcfs.Corrupt, "entry %d would follow entry %d", index, before)
	}
	return index <= last, err
}

// appendEntries writes entries after the last one.
func (l *Store) appendEntries(entries []*raft.Log) error {
	for len(entries) > 0 {
		need := int64(frameSize(len(entries[0].Data)))
		head := l.lastSegment()
		if head == nil || head.sealed || head.end+need > head.size {
			var err error
			if head, err = l.newSegment(entries[0].Index, need); err != nil {
				return err
			}
			if err := l.attachSegment(head); err != nil {
				return err
			}
		}
		n, err := l.writeBatch(head, entries)
		if err != nil {
			return err
		}
		l.cacheRecent(entries[:n])
		if head.end > head.size/4 {
			l.spares.ensureInBackground(l.cfg.SegmentSize)
		}
		entries = entries[n:]
		l.noteWriteStart()
	}
	return nil
}

// replaceEntries writes entries to a new segment, which voids the log's entries from the first
// one's index on. The log stays unchanged until the segment has them all: if there is no space,
// raft keeps believing in the old entries, and may be right.
func (l *Store) replaceEntries(entries []*raft.Log) error {
	need := int64(0)
	for _, e := range entries {
		need += int64(frameSize(len(e.Data)))
	}
	s, err := l.newSegment(entries[0].Index, need)
	if err != nil {
		return err
	}
	for rest := entries; len(rest) > 0; {
		n, err := l.writeBatch(s, rest)
		if err != nil && lcfs.KindOf(err) == lcfs.NoSpace {
			if left := l.discardSegments([]*segment{s}); left != nil {
				return left
			}
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
		l.noteWriteStart()
	}
	if err := l.attachSegment(s); err != nil {
		return err
	}
	l.cacheRecent(entries)
	return nil
}

func (l *Store) lastSegment() *segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segments) == 0 {
		return nil
	}
	return l.segments[len(l.segments)-1]
}

// writeBatch writes and syncs as many entries as fit into s, at least one, and returns their
// number.
func (l *Store) writeBatch(s *segment, entries []*raft.Log) (n int, err error) {
	l.buf = l.buf[:0]
	offsets := make([]uint32, 0, len(entries))
	for _, e := range entries {
		at, size := s.end+int64(len(l.buf)), frameSize(len(e.Data))
		if size > maxEntry {
			return 0, lcfs.Errorf("append to log", lcfs.Limit, "an entry of %d bytes is too large", len(e.Data))
		}
		if n > 0 && (at+int64(size) > s.size || len(l.buf)+size > maxBatch) {
			break
		}
		offsets = append(offsets, uint32(at))
		l.buf = appendFrame(l.buf, e, s.generation, uint32(s.end))
		n++
	}
	end := s.end + int64(len(l.buf))
	// Zeros fill the last page, so the write can bypass the page cache, and otherwise the system
	// need not read that page first. They overwrite no needed entry: all frames after end are void.
	l.buf = append(l.buf, make([]byte, min(-end&(disk.PageSize-1), s.size-end))...)
	if err := l.writeAndSync(s); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.offsets = append(s.offsets, offsets...)
	s.end = end
	if cap(l.buf) > maxBatch/8 {
		l.buf = nil
	}
	return n, nil
}

// writeAndSync writes buf to the end of head and syncs it. After an error, nothing may be written
// after the bytes that may have reached the file.
func (l *Store) writeAndSync(head *segment) error {
	late := wait.AfterFunc(l.cfg.SyncTimeout, func() {
		l.cfg.Fatal(lcfs.Errorf("sync log", lcfs.IO, "%s: the disk has not answered for %v", head.path,
			l.cfg.SyncTimeout))
	})
	defer late.Stop()
	err := l.cfg.Fault.At("consensus.log.write")
	if err == nil {
		err = RetryUntilRoom(l.cfg.AwaitRoom, func() error {
			late.Start() // a write may include the sync; a wait for room does not count
			defer late.Stop()
			_, err := head.file.WriteAt(l.buf, head.end)
			return err
		})
	}
	if err != nil {
		l.mu.Lock()
		head.sealed = true
		l.mu.Unlock()
		return lcfs.E("append to log", lcfs.KindOf(err), err)
	}
	late.Start()
	if err = l.cfg.Fault.At("consensus.log.sync"); err == nil {
		err = head.file.Sync()
	}
	if err != nil { // never NoSpace: after a failed sync the disk's content is unknown
		return lcfs.Errorf("sync log", lcfs.IO, "%s: %v", head.path, err)
	}
	return nil
}

// cacheRecent keeps the newest entries in memory.
func (l *Store) cacheRecent(entries []*raft.Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.recent); n > 0 && l.recent[n-1].Index+1 != entries[0].Index {
		l.recent, l.held = nil, 0
	}
	for _, e := range entries {
		l.recent = append(l.recent, *e)
		l.held += frameSize(len(e.Data))
	}
	drop := 0
	for ; l.held > recentBytes && drop < len(l.recent)-1; drop++ {
		l.held -= frameSize(len(l.recent[drop].Data))
		l.recent[drop] = raft.Log{}
	}
	l.recent = l.recent[drop:]
}

// newSegment makes the next segment, which begins with entry first. The very first segment is
// small, so that the caller does not wait long for it.
func (l *Store) newSegment(first uint64, need int64) (*segment, error) {
	var random [8]byte
	rand.Read(random[:])
	h := header{number: 1, generation: binary.BigEndian.Uint64(random[:]), first: first}
	size := l.cfg.FirstSize
	if head := l.lastSegment(); head != nil {
		h.number, size = head.number+1, l.cfg.SegmentSize
	}
	path := filepath.Join(l.cfg.Dir, segmentName(h.number))
	got, err := l.spares.turnIntoSegment(max(size, need+segmentHeader), path, h.encode())
	if err != nil {
		return nil, err
	}
	return &segment{header: h, path: path, file: got.file, size: got.size, end: segmentHeader}, nil
}

// attachSegment makes s the last segment. It replaces the log's entries from s.first on.
func (l *Store) attachSegment(s *segment) error {
	l.mu.Lock()
	gone := l.dropFrom(s.first)
	if n := len(l.segments); n > 0 {
		l.segments[n-1].sealed = true
	}
	l.segments = append(l.segments, s)
	l.mu.Unlock()
	return l.discardSegments(gone)
}

// MarkBroken marks the log as broken and reports the first error to Fatal.
func (l *Store) MarkBroken(err error) {
	l.mu.Lock()
	first := l.broken == nil
	if first {
		l.broken = err
	}
	l.mu.Unlock()
	if first {
		l.cfg.Fatal(err)
	}
}

// Close waits for a spare that is being made and closes the files.
func (l *Store) Close() error {
	l.write.Lock()
	defer l.write.Unlock()
	err := l.spares.close()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.segments {
		err = errors.Join(err, s.file.Close())
	}
	l.segments, l.recent = nil, nil
	return err
}
