package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/test/harness"
)

// A ledger has one entry for each kind of change. An entry is the number of the last holder that
// has made such a change.
const (
	entryWritten  = iota // the bytes of the file "written"
	entryAppended        // the last bytes of the file "appended"
	entryResized         // the size of the file "resized"
	entryRenamed         // the only name in the directory "renamed"
	entries
)

var entryNames = [entries]string{"written", "appended", "resized", "renamed"}

const digits = 6 // of a number in a file

// ledger is a directory that programs use only under a lock.
type ledger struct {
	dir  string
	lock locks.Lock

	mu      sync.Mutex
	holders []*holder // in the order in which they got the lock; guarded by mu
}

// holder is one program from its lock to its unlock. A mount runs one program at a time, because
// fs.Files takes a whole volume for one program.
type holder struct {
	*ledger
	s      *simulation
	m      *mount
	root   *fs.Root
	rnd    *rand.Rand
	number int // its index in holders, plus 1

	found    [entries]int  // when it got the lock
	changed  [entries]bool // its calls have succeeded
	isSynced bool          // a sync has then reported no loss
}

// TestSimLocks cuts off the holders of locks, while other programs want these locks or do not. It
// runs a third of LCFS_TEST_SEEDS.
func TestSimLocks(t *testing.T) {
	first, count := harness.Seed(t), (harness.EnvNumber(t, "LCFS_TEST_SEEDS", 1)+2)/3
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestSimLocks ./test/sim", seed)
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				defer time.AfterFunc(longest, func() { panic("it does not come to an end") }).Stop()
				simulateLocks(newSimulation(newCluster(t, disk, seed, 1+2*int(seed/2%2), 1, 1), seed, 3))
			})
		})
	}
}

func simulateLocks(s *simulation) {
	if len(s.masters) > 1 {
		time.Sleep(time.Minute) // until all masters vote
	}
	ledgers := []*ledger{s.createLedger("flock", "lock", true), s.createLedger("fcntl", "written", false)}
	for round := 0; round < 8 && !s.Failed(); round++ {
		i := s.rnd.IntN(2)
		s.runLockRound(fmt.Sprint("round", round), ledgers[i], ledgers[1-i])
		for _, l := range ledgers {
			s.workers[0].holdLock(s, l, false) // sees what the last holder has left
			l.checkHolders(s.T)
		}
	}
	for _, w := range s.workers {
		must(s.T, w.mount.volume.Close(bg))
	}
	s.stop()
}

// createLedger returns a ledger whose lock is on the file with this name.
func (s *simulation) createLedger(dir, locked string, flock bool) *ledger {
	m := s.workers[0].mount
	root := m.volume.Root(bg)
	must(s.T, errors.Join(root.MkdirAll(dir+"/renamed", 0o755), root.WriteFile(dir+"/renamed/0", nil, 0o644),
		root.WriteFile(dir+"/written", formatEntry(0), 0o644), root.WriteFile(dir+"/appended", formatEntry(0), 0o644),
		root.WriteFile(dir+"/resized", nil, 0o644), root.WriteFile(dir+"/lock", nil, 0o644), m.volume.Sync(bg)))
	ino, _, err := m.resolvePath(dir + "/" + locked)
	must(s.T, err)
	return &ledger{dir: dir, lock: locks.Lock{Ino: ino, Flock: flock, Range: lcfs.Range{Len: locks.End}}}
}

func formatEntry(number int) []byte { return fmt.Appendf(nil, "%0*d", digits, number) }

