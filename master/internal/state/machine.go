package state

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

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
	// A generation is frozen at this many rows or bytes. It becomes one transaction of the store,
	// which holds all changed pages in memory.
	flushRows = 20_000
	flushSize = 32 << 20
	maxAge    = 30 * time.Second // of the overlay's oldest row; then Apply waits
)

// sys holds the state's totals and positions. Each frozen generation stores them as the row tSys.
type sys struct {
	Applied   uint64
	NextRange uint64 // number of the next inode range
	NextChunk uint64 // counter of the next chunk id; 0 before Init
	Sum       uint64 // over all changes of rows so far
	Mark      StateChecksum
	Counters  Counters
	format    uint8 // version of the row

	// From format snapshotSys on.
	Latest    uint64 // the newest snapshot that is not dropped; 0: none
	Snapshots uint64 // the greatest snapshot number so far
	Kept      int64  // bytes in chunks that only snapshots have

	// From format indexedSys on.
	Indexed     lcfs.ChunkID   // chunks up to this one are in the indexes of index.go
	UsesTo      meta.ExtentKey // extents up to this one are counted in tUses
	Transitions uint64         // rows in tTransition

	// From format projectSys on.
	Projects uint64 // rows in tProject

	// From format metadataSys on.
	Counted string // the metadata of projects includes the volume's rows up to this key
}

// StateChecksum is the sum over all changes of rows up to a log entry. The state stores one every
// markEvery entries, because masters of the first release compare them.
type StateChecksum struct{ Index, Sum uint64 }

const markEvery = 4096

func (k *StateChecksum) fields(c *codec) {
	u64(c, &k.Index)
	u64(c, &k.Sum)
}

func (s *sys) initialized() bool { return s.NextChunk > 0 }

func (s *sys) fields(c *codec) {
	u64(c, &s.Applied)
	u64(c, &s.NextRange)
	u64(c, &s.NextChunk)
	u64(c, &s.Sum)
	s.Mark.fields(c)
	s.Counters.fields(c)
	if s.format >= snapshotSys {
		u64(c, &s.Latest)
		u64(c, &s.Snapshots)
		u64(c, &s.Kept)
	}
	if s.format >= indexedSys {
		u64(c, &s.Indexed)
		u64(c, &s.UsesTo.Ino)
		u64(c, &s.UsesTo.Off)
		u64(c, &s.Transitions)
	}
	if s.format >= projectSys {
		u64(c, &s.Projects)
	}
	if s.format >= metadataSys {
		str(c, &s.Counted)
	}
}

// Formats of the row tSys after the first. An older master would leave rows that it does not know
// unchanged, also while it leads; the format keeps it from opening such a state. Released masters
// leave all these formats behind, and a replay of the log passes through them (docs/FORMATS.md).
const (
	versionedSys = 2 // the row tClusterVersion exists
	snapshotSys  = 3 // a snapshot exists or has existed
	indexedSys   = 4 // the indexes of index.go exist or are being built
	codedSys     = 5 // a chunk has or has had a shard
	projectSys   = 6 // a project exists or has existed
	backupSys    = 7 // a backup has had a row, or a chunk has been ForMoves
	metadataSys  = 8 // the metadata of projects is counted, or is being counted
)

func (s *sys) encode() []byte {
	b := encode(nil, s)
	b[0] = max(b[0], s.format)
	return b
}

