package sim

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"lcfs/test/harness"
	"lcfs/test/harness/workload"
)

// simulation is a cluster with programs in its mounts, and what befalls them.
type simulation struct {
	*cluster
	rnd        *rand.Rand // of what befalls them, for one goroutine
	began      time.Time
	workers    []*worker
	victims    []*process // chunkservers that are hit in this round
	moments    *moments
	neighbours *neighbours // nil if only the main volume is used
	coding     *coding     // nil if all replicas stay whole
	cutMoves   int         // moves in which their server was killed
	swapRnd    *rand.Rand  // of addresses.go, so that its draws shift no other fault of a seed
	swaps      int         // how often masters have swapped their addresses

	compression   harness.Compression // "" is off
	hasCompressed bool                // a round has left compressed extents

	mu     sync.Mutex
	trace  []string           // guarded by mu
	shared map[string]*shared // by name; guarded by mu
	lines  []*line            // in the order in which they were written; guarded by mu
	serial int                // of the last line; guarded by mu
}

// worker is a program in a mount of its own.
type worker struct {
	*workload.Program
	rnd   *rand.Rand
	ip    string
	mount *mount
}

// addToTrace adds a line to the trace.
func (s *simulation) addToTrace(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := fmt.Sprintf("%10.3fs  ", time.Since(s.began).Seconds()) + fmt.Sprintf(format, args...)
	s.trace = append(s.trace, line)
	s.log.Warn("simulation " + line)
}