// runLockRound cuts off one mount while its program has the lock of own. The other programs want
// that lock, or the lock of spare.
func (s *simulation) runLockRound(name string, own, spare *ledger) {
	order := s.rnd.Perm(len(s.workers))
	victim, others := s.workers[order[0]], []*worker{s.workers[order[1]], s.workers[order[2]]}
	isWanted, leaderMayChange := s.rnd.IntN(3) > 0, s.rnd.IntN(5) == 0
	wanted := spare
	if isWanted {
		wanted = own
	}
	s.addToTrace("%s: %s has the lock of %s, and the others want that of %s", name, victim.ip, own.dir, wanted.dir)
	// The victim gets a write lease on this directory. Its session ends when another mount looks.
	root := victim.mount.volume.Root(bg)
	must(s.T, errors.Join(root.Mkdir(name, 0o755), root.WriteFile(name+"/file", nil, 0o644), victim.mount.volume.Sync(bg)))
	h := victim.takeLock(s, own, true)
	var breaking, working sync.WaitGroup
	calls, strikeAt, delay := 0, s.rnd.IntN(5), s.randomDuration(2*time.Millisecond)
	err := h.changeEntries(entries, func() {
		if calls == strikeAt {
			breaking.Go(func() {
				time.Sleep(delay)
				s.cutOff(victim.ip)
				s.startRivals(&working, others, name, wanted)
				s.endCutLater(victim, leaderMayChange)
			})
		}
		calls++
		pauses := []time.Duration{0, 0, 20 * time.Millisecond, 30 * time.Second}
		time.Sleep(time.Duration(h.rnd.Int64N(int64(pauses[h.rnd.IntN(len(pauses))]) + 1)))
	})
	breaking.Wait()
	isStopped := h.isStopped()
	s.addToTrace("holder %d of %s is stopped: %v; its changes: %v", h.number, own.dir, isStopped, err)
	if isStopped && !isWanted && !leaderMayChange {
		s.Errorf("holder %d of %s has lost a lock that nobody wanted", h.number, own.dir)
	}
	h.unlock()
	if h.isStopped() {
		s.Errorf("%s stays stopped after the unlock", victim.ip)
	}
	working.Wait()
	dir, _, err := victim.mount.resolvePath(own.dir)
	must(s.T, err)
	victim.mount.collectSyncErrors(dir)
	s.eventually("synced", func() error { return victim.mount.volume.Sync(bg) })
}

// startRivals has mounts look at a directory, and take turns with the lock of a ledger.
func (s *simulation) startRivals(working *sync.WaitGroup, rivals []*worker, dir string, l *ledger) {
	working.Go(func() {
		if _, err := rivals[0].mount.Look(dir); err != nil {
			s.Errorf("%s looks at %s: %v", rivals[0].ip, dir, err)
		}
	})
	for _, w := range rivals {
		working.Go(func() {
			for range w.rnd.IntN(2) + 1 {
				w.holdLock(s, l, w.rnd.IntN(4) > 0)
			}
		})
	}
}

// endCutLater connects a mount again, mostly after the end of its session.
func (s *simulation) endCutLater(victim *worker, killsMaster bool) {
	time.Sleep(5*time.Second + time.Duration(s.rnd.Int64N(int64(25*time.Second))))
	if killsMaster {
		s.crashAndRestart(bg, s.masters[s.rnd.IntN(len(s.masters))])
	}
	s.addToTrace("%s is back", victim.ip)
	s.net.EndCuts()
}

// holdLock runs a program whose mount stays connected, so all its calls must succeed.
func (w *worker) holdLock(s *simulation, l *ledger, write bool) {
	h := w.takeLock(s, l, write)
	if write {
		if err := h.changeEntries(w.rnd.IntN(3), func() {}); err != nil {
			s.Errorf("holder %d of %s, at %s: %v", h.number, l.dir, w.ip, err)
		}
	}
	if w.rnd.IntN(8) == 0 { // the earlier holder may come back meanwhile
		time.Sleep(10 * time.Second)
	}
	h.unlock()
}

// takeLock starts a program, which waits for the lock of a ledger, and reads the entries.
func (w *worker) takeLock(s *simulation, l *ledger, write bool) *holder {
	m := w.mount
	h := &holder{ledger: l, s: s, m: m, root: m.volume.Root(m.ctx), rnd: w.rnd}
	lock, waits := l.lock, w.rnd.IntN(2) == 0
	lock.Write = write
	if w.rnd.IntN(4) == 0 { // so that the mount gets a lease on the file's locks
		for i := 0; i < 5 && m.files.Lock(m.ctx, lock, false) == nil; i++ {
			h.unlock()
		}
	}
	err := m.files.Lock(m.ctx, lock, waits)
	for lcfs.KindOf(err) == lcfs.Locked {
		time.Sleep(500 * time.Millisecond)
		err = m.files.Lock(m.ctx, lock, false)
	}
	l.mu.Lock()
	l.holders = append(l.holders, h)
	h.number = len(l.holders)
	l.mu.Unlock()
	if err := cmp.Or(err, h.readEntries()); err != nil {
		s.Errorf("holder %d of %s, at %s: %v", h.number, l.dir, w.ip, err)
	}
	s.addToTrace("%s is holder %d of %s, and finds %v", w.ip, h.number, l.dir, h.found)
	return h
}

