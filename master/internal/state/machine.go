package state

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/wait"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Config configures a Machine.
type Config struct {
	Dir string // must exist; the state's file is Dir/state.db
	Log *slog.Logger
	// Fatal ends the process with err as the reason. The state calls Fatal when going on would make
	// it differ from the other masters: at a command of a newer lcfs, or when the disk fails. If
	// Fatal is nil or returns, the state panics.
	Fatal func(err error)
	Fault *fault.Set // points: state.checkpoint, state.checkpointed, state.restore
}

const (
	fileName      = "state.db"
	newSuffix     = ".new"
	damagedSuffix = ".damaged"

	flushEvery = time.Second
	// A generation is frozen at this many rows or bytes; scattered rows may be more (scatter.go).
	// It becomes one transaction of the store, which holds all changed pages in memory.
	flushRows = 20_000
	flushSize = 32 << 20
	maxAge    = 30 * time.Second // of a frozen generation; then Apply waits
)

// totals holds the state's totals and positions. Each frozen generation stores them as the row
// tTotals.
type totals struct {
	Applied   uint64
	NextRange uint64 // number of the next inode range
	NextChunk uint64 // counter of the next chunk id; 0 before Init
	Sum       uint64 // over all changes of rows so far
	Mark      StateChecksum
	Counters  Counters
	format    uint8 // version of the row

	// From format snapshotFormat on.
	Latest    uint64 // the newest snapshot that is not dropped; 0: none
	Snapshots uint64 // the greatest snapshot number so far
	Kept      int64  // bytes in chunks that only snapshots have

	// From format indexedFormat on.
	Indexed     lcfs.ChunkID   // chunks up to this one are in the indexes of chunk_index.go
	UsesTo      meta.ExtentKey // extents up to this one are counted in tUses
	Transitions uint64         // rows in tTransition

	// From format projectFormat on.
	Projects uint64 // rows in tProject

	// From format metadataFormat on.
	Counted string // the metadata of projects includes the volume's rows up to this key

	// From format editsFormat on.
	EditsFrom uint64 // snapshots from this number on have edits; 0 before WithEdits
	touches   bool   // the cluster has WithTouches
}

// StateChecksum is the sum over all changes of rows up to a log entry. The state stores one every
// markEvery entries, because masters of the first release compare them.
type StateChecksum struct{ Index, Sum uint64 }

const markEvery = 4096

func (k *StateChecksum) fields(c *codec) {
	u64Field(c, &k.Index)
	u64Field(c, &k.Sum)
}

func (s *totals) isInitialized() bool { return s.NextChunk > 0 }

func (s *totals) fields(c *codec) {
	u64Field(c, &s.Applied)
	u64Field(c, &s.NextRange)
	u64Field(c, &s.NextChunk)
	u64Field(c, &s.Sum)
	s.Mark.fields(c)
	s.Counters.fields(c)
	if s.format >= snapshotFormat {
		u64Field(c, &s.Latest)
		u64Field(c, &s.Snapshots)
		u64Field(c, &s.Kept)
	}
	if s.format >= indexedFormat {
		u64Field(c, &s.Indexed)
		u64Field(c, &s.UsesTo.Ino)
		u64Field(c, &s.UsesTo.Off)
		u64Field(c, &s.Transitions)
	}
	if s.format >= projectFormat {
		u64Field(c, &s.Projects)
	}
	if s.format >= metadataFormat {
		stringField(c, &s.Counted)
	}
}

// Formats of the row tTotals after the first. An older master would leave rows that it does not
// know unchanged, also while it leads; the format keeps it from opening such a state. Released
// masters leave all these formats behind, and a replay of the log passes through them
// (docs/internals/FORMATS.md).
const (
	versionedFormat = 2 // the row tClusterVersion exists
	snapshotFormat  = 3 // a snapshot exists or has existed
	indexedFormat   = 4 // the indexes of chunk_index.go exist or are being built
	codedFormat     = 5 // a chunk has or has had a shard
	projectFormat   = 6 // a project exists or has existed
	backupFormat    = 7 // a backup has had a row, or a chunk has been ForMoves
	metadataFormat  = 8 // the metadata of projects is counted, or is being counted
	volumeFormat    = 9 // a further volume exists or has existed
)

// editsFormat wraps a row of another format: this byte and EditsFrom come first. Each of the other
// formats switches on the work of all before it, and most clusters with edits have no volumes.
// touchesFormat does the same from WithTouches on.
const (
	editsFormat   = 10
	touchesFormat = 11
)

