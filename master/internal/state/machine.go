package state

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Config configures a Machine.
type Config struct {
	Dir string // exists; the state's file is Dir/state.db
	Log *slog.Logger
	// Fatal ends the process with err as the reason. The state calls it when it cannot go on
	// without a difference to the other masters: a command of a newer lcfs, a disk that failed.
	// nil, or a return from it, is a panic.
	Fatal func(err error)
	Fault *fault.Set // points: state.checkpoint, and state.checkpointed behind it; state.restore
}

const (
	fileName      = "state.db"
	newSuffix     = ".new"
	damagedSuffix = ".damaged"

	flushEvery = time.Second
	// of a generation, which then is frozen: each is one transaction of the store, and that has in
	// memory all pages that it changes
	flushRows = 20_000
	flushSize = 32 << 20
	maxAge    = 30 * time.Second // of the overlay's oldest row; then Apply waits
)

// sys is what the state has besides its rows. It is written as the row tSys whenever the overlay
// moves to the store.
type sys struct {
	Applied   uint64
	NextRange uint64 // number of the next inode range
	NextChunk uint64 // counter of the next chunk id; 0 before Init
	Sum       uint64 // over all changes of rows so far
	Mark      StateChecksum
	Counters  Counters
	format    uint8 // version of the row

	// In snapshotSys and later ones.
	Latest    uint64 // the newest snapshot that stays; 0: none
	Snapshots uint64 // the greatest number that one has had
	Kept      int64  // bytes in chunks that only snapshots have

	// In indexedSys.
	Indexed lcfs.ChunkID   // chunks up to this one are in the indexes of index.go
	UsesTo  meta.ExtentKey // extents up to this one are among the uses of their chunks
	Turns   uint64         // rows in tTurn
}

// Mark is the sum over all changes of rows as of a log entry. The state has one taken every
// markEvery entries, for masters of the first release.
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
		u64(c, &s.Turns)
	}
}

// Versions of the row. Masters that do not know what the state has would leave that as it is, also
// while they lead; so they must not even begin with it.
const (
	newerSys    = 2 // there is a row tNewest
	snapshotSys = 3 // there is, or was, a snapshot
	indexedSys  = 4 // there are the indexes of index.go, or they are being made
)

func (s *sys) encode() []byte {
	b := encode(nil, s)
	b[0] = max(b[0], s.format)
	return b
}

func parseSys(b []byte) (s sys, err error) {
	if len(b) > 0 && b[0] > version && b[0] <= indexedSys {
		s.format = b[0]
		b = append([]byte{version}, b[1:]...)
	}
	err = decode(b, &s)
	return s, err
}

// Machine is the state. All methods are safe for concurrent use, but Apply, Snapshot and
// Restore exclude one another.
type Machine struct {
	cfg     Config
	running sync.WaitGroup
	stop    chan struct{}
	wake    chan struct{} // the overlay is full
	noRoom  atomic.Bool   // for what is in the overlay, on the store's disk
	damaged atomic.Bool   // the store, as look has found
	tx      *tx           // of Apply
	// what View.Servers returned last, nil if rows of servers have changed since; set under mu
	servers atomic.Pointer[[]Server]

	writing sync.Mutex // held while store is written or replaced; before mu

	mu      sync.RWMutex
	flushed *sync.Cond // on mu: flushes has risen
	store   store      // guarded by mu
	// guarded by mu: over the store, oldest first; all but the last are frozen
	gens    []*generation
	flushes int           // guarded by mu
	sys     sys           // guarded by mu
	kept    uint64        // guarded by mu: Applied as of the last frozen generation or the store
	lately  recentWindows // guarded by mu
	sums    sums          // guarded by mu
	written written       // guarded by mu
}

var _ consensus.Machine = (*Machine)(nil)

// Open reads the state in cfg.Dir, or makes an empty one, also in the place of one that is damaged:
// the log and its snapshots have all that was in it. Close it.
func Open(cfg Config) (*Machine, error) {
	path := filepath.Join(cfg.Dir, fileName)
	if err := os.Remove(path + newSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, lcfs.E("open state", lcfs.Other, err)
	}
	whole, err := wasWhole(path)
	if err != nil {
		return nil, lcfs.E("open state", lcfs.Other, err)
	}
	s, err := openWhole(path, !whole)
	if lcfs.KindOf(err) == lcfs.Corrupt {
		cfg.Log.Warn("the state is damaged and is made anew from the log", "file", path, "kept", path+damagedSuffix,
			"err", err)
		if err = os.Rename(path, path+damagedSuffix); err == nil {
			s, err = openBolt(path)
		}
	}
	if err != nil {
		return nil, lcfs.E("open state "+path, lcfs.Other, err)
	}
	m := &Machine{cfg: cfg, stop: make(chan struct{}), wake: make(chan struct{}, 1)}
	m.flushed = sync.NewCond(&m.mu)
	m.tx = &tx{history: newHistory(m), step: freeStep, page: sweepStep}
	if err := m.use(s); err != nil {
		return nil, errors.Join(err, s.close())
	}
	m.running.Go(m.write)
	if whole {
		m.running.Go(func() { m.look(s) })
	} else {
		m.noteWhole(true)
	}
	return m, nil
}