func (h *holder) readEntries() error {
	found, err := h.m.Look(h.dir + "/renamed")
	if err != nil || len(found) != 2 {
		return cmp.Or(err, fmt.Errorf("the names are %q", found))
	}
	for name := range found {
		_, _ = fmt.Sscanf(name, h.dir+"/renamed/%d", &h.found[entryRenamed]) // fails for the directory
	}
	for _, entry := range []int{entryWritten, entryAppended, entryResized} {
		content, err := h.m.Read(h.dir + "/" + entryNames[entry])
		h.found[entry] = len(content)
		if err == nil && entry != entryResized {
			h.found[entry], err = strconv.Atoi(string(content[max(0, len(content)-digits):]))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changeEntries puts the holder's number into so many entries, and syncs. Like a careless program,
// it goes on after an error. It calls pause before each change, and before each close.
func (h *holder) changeEntries(count int, pause func()) (all error) {
	for _, entry := range h.rnd.Perm(entries)[:count] {
		err := h.changeEntry(entry, pause)
		h.changed[entry], all = err == nil, errors.Join(all, err)
	}
	err := h.m.volume.Sync(bg)
	h.isSynced = err == nil
	return errors.Join(all, err)
}

// changeEntry uses both Files and Root. A call of Root resolves its path first, and so it may wait
// for the masters between its start and its change.
func (h *holder) changeEntry(entry int, pause func()) error {
	name := h.dir + "/" + entryNames[entry]
	var change, finish func() error
	switch entry {
	case entryRenamed:
		change = func() error {
			return h.root.Rename(fmt.Sprint(name, "/", h.found[entry]), fmt.Sprint(name, "/", h.number))
		}
		finish = func() error { return nil }
	case entryResized:
		f, err := h.root.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		change, finish = func() error { return f.Truncate(int64(h.number)) }, f.Close
	default:
		f, err := h.m.open(name, false, entry == entryAppended)
		if err != nil {
			return err
		}
		change = func() error { _, err := f.WriteAt(formatEntry(h.number), 0); return err }
		finish = f.Close
	}
	pause()
	newest := h.countHolders()
	err := change()
	if err == nil && newest != h.number {
		h.s.Errorf("holder %d of %s has changed %s, in a call that began after holder %d had got the lock",
			h.number, h.dir, name, newest)
	}
	pause()
	return errors.Join(err, finish())
}

// isStopped reports whether the program has lost its lock.
func (h *holder) isStopped() bool {
	f, err := h.root.Open(h.dir + "/lock")
	if err == nil {
		err = f.Close()
	}
	if err != nil && !errors.Is(err, syscall.EIO) {
		h.s.Errorf("holder %d of %s: %v", h.number, h.dir, err)
	}
	return err != nil
}

func (h *holder) unlock() {
	if err := h.m.files.Unlock(h.m.ctx, h.lock); err != nil {
		h.s.Errorf("%s unlocks %s: %v", h.m.ip, h.dir, err)
	}
}

func (l *ledger) countHolders() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.holders)
}

// checkHolders checks that each holder has found the entries as the holder before it has left them.
// No program may run meanwhile.
func (l *ledger) checkHolders(t *testing.T) {
	for i, h := range l.holders[1:] {
		before := l.holders[i]
		for entry, found := range h.found {
			switch {
			case found == before.number:
			case found != before.found[entry]:
				t.Errorf("%s/%s: the change of holder %d has taken effect after holder %d had got the lock",
					l.dir, entryNames[entry], found, before.number)
			case before.changed[entry] && before.isSynced:
				t.Errorf("%s/%s: holder %d does not find the synced change of holder %d", l.dir, entryNames[entry],
					h.number, before.number)
			}
		}
	}
}