func (s *totals) encode() []byte {
	b := encodeRecord(nil, s)
	b[0] = max(b[0], s.format)
	if s.EditsFrom != 0 {
		b = append(be.AppendUint64([]byte{editsFormat}, s.EditsFrom), b...)
	}
	if s.touches {
		b[0] = touchesFormat
	}
	return b
}

func parseTotals(b []byte) (s totals, err error) {
	if len(b) > 1+8 && (b[0] == editsFormat || b[0] == touchesFormat && be.Uint64(b[1:]) != 0) {
		s.EditsFrom, s.touches, b = be.Uint64(b[1:]), b[0] == touchesFormat, b[1+8:]
	}
	if len(b) > 0 && b[0] > version && b[0] <= volumeFormat {
		s.format = b[0]
		b = append([]byte{version}, b[1:]...)
	}
	err = decodeRecord(b, &s)
	return s, err
}

// Machine is the state machine. Its methods are safe for concurrent use, but calls of Apply,
// Snapshot and Restore must not overlap.
type Machine struct {
	cfg     Config
	running sync.WaitGroup
	stop    chan struct{}
	wake    chan struct{} // the overlay is full
	noRoom  atomic.Bool   // the store's disk has no room for the overlay
	damaged atomic.Bool   // verifyRows has found damage in the store
	tx      *tx           // of Apply
	// caches the result of View.Servers; nil after a server's row has changed; set under mu
	servers  atomic.Pointer[[]Server]
	timeline timeline // guarded by mu: see history.timeline; nil: not cached

	disk       disk.Room
	noHeadroom atomic.Bool // see mostHeadroom; set under mu
	mostLeaves int         // the constant; tests lower it under mu

	writing sync.Mutex // held while store is written or replaced; lock it before mu

	mu      sync.RWMutex
	flushed *sync.Cond // on mu: flushes has risen
	store   store      // guarded by mu
	// guarded by mu: over the store, oldest first; all but the last are frozen
	gens      []*generation
	flushes   int             // guarded by mu
	totals    totals          // guarded by mu
	kept      uint64          // guarded by mu: Applied as of the last frozen generation or the store
	recent    recentWindows   // guarded by mu
	checksums recentChecksums // guarded by mu
	written   bytesWritten    // guarded by mu

	saved      uint64 // guarded by mu: Applied as of the store
	stored     int64  // guarded by mu: bytes of the store's pages in use
	mostStored int64  // guarded by mu: bytes for which the disk has room
}

var _ consensus.Machine = (*Machine)(nil)

// Open opens the state in cfg.Dir, or creates an empty one. It also replaces a damaged state by an
// empty one, which the log and its snapshots fill again. The caller must call Close.
func Open(cfg Config) (*Machine, error) {
	path := filepath.Join(cfg.Dir, fileName)
	if err := os.Remove(path + newSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, lcfs.E("open state", lcfs.Other, err)
	}
	intact, err := takeIntactMark(path)
	if err != nil {
		return nil, lcfs.E("open state", lcfs.Other, err)
	}
	s, err := boltstore.Open(path, !intact)
	if lcfs.KindOf(err) == lcfs.Corrupt {
		cfg.Log.Warn("the state is damaged and is made anew from the log", "file", path, "kept", path+damagedSuffix,
			"err", err)
		if err = os.Rename(path, path+damagedSuffix); err == nil {
			s, err = boltstore.OpenUnchecked(path)
		}
	}
	if err != nil {
		return nil, lcfs.E("open state "+path, lcfs.Other, err)
	}
	m := &Machine{cfg: cfg, stop: make(chan struct{}), wake: make(chan struct{}, 1), mostLeaves: mostLeaves}
	m.flushed = sync.NewCond(&m.mu)
	m.tx = &tx{history: newHistory(m), margin: metadataMargin, step: freeStep, page: sweepStep}
	if err := m.useStore(s); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	m.measureDisk()
	m.running.Go(m.runFlusher)
	if intact {
		m.running.Go(func() { m.verifyRows(s) })
	} else {
		m.markIntact(true)
	}
	return m, nil
}

// Remove deletes the state in dir. The state must not be open.
func Remove(dir string) error {
	path := filepath.Join(dir, fileName)
	for _, name := range []string{path + intactSuffix, path} {
		if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return lcfs.E("remove state", lcfs.Other, err)
		}
	}
	return disk.SyncDir(dir)
}

