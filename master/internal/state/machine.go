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
	"lcfs/pkg/wait"
)

// Config configures a Machine.
type Config struct {
	Dir string // must exist; the state's file is Dir/state.db
	Log *slog.Logger
	// Fatal ends the process with err as the reason. The state calls Fatal when going on would make
	// it differ from the other masters: at a command of a newer lcfs, at a damaged page, or when
	// the disk fails. Several goroutines may call it. If Fatal is nil or returns, the state panics.
	Fatal func(err error)
	Fault *fault.Set  // points: state.checkpoint, state.checkpointed, state.restore
	Loops *wait.Loops // each command wakes them; nil unless the volume is local
}

const (
	fileName      = "state.db"
	newSuffix     = boltstore.NewSuffix
	damagedSuffix = ".damaged"

	flushEvery = time.Second
	// A generation is frozen at this many rows or bytes; scattered rows may be more (scatter.go).
	// It becomes one transaction of the store, which holds all changed pages in memory.
	flushRows = 20_000
	flushSize = 32 << 20
	maxAge    = 30 * time.Second // of a frozen generation; then Apply waits
)

// Machine is the state machine. Its methods are safe for concurrent use, but calls of Apply,
// Snapshot and Restore must not overlap.
type Machine struct {
	cfg     Config
	running sync.WaitGroup
	stop    chan struct{}
	wake    chan struct{} // the overlay is full
	noRoom  atomic.Bool   // the store's disk has no room for the overlay
	failed  atomic.Bool   // fatal was called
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
	gens       []*generation
	flushes    int             // guarded by mu
	totals     totals          // guarded by mu
	kept       uint64          // guarded by mu: Applied as of the last frozen generation or the store
	recent     recentWindows   // guarded by mu
	recentDirs recentDirs      // guarded by mu
	checksums  recentChecksums // guarded by mu
	written    bytesWritten    // guarded by mu
	raised     raisedChunks    // guarded by mu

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
	m := &Machine{cfg: cfg, stop: make(chan struct{}), wake: make(chan struct{}, 1), mostLeaves: mostLeaves}
	m.flushed = sync.NewCond(&m.mu)
	m.tx = &tx{history: newHistory(m), margin: metadataMargin, step: freeStep, page: sweepStep}
	err := m.openStore(path)
	if errors.Is(err, boltstore.ErrDamaged) { // the first attempt has used up the saved sums
		err = m.openStore(path)
	}
	if err != nil {
		return nil, err
	}
	m.measureDisk()
	m.running.Go(m.runFlusher)
	return m, nil
}

// openStore opens and uses the store, or an empty one if the store's full check fails.
func (m *Machine) openStore(path string) error {
	s, err := boltstore.Open(path)
	if lcfs.KindOf(err) == lcfs.Corrupt {
		m.cfg.Log.Warn("the state is damaged and is made anew from the log", "file", path, "kept", path+damagedSuffix,
			"err", err)
		if err = os.Rename(path, path+damagedSuffix); err == nil {
			s, err = boltstore.OpenUnchecked(path)
		}
	}
	if err != nil {
		return lcfs.E("open state "+path, lcfs.Other, err)
	}
	if s.NeedsRebuild() {
		m.cfg.Log.Warn("an earlier lcfs has left a fault in the state's file, which can crash this master; "+
			"free as much disk space as the file has, and restart the master", "file", path, "bytes", s.Size())
	}
	if err := m.useStore(s); err != nil {
		return errors.Join(err, s.Close())
	}
	return nil
}

// Remove deletes the state in dir. The state must not be open.
func Remove(dir string) error {
	path := filepath.Join(dir, fileName)
	for _, name := range []string{path + boltstore.SumsSuffix, path} {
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
	var row []byte
	if err := boltstore.CatchDamage(func() { row = v.Get(tableKey(tTotals)) }); err != nil {
		return lcfs.E("open state", lcfs.Corrupt, err)
	}
	var next totals
	if row != nil {
		if next, err = parseTotals(row); err != nil {
			return lcfs.E("open state", lcfs.Other, err)
		}
	}
	m.store, m.totals, m.kept = s, next, next.Applied
	m.saved, m.stored = next.Applied, s.Used()
	m.gens = []*generation{newGeneration()}
	m.checksums, m.raised, m.recentDirs = recentChecksums{}, raisedChunks{}, newRecentDirs(next.Applied)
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
	err := m.flush()
	if err == nil && !m.failed.Load() {
		if err := m.store.SaveSums(); err != nil { // such as a full disk
			m.cfg.Log.Warn("the next start reads all of the state first", "err", err)
		}
	}
	return errors.Join(err, m.store.Close())
}

// AppliedIndex returns the index of the last command in the state.
func (m *Machine) AppliedIndex() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.totals.Applied
}

// View calls f with the current state. f must be quick, must not block, and must not call View.
func (m *Machine) View(f func(v *View)) {
	defer m.stopAtDamage()
	m.mu.RLock()
	defer m.mu.RUnlock()
	m.refuseDamagedStore()
	r := &reader{m: m}
	defer r.release()
	f(&View{r})
}

// Apply applies log entries in order and returns a *Result for each. Entries up to Applied are
// skipped and return nil.
func (m *Machine) Apply(entries []consensus.Entry) []any {
	defer m.stopAtDamage()
	m.cfg.Loops.Wake()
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
	m.refuseDamagedStore()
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

func (m *Machine) fatal(err error) {
	m.failed.Store(true)
	if m.cfg.Fatal != nil {
		m.cfg.Fatal(err)
	}
	panic(err)
}
