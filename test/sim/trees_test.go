package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// treeTrips has the round trips of the mounts that share a tree.
var treeTrips = [...]time.Duration{0, 10 * time.Millisecond, 80 * time.Millisecond, 30 * time.Millisecond}

// laptop is the mount that sleeps. It may lose its session, and with it the changes that no other
// mount has seen.
const laptop = len(treeTrips) - 1

// counter is a number that only one mount raises. Its reads are linearizable if each returns at
// least the floor at its start, and at most the ceiling at its end.
type counter struct {
	floor   atomic.Int64 // the highest value that a finished call has written or read
	ceiling atomic.Int64 // the highest value that a call has begun to write
}

func (c *counter) raiseFloor(to int64) {
	for old := c.floor.Load(); old < to && !c.floor.CompareAndSwap(old, to); {
		old = c.floor.Load()
	}
}

// treeDir is a directory in which each mount has a file. The file's name and size are counters.
type treeDir struct {
	ino     lcfs.Ino
	subdirs []*treeDir
	of      [len(treeTrips)]struct {
		file            lcfs.Ino
		name, size      counter
		listed, changed bool // by this mount
	}
}

const counterName = "%d.%d" // the mount and the value

// walker is a program that reads and changes shared trees.
type walker struct {
	*mount
	s     *simulation
	index int
	rnd   *rand.Rand
	// first listings and first changes of a directory that needed no request
	prefetched, upgraded int
}

// TestSimTrees has near and far mounts walk and rewrite one tree during faults. It runs a third of
// LCFS_TEST_SEEDS.
func TestSimTrees(t *testing.T) {
	first, count := harness.Seed(t), (harness.EnvNumber(t, "LCFS_TEST_SEEDS", 1)+2)/3
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestSimTrees ./test/sim", seed)
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				defer time.AfterFunc(longest, func() { panic("it does not come to an end") }).Stop()
				simulateTrees(newSimulation(newCluster(t, disk, seed, 1+2*int(seed/2%2), 1, 1), seed, 0))
			})
		})
	}
}

func simulateTrees(s *simulation) {
	time.Sleep(time.Minute) // until all masters vote
	var walkers []*walker
	for i, trip := range treeTrips {
		walkers = append(walkers, &walker{mount: s.mountBehindLine(i, trip), s: s, index: i,
			rnd: rand.New(rand.NewPCG(s.rnd.Uint64(), 0))})
	}
	prefetched, upgraded := 0, 0
	for round := 0; (round < 2 || prefetched == 0 || upgraded == 0) && !s.Failed(); round++ {
		if round == 20 {
			s.Fatalf("the mounts have used %d listings and %d write leases that came ahead", prefetched, upgraded)
		}
		maker := s.mountBehindLine(len(walkers), 0)
		top := s.makeTree(maker, fmt.Sprint("tree", round), 5, 3)
		must(s.T, maker.volume.Close(bg))
		s.shareTree(top, walkers)
		for _, w := range walkers[1:] {
			prefetched, upgraded = prefetched+w.prefetched, upgraded+w.upgraded
			w.prefetched, w.upgraded = 0, 0
		}
	}
	s.Logf("the mounts have used %d listings and %d write leases that came ahead", prefetched, upgraded)
	for _, w := range walkers {
		w.checkError(w.volume.Close(bg))
	}
	s.stop()
}

func (s *simulation) mountBehindLine(machine int, roundTrip time.Duration) *mount {
	ip := fmt.Sprint("10.0.3.", machine+1)
	s.net.Delay(ip, roundTrip/2)
	m, err := s.mountAt(ip)
	must(s.T, err)
	return m
}

// makeTree makes a tree. widths has the number of subdirectories in each directory of a level.
func (s *simulation) makeTree(m *mount, path string, widths ...int) *treeDir {
	ino, err := m.createInode(path, meta.TypeDir|0o755)
	must(s.T, err)
	d := &treeDir{ino: ino}
	for i := range d.of {
		d.of[i].file, err = m.createInode(path+"/"+fmt.Sprintf(counterName, i, 0), meta.TypeFile|0o644)
		must(s.T, err)
	}
	for i := 0; len(widths) > 0 && i < widths[0]; i++ {
		d.subdirs = append(d.subdirs, s.makeTree(m, fmt.Sprint(path, "/dir", i), widths[1:]...))
	}
	return d
}

// shareTree runs one round. Each fault begins during a walk, when prefetches are in flight.
func (s *simulation) shareTree(top *treeDir, walkers []*walker) {
	var working, breaking sync.WaitGroup
	walks := make(chan *walker)
	for _, w := range walkers {
		working.Go(func() { w.walkAndPause(top, walks) })
	}
	ctx, cancel := context.WithCancel(bg)
	breaking.Go(func() {
		for w := range walks {
			time.Sleep(s.randomDuration(5 * treeTrips[w.index]))
			s.disturbWalk(ctx, w)
		}
	})
	working.Wait()
	cancel()
	close(walks)
	breaking.Wait()
	for _, m := range s.masters {
		m.awaitServing()
	}
	for _, w := range walkers {
		w.walkTree(top, 0, 0)
	}
}