// useStore replaces the store, and drops the overlay.
func (m *Machine) useStore(s store) error {
	v, err := s.Read()
	if err != nil {
		return lcfs.E("open state", lcfs.IO, err)
	}
	defer v.Release()
	var next totals
	if row := v.Get(tableKey(tTotals)); row != nil {
		if next, err = parseTotals(row); err != nil {
			return lcfs.E("open state", lcfs.Other, err)
		}
	}
	m.store, m.totals, m.kept = s, next, next.Applied
	m.saved, m.stored = next.Applied, s.Used()
	m.gens = []*generation{newGeneration()}
	m.checksums = recentChecksums{}
	m.checksums.add(StateChecksum{next.Applied, next.Sum})
	m.flushes++
	m.servers.Store(nil)
	m.timeline = nil
	return nil
}

// Close writes the overlay to the store and closes the store. No other call may be under way or
// follow.
func (m *Machine) Close() error {
	close(m.stop)
	m.running.Wait()
	err := errors.Join(m.flush(), m.store.Close())
	if err != nil || m.damaged.Load() {
		return errors.Join(err, removeIntactMark(filepath.Join(m.cfg.Dir, fileName)))
	}
	m.markIntact(false)
	return nil
}

// AppliedIndex returns the index of the last command in the state.
func (m *Machine) AppliedIndex() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.totals.Applied
}

// View calls f with the current state. f must be quick, must not block, and must not call View.
func (m *Machine) View(f func(v *View)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	r := &reader{m: m}
	defer r.release()
	f(&View{r})
}

// Apply applies log entries in order and returns a *Result for each. Entries up to Applied are
// skipped and return nil.
func (m *Machine) Apply(entries []consensus.Entry) []any {
	results := make([]any, len(entries))
	commands := make([]parsedEntry, len(entries))
	for i := range entries {
		commands[i].entry, commands[i].err = parseEntry(entries[i].Data)
	}
	m.prefetchFor(commands)
	defer m.tx.release()
	for i := range entries {
		results[i] = m.applyOne(entries[i].Index, &commands[i])
	}
	return results
}

type parsedEntry struct {
	entry
	err error
}

func (m *Machine) applyOne(index uint64, e *parsedEntry) any {
	if e.err != nil {
		m.fatal(lcfs.Errorf("apply", lcfs.KindOf(e.err), "log entry %d: %w", index, e.err).
			WithRemedy("a newer lcfs may know it"))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if index <= m.totals.Applied {
		return nil
	}
	m.waitForFlush()
	r := m.tx.applyEntry(index, e.entry)
	if index/markEvery != m.totals.Applied/markEvery {
		m.totals.Mark = StateChecksum{index, m.totals.Sum}
	}
	m.totals.Applied = index
	m.checksums.add(StateChecksum{index, m.totals.Sum})
	m.flushSoon()
	m.checkHeadroom()
	return r
}

// flushSoon freezes the newest generation if it is full, and wakes runFlusher.
func (m *Machine) flushSoon() {
	g := m.gens[len(m.gens)-1]
	if g.size >= flushSize || len(g.nodes) >= max(flushRows, g.leaves.rows+weighEvery) && !m.isScattered() {
		m.freezeGeneration()
		wait.Wake(m.wake)
	}
}

// IsFull reports whether the disk has no room for the latest changes, or only for deletions. The
// leader should still propose commands that free space.
func (m *Machine) IsFull() bool { return m.noRoom.Load() || m.noHeadroom.Load() }

// overlayLimit returns the number of rows and the bytes of values at which Apply waits, for a
// process with this much memory. A row takes about 250 bytes beside its value.
func overlayLimit(memory int64) (rows, size int) {
	return int(min(400_000, max(2*flushRows, memory>>13))), int(min(256<<20, max(flushSize, memory>>4)))
}

// measureOverlay returns the rows and the bytes of values that the store lacks. The caller holds
// mu.
func (m *Machine) measureOverlay() (rows, size int) {
	for _, g := range m.gens {
		rows += len(g.nodes)
		size += g.size
	}
	return rows, size
}

// IsReserveHalfUsed reports whether the disk is full, and the overlay is half way to the limit at
// which Apply waits.
func (m *Machine) IsReserveHalfUsed() bool {
	if !m.IsFull() {
		return false
	}
	mostRows, mostSize := overlayLimit(availableMemory())
	m.mu.Lock()
	defer m.mu.Unlock()
	rows, size := m.measureOverlay()
	return rows >= mostRows/2 || size >= mostSize/2
}

// waitForFlush blocks Apply while the store does not keep up.
func (m *Machine) waitForFlush() {
	mostRows, mostSize := overlayLimit(availableMemory())
	for {
		rows, size := m.measureOverlay()
		late := time.Since(m.gens[0].since) >= maxAge && !m.noRoom.Load()
		if rows == 0 || rows < mostRows && size < mostSize && !late {
			return
		}
		m.flushed.Wait()
	}
}

func (m *Machine) fatal(err error) {
	if ferr := removeIntactMark(filepath.Join(m.cfg.Dir, fileName)); ferr != nil {
		err = errors.Join(err, ferr)
	}
	if m.cfg.Fatal != nil {
		m.cfg.Fatal(err)
	}
	panic(err)
}

// runFlusher flushes the overlay every second, and whenever a generation is full, until Close.
func (m *Machine) runFlusher() {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-tick.C:
		case <-m.wake:
		}
		err := m.flushUnless(m.isScattered)
		if err != nil && !boltstore.IsFull(err) {
			m.fatal(err)
		}
		m.measureDisk()
		if full := err != nil; m.noRoom.Swap(full) != full {
			m.cfg.Log.Warn("disk of the masters' state", "full", full, "err", err)
		}
	}
}