// traceDigest reports whether two runs went the same way.
func (s *simulation) traceDigest() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := fnv.New64a()
	for _, line := range s.trace {
		fmt.Fprintln(h, line)
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

func newSimulation(c *cluster, seed uint64, programs int) *simulation {
	s := &simulation{cluster: c, rnd: rand.New(rand.NewPCG(seed, 2)), began: time.Now(), shared: map[string]*shared{}}
	s.swapRnd = rand.New(rand.NewPCG(seed, 50))
	s.moments = &moments{simulation: s}
	c.Cleanup(func() {
		if c.Failed() {
			c.Log("what happened:\n" + strings.Join(s.trace, "\n"))
		}
	})
	for i := range programs {
		w := &worker{ip: fmt.Sprintf("10.0.3.%d", i+1), rnd: rand.New(rand.NewPCG(seed, uint64(100+i)))}
		var err error
		w.mount, err = c.mountAt(w.ip)
		must(c.T, err)
		w.Program = workload.New(w, fmt.Sprint("program", i), w.rnd.Uint64(), 8<<10, 300<<10)
		s.workers = append(s.workers, w)
	}
	if programs > 0 {
		f, err := s.workers[0].Open(appendix, true)
		must(c.T, err)
		must(c.T, f.Close())
	}
	return s
}

// Mkdir and the following methods pass the program's calls to its current mount.
func (w *worker) Mkdir(name string) error                    { return w.mount.Mkdir(name) }
func (w *worker) Rename(from, to string) error               { return w.mount.Rename(from, to) }
func (w *worker) Remove(name string) error                   { return w.mount.Remove(name) }
func (w *worker) Copy(from, to string) error                 { return w.mount.Copy(from, to) }
func (w *worker) Read(name string) ([]byte, error)           { return w.mount.Read(name) }
func (w *worker) Look(dir string) (map[string][]byte, error) { return w.mount.Look(dir) }
func (w *worker) Open(name string, write bool) (workload.File, error) {
	return w.mount.Open(name, write)
}

// runRound lets the programs work while things break, and looks whether all is there: first, at
// times, without the servers that were hit, or after a power cut, then on every disk.
func (s *simulation) runRound(steps int) {
	s.Helper()
	if s.coding != nil {
		s.coding.prepareRound()
	}
	clear(s.shared)
	s.chooseVictims()
	ctx, cancel := context.WithCancel(bg)
	var working, breaking sync.WaitGroup
	busy := s.workers
	if s.rnd.IntN(2) == 0 { // a mount that works alone answers before the masters do
		i := s.rnd.IntN(len(busy))
		busy = busy[i : i+1]
	}
	for _, w := range busy {
		working.Go(func() { s.runProgram(w, steps) })
	}
	if s.coding != nil {
		s.coding.readArchive(&working, busy[0])
	}
	if s.neighbours != nil {
		s.neighbours.startRound(&working, steps)
	}
	breaking.Go(func() { s.injectFaults(ctx) })
	working.Wait()
	cancel()
	breaking.Wait()
	without := false
	switch s.rnd.IntN(3) {
	case 0:
		without = true
	case 1:
		s.cutAllPower(bg)
	}
	s.endFaults(without)
	s.checkAllFiles()
	if s.neighbours != nil {
		s.neighbours.checkFiles()
	}
	if without {
		s.endFaults(false)
	}
	s.awaitVerifiedReplicas()
}

// chooseVictims chooses as many chunkservers as the cluster may lose.
func (s *simulation) chooseVictims() {
	s.victims = nil
	for _, i := range s.rnd.Perm(len(s.servers))[:s.replicas-1] {
		s.victims = append(s.victims, s.servers[i])
	}
}

// checkAllFiles compares what there is with what has to be there, seen from another mount, and
// then from the program's own.
func (s *simulation) checkAllFiles() {
	s.Helper()
	for _, w := range s.workers {
		switch m := w.mount; {
		case m.ctx.Err() != nil:
			if m.doubted.Load() { // it died before it could say what was lost
				w.Late()
			}
			var err error
			w.mount, err = s.mountAt(w.ip)
			must(s.T, err)
		case m.doubted.Load():
			// first it says what was lost
			s.eventually("synced", func() error { return m.volume.Sync(bg) })
			m.collectSyncErrors(m.volume.RootIno())
			w.Late()
			m.stranded.Store(false)
			s.checkKeptOrSalvaged(w)
			m.doubted.Store(false)
		default:
			must(s.T, m.volume.Sync(bg))
			w.Synced()
			s.forEachLine(func(l *line) { l.synced = l.synced || l.by == m })
		}
	}
	for i, w := range s.workers {
		for _, by := range []*worker{s.workers[(i+1)%len(s.workers)], w} {
			if err := w.Check(by.mount); err != nil {
				s.Fatalf("%s, seen from %s: %v", w.ip, by.ip, err)
			}
			s.checkLines(by.mount)
		}
	}
	if s.coding != nil {
		s.coding.readAll()
	}
	s.removeLostAndFound(s.workers[0].mount)
	s.noteCompressed(s.workers[0].mount)
	s.moments.checkSnapshots(s.workers[s.rnd.IntN(len(s.workers))].mount)
	s.addToTrace("all is there")
}

// runProgram lets a program go on until its mount dies. That may be in the very moment in
// which an fsync has returned.
func (s *simulation) runProgram(w *worker, steps int) {
	last := w.rnd.IntN(2 * steps)
	for i := range steps {
		time.Sleep(time.Duration(w.rnd.ExpFloat64() * float64(100*time.Millisecond)))
		var err error
		switch w.rnd.IntN(8) {
		case 0, 1:
			err = s.contendForName(w)
		case 2:
			err = s.addLines(w)
		case 3:
			if w.rnd.IntN(3) == 0 {
				s.moments.takeSnapshot(w)
			}
		default:
			err = w.Step()
		}
		if err == nil && i >= last && w.Syncs() > 0 {
			if err = w.Sync(); err == nil {
				s.addToTrace("mount %s dies after an fsync", w.ip)
				w.mount.kill(true)
				return
			}
		}
		if workload.IsWrong(err) || err != nil && w.mount.canFlush() {
			s.Errorf("%s: a program got: %v", w.ip, err)
		}
		if err != nil {
			return
		}
	}
}

// endFaults has everything run and reach one another again, but for the victims if they are to be
// left out.
func (s *simulation) endFaults(without bool) {
	s.Helper()
	s.net.EndCuts()
	s.net.EndDelays()
	for _, p := range s.processes() {
		switch out := without && slices.Contains(s.victims, p); {
		case out && !p.dead:
			p.kill(false, 0)
		case !out && p.dead:
			p.start()
		}
	}
	for _, p := range s.processes() {
		if !p.dead {
			p.awaitServing()
		}
	}
	time.Sleep(time.Minute) // what dead mounts had sent has arrived or never will
}