func (s *simulation) disturbWalk(ctx context.Context, w *walker) {
	master := s.masters[s.rnd.IntN(len(s.masters))]
	switch n := s.rnd.IntN(16); {
	case w.index == laptop && n%2 == 0:
		s.isolateFor(ctx, w.ip, 15*time.Second)
	case n < 3:
		s.crashAndRestart(ctx, master)
	case n < 4 && len(s.masters) > 1:
		s.isolateFor(ctx, master.ip, 5*time.Second)
	case n == 4:
		s.rekey(ctx, &worker{ip: w.ip, mount: w.mount})
	case n < 12:
		s.addToTrace("the connections of %s break", w.ip)
		w.host.ResetConnections()
	}
}

// walkAndPause walks a tree several times. During the pauses, the leader forgets disputes and
// unused leases go back. Walks begin at even seconds, so that they often meet.
func (w *walker) walkAndPause(top *treeDir, walks chan<- *walker) {
	const beat = 2 * time.Second
	for range 4 {
		time.Sleep(time.Until(time.Now().Truncate(beat).Add(time.Duration(1+w.rnd.IntN(5)) * beat)))
		time.Sleep(time.Duration(w.rnd.IntN(300)) * time.Millisecond)
		select {
		case walks <- w:
		default:
		}
		changes, skips := []float64{0, 0.2, 1}[w.rnd.IntN(3)], []float64{0, 0.4}[w.rnd.IntN(2)]
		w.s.addToTrace("%s walks, changes %v and skips %v of the directories", w.ip, changes, skips)
		w.walkTree(top, changes, skips)
	}
}

// walkTree checks a tree. It changes and skips directories with the given probabilities.
func (w *walker) walkTree(d *treeDir, changes, skips float64) {
	name, err := w.checkNames(d)
	if err == nil {
		err = w.checkSizes(d)
	}
	if err == nil && w.rnd.Float64() < changes {
		err = w.raiseCounter(d, name)
	}
	w.checkError(err)
	time.Sleep(time.Duration(w.rnd.IntN(20)) * time.Millisecond)
	for _, sub := range d.subdirs {
		if w.rnd.Float64() >= skips {
			w.walkTree(sub, changes, skips)
		}
	}
}

func (w *walker) checkError(err error) {
	if err != nil && (w.index != laptop || lcfs.KindOf(err) == lcfs.Corrupt) {
		w.s.Errorf("%s: a program got: %v", w.ip, err)
	}
}

// checkNames lists a directory, and returns the name of the walker's own file.
func (w *walker) checkNames(d *treeDir) (own string, err error) {
	var floors [len(treeTrips)]int64
	for i := range floors {
		floors[i] = d.of[i].name.floor.Load()
	}
	began := time.Now()
	list, _, err := w.files.List(w.ctx, d.ino)
	if err != nil {
		return "", err
	}
	if !d.of[w.index].listed && time.Since(began) == 0 {
		w.prefetched++
	}
	d.of[w.index].listed = true
	if len(list) != len(d.of)+len(d.subdirs) {
		w.s.Errorf("%s finds %v in directory %d", w.ip, list, d.ino)
	}
	for _, e := range list {
		var owner int
		var value int64
		if _, err := fmt.Sscanf(e.Name, counterName, &owner, &value); err != nil {
			continue // a subdirectory
		}
		w.checkValue(fmt.Sprint("name of inode ", e.Ino), owner, &d.of[owner].name, floors[owner], value)
		if owner == w.index {
			own = e.Name
		}
	}
	return own, nil
}

func (w *walker) checkSizes(d *treeDir) error {
	for _, owner := range w.rnd.Perm(len(d.of)) {
		c := &d.of[owner].size
		floor := c.floor.Load()
		a, err := w.files.GetAttr(w.ctx, d.of[owner].file)
		if err != nil {
			return err
		}
		w.checkValue(fmt.Sprint("size of inode ", a.Ino), owner, c, floor, a.Size)
	}
	return nil
}

func (w *walker) checkValue(what string, owner int, c *counter, floor, value int64) {
	if ceiling := c.ceiling.Load(); value < floor || value > ceiling {
		w.s.Errorf("at %v, %s reads %d as the %s, want %d to %d", time.Since(w.s.began), w.ip, value, what, floor, ceiling)
	}
	if owner != w.index {
		c.raiseFloor(value)
	}
}

// raiseCounter renames or extends the walker's own file.
func (w *walker) raiseCounter(d *treeDir, name string) (err error) {
	own, began := &d.of[w.index], time.Now()
	c := &own.size
	switch w.rnd.IntN(5) {
	case 0, 1:
		c = &own.name
		err = w.files.Rename(w.ctx, d.ino, name, d.ino, fmt.Sprintf(counterName, w.index, c.ceiling.Add(1)), 0)
	case 2, 3:
		size := c.ceiling.Add(1)
		_, err = w.files.SetAttr(w.ctx, own.file, fs.Change{Size: &size})
	default:
		f := &file{m: w.mount}
		if f.open, err = w.files.Open(w.ctx, own.file, false); err == nil {
			_, err = f.WriteAt([]byte{1}, c.ceiling.Add(1)-1)
			err = errors.Join(err, f.Close())
		}
	}
	if err == nil && !own.changed && time.Since(began) == 0 {
		w.upgraded++
	}
	own.changed = true
	if err == nil && w.index != laptop {
		c.raiseFloor(c.ceiling.Load())
	}
	return err
}