func parseSys(b []byte) (s sys, err error) {
	if len(b) > 0 && b[0] > version && b[0] <= metadataSys {
		s.format = b[0]
		b = append([]byte{version}, b[1:]...)
	}
	err = decode(b, &s)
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
	servers atomic.Pointer[[]Server]

	writing sync.Mutex // held while store is written or replaced; lock it before mu

	mu      sync.RWMutex
	flushed *sync.Cond // on mu: flushes has risen
	store   store      // guarded by mu
	// guarded by mu: over the store, oldest first; all but the last are frozen
	gens    []*generation
	flushes int           // guarded by mu
	sys     sys           // guarded by mu
	kept    uint64        // guarded by mu: Applied as of the last frozen generation or the store
	recent  recentWindows // guarded by mu
	sums    sums          // guarded by mu
	written written       // guarded by mu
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
	m := &Machine{cfg: cfg, stop: make(chan struct{}), wake: make(chan struct{}, 1)}
	m.flushed = sync.NewCond(&m.mu)
	m.tx = &tx{history: newHistory(m), step: freeStep, page: sweepStep}
	if err := m.use(s); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	m.running.Go(m.write)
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

// use replaces the store, and drops the overlay.
func (m *Machine) use(s store) error {
	v, err := s.Read()
	if err != nil {
		return lcfs.E("open state", lcfs.IO, err)
	}
	defer v.Release()
	var next sys
	if row := v.Get(key(tSys)); row != nil {
		if next, err = parseSys(row); err != nil {
			return lcfs.E("open state", lcfs.Other, err)
		}
	}
	m.store, m.sys, m.kept = s, next, next.Applied
	m.gens = []*generation{newGeneration()}
	m.sums = sums{}
	m.sums.note(StateChecksum{next.Applied, next.Sum})
	m.flushes++
	m.servers.Store(nil)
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
	return m.sys.Applied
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
	commands := make([]readEntry, len(entries))
	for i := range entries {
		commands[i].entry, commands[i].err = parseEntry(entries[i].Data)
	}
	m.fetch(commands)
	defer m.tx.release()
	for i := range entries {
		results[i] = m.applyOne(entries[i].Index, &commands[i])
	}
	return results
}

type readEntry struct {
	entry
	err error
}

func (m *Machine) applyOne(index uint64, e *readEntry) any {
	if e.err != nil {
		m.fatal(lcfs.Errorf("apply", lcfs.KindOf(e.err), "log entry %d: %w", index, e.err).
			WithRemedy("a newer lcfs may know it"))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if index <= m.sys.Applied {
		return nil
	}
	m.wait()
	r := m.tx.apply(index, e.entry)
	if index/markEvery != m.sys.Applied/markEvery {
		m.sys.Mark = StateChecksum{index, m.sys.Sum}
	}
	m.sys.Applied = index
	m.sums.note(StateChecksum{index, m.sys.Sum})
	m.flushSoon()
	return r
}

// flushSoon freezes the newest generation if it is full, and wakes write.
func (m *Machine) flushSoon() {
	if g := m.gens[len(m.gens)-1]; len(g.nodes) >= flushRows || g.size >= flushSize {
		m.freeze()
		select {
		case m.wake <- struct{}{}:
		default:
		}
	}
}

// IsFull reports whether the disk has no room for the latest changes. The leader should still
// propose commands that free space.
func (m *Machine) IsFull() bool { return m.noRoom.Load() }

// overlayLimit returns the number of rows and the bytes of values at which Apply waits, for a
// process with this much memory. A row takes about 250 bytes beside its value.
func overlayLimit(memory int64) (rows, size int) {
	return int(min(400_000, max(2*flushRows, memory>>13))), int(min(256<<20, max(flushSize, memory>>4)))
}

// wait blocks Apply while the store does not keep up.
func (m *Machine) wait() {
	mostRows, mostSize := overlayLimit(memory())
	for {
		rows, size := 0, 0
		for _, g := range m.gens {
			rows += len(g.nodes)
			size += g.size
		}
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

// write flushes the overlay every second, and whenever a generation is full, until Close.
func (m *Machine) write() {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-tick.C:
		case <-m.wake:
		}
		err := m.flush()
		if err != nil && !boltstore.IsFull(err) {
			m.fatal(err)
		}
		if full := err != nil; m.noRoom.Swap(full) != full {
			m.cfg.Log.Warn("disk of the masters' state", "full", full, "err", err)
		}
	}
}

// freeze begins a new generation and returns the older ones, which can now be read without mu. The
// caller holds mu.
func (m *Machine) freeze() []*generation {
	g := m.gens[len(m.gens)-1]
	if m.sys.Applied != m.kept {
		m.kept = m.sys.Applied
		g.node(key(tSys)).val = m.sys.encode()
		m.gens = append(m.gens[:len(m.gens):len(m.gens)], newGeneration())
	} else { // the generation is empty
		g.since = time.Now()
	}
	return m.gens[:len(m.gens)-1]
}

// flush writes the current overlay to the store. It writes the frozen generations before it freezes
// another one: reads search all generations, so a store that refuses writes must not cause a new
// generation every second.
func (m *Machine) flush() error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if err := m.writeFrozen(); err != nil {
		return err
	}
	m.mu.Lock()
	m.freeze()
	m.mu.Unlock()
	return m.writeFrozen()
}

// writeFrozen moves the frozen generations to the store, one by one. The caller holds writing.
func (m *Machine) writeFrozen() error {
	m.mu.Lock()
	full, s := m.gens[:len(m.gens)-1], m.store
	m.mu.Unlock()
	for _, g := range full {
		m.fetchAll(g.keys)
		err := m.cfg.Fault.At("state.checkpoint")
		if err == nil {
			err = s.Write(g.write)
		}
		if err == nil {
			err = m.cfg.Fault.At("state.checkpointed")
		}
		if err != nil {
			return lcfs.E("write state", lcfs.Other, err) // keeps the cause's kind, such as NoSpace
		}
		m.mu.Lock()
		m.gens = m.gens[1:]
		m.flushes++
		m.flushed.Broadcast()
		m.mu.Unlock()
	}
	return nil
}

// write puts all rows of a frozen generation, in order.
func (g *generation) write(b boltstore.Batch) error {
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