// Remove removes the state in dir, which nobody has open.
func Remove(dir string) error {
	path := filepath.Join(dir, fileName)
	for _, name := range []string{path + wholeSuffix, path} {
		if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return lcfs.E("remove state", lcfs.Other, err)
		}
	}
	return disk.SyncDir(dir)
}

// use replaces the store, and drops the overlay.
func (m *Machine) use(s store) error {
	v, err := s.read()
	if err != nil {
		return lcfs.E("open state", lcfs.IO, err)
	}
	defer v.release()
	var next sys
	if row := v.get(key(tSys)); row != nil {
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

// Close writes what is not yet in the store and closes it. No other call may be under way or
// follow.
func (m *Machine) Close() error {
	close(m.stop)
	m.running.Wait()
	err := errors.Join(m.flush(), m.store.close())
	if err != nil || m.damaged.Load() {
		return errors.Join(err, forgetWhole(filepath.Join(m.cfg.Dir, fileName)))
	}
	m.noteWhole(false)
	return nil
}

// Applied returns the index of the last command in the state.
func (m *Machine) Applied() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.sys.Applied
}

// View calls f with the state as it is now. f must be quick, must not wait for
// anything, and must not call View.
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
		m.fatal(lcfs.Errorf("apply", lcfs.KindOf(e.err), "log entry %d: %w; a newer lcfs may know it", index, e.err))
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

// flushSoon wakes write if there is much to write.
func (m *Machine) flushSoon() {
	if g := m.gens[len(m.gens)-1]; len(g.nodes) >= flushRows || g.size >= flushSize {
		m.freeze()
		select {
		case m.wake <- struct{}{}:
		default:
		}
	}
}

// Full reports whether the disk has no room for what was applied last. Commands that free
// something should still come.
func (m *Machine) Full() bool { return m.noRoom.Load() }

// overlayLimit returns how many rows, and bytes of values, the overlay may have for a process with
// so much memory; then Apply waits. A row takes some 250 bytes beside its value.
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
	if ferr := forgetWhole(filepath.Join(m.cfg.Dir, fileName)); ferr != nil {
		err = errors.Join(err, ferr)
	}
	if m.cfg.Fatal != nil {
		m.cfg.Fatal(err)
	}
	panic(err)
}

// write moves the overlay into the store, again and again, until Close.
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
		if err != nil && !isFull(err) {
			m.fatal(err)
		}
		if full := err != nil; m.noRoom.Swap(full) != full {
			m.cfg.Log.Warn("disk of the masters' state", "full", full, "err", err)
		}
	}
}

// isFull reports whether the disk had no room for the overlay, which can be tried again; after a
// failed sync nothing can.
func isFull(err error) bool {
	var write *fs.PathError
	return errors.As(err, &write) && lcfs.KindOf(write) == lcfs.NoSpace
}

// freeze begins a new generation, so that those before it can be read without mu. Needs mu.
func (m *Machine) freeze() []*generation {
	g := m.gens[len(m.gens)-1]
	if m.sys.Applied != m.kept {
		m.kept = m.sys.Applied
		g.node(key(tSys)).val = m.sys.encode()
		m.gens = append(m.gens[:len(m.gens):len(m.gens)], newGeneration())
	} else { // there is nothing in it
		g.since = time.Now()
	}
	return m.gens[:len(m.gens)-1]
}

// flush writes the overlay, as it is now, to the store. What was frozen before goes
// first: while the store cannot be written, the overlay gets no further generation before the last
// is full, as reads have to search all.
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

// writeFrozen moves the generations that are frozen by now to the store, one after another. writing
// is held.
func (m *Machine) writeFrozen() error {
	m.mu.Lock()
	full, s := m.gens[:len(m.gens)-1], m.store
	m.mu.Unlock()
	for _, g := range full {
		m.fetchAll(g.keys)
		err := m.cfg.Fault.At("state.checkpoint")
		if err == nil {
			err = s.write(g.write)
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
func (g *generation) write(b batch) error {
	for n := g.head.next[0]; n != nil; n = n.next[0] {
		var err error
		switch {
		case n.val == nil:
		case len(n.val) == 0:
			err = b.del([]byte(n.key))
		default:
			err = b.put([]byte(n.key), n.val)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