// freezeGeneration begins a new generation and returns the older ones, which can now be read
// without mu. The caller holds mu.
func (m *Machine) freezeGeneration() []*generation {
	g := m.gens[len(m.gens)-1]
	if m.totals.Applied != m.kept {
		m.kept, g.applied = m.totals.Applied, m.totals.Applied
		g.findOrAddNode(tableKey(tTotals)).val = m.totals.encode()
		m.gens = append(m.gens[:len(m.gens):len(m.gens)], newGeneration())
	}
	g.since = time.Now()
	return m.gens[:len(m.gens)-1]
}

// flush writes the whole overlay to the store.
func (m *Machine) flush() error { return m.flushUnless(func() bool { return false }) }

// flushUnless writes the overlay to the store, but leaves the newest generation if mayGrow, which
// runs under mu. It writes the frozen generations before it freezes another one: reads search all
// generations, so a store that refuses writes must not cause a new generation every second.
func (m *Machine) flushUnless(mayGrow func() bool) error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if err := m.writeFrozen(); boltstore.IsFull(err) && m.mergeDeletions() {
		return m.writeFrozen()
	} else if err != nil {
		return err
	}
	m.mu.Lock()
	if !mayGrow() {
		m.freezeGeneration()
	}
	m.mu.Unlock()
	return m.writeFrozen()
}

// mergeDeletions makes one generation of all, if the later ones delete rows. The oldest has found
// no room, and would keep these deletions from the store for ever. The caller holds writing.
func (m *Machine) mergeDeletions() bool {
	m.mu.Lock()
	oldest := m.gens[0]
	if !slices.ContainsFunc(m.gens[1:], (*generation).hasDeletion) {
		m.mu.Unlock()
		return false
	}
	frozen := m.freezeGeneration()
	m.mu.Unlock()
	merged := mergeGenerations(frozen)
	m.mu.Lock()
	defer m.mu.Unlock()
	merged.since, m.gens = oldest.since, append([]*generation{merged}, m.gens[len(frozen):]...)
	return true
}

// writeFrozen moves the frozen generations to the store, one by one. The caller holds writing.
func (m *Machine) writeFrozen() error {
	m.mu.Lock()
	full, s := m.gens[:len(m.gens)-1], m.store
	m.mu.Unlock()
	for _, g := range full {
		m.prefetchRows(g.keys)
		err := m.cfg.Fault.At("state.checkpoint")
		if err == nil {
			err = m.writeGeneration(s, g)
		}
		if err == nil {
			err = m.cfg.Fault.At("state.checkpointed")
		}
		if err != nil {
			return lcfs.E("write state", lcfs.Other, err) // keeps the cause's kind, such as NoSpace
		}
		m.mu.Lock()
		m.gens, m.saved, m.stored = m.gens[1:], g.applied, s.Used()
		m.flushes++
		m.flushed.Broadcast()
		m.mu.Unlock()
	}
	return nil
}

// writeTo puts all rows of a frozen generation, in order.
func (g *generation) writeTo(b boltstore.Batch) error {
	for n := g.head.next[0]; n != nil; n = n.next[0] {
		var err error
		switch {
		case n.val == nil:
		case len(n.val) == 0:
			err = b.Delete([]byte(n.key))
		default:
			err = b.Put([]byte(n.key), n.val)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
