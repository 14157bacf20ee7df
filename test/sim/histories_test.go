package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/histories"

	"golang.org/x/sys/unix"

	"lcfs/test/harness"
)

// perCluster is how many histories there are before the next cluster.
const perCluster = 50

// TestHistories compares what programs in several mounts see, while mounts and masters break, with
// every order in which their calls can have happened. LCFS_TEST_HISTORIES is how many times. They
// are numbered from the seed on; each cluster follows from the number of its first one.
func TestHistories(t *testing.T) {
	first, count := harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_HISTORIES", 100)
	if testing.Short() {
		count = min(count, perCluster)
	}
	for seed, end := first, first+count; seed < end; seed += perCluster {
		t.Run(fmt.Sprint("from ", seed), func(t *testing.T) {
			t.Logf("again with: LCFS_TEST_HISTORIES=%d scripts/test --seed %d -run=TestHistories ./test/sim",
				perCluster, seed)
			for i, h := range recordHistories(t, rand.New(rand.NewPCG(seed, 3)), min(perCluster, end-seed)) {
				if err := h.Check(fmt.Sprint("sim-", seed+uint64(i))); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// recordHistories lets histories happen in one cluster.
func recordHistories(t *testing.T, rnd *rand.Rand, count uint64) (list []*histories.History) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, rnd.Uint64(), 1+2*rnd.IntN(2), 1, 1)
		s := newSimulation(c, rnd.Uint64(), 2+rnd.IntN(7))
		if len(c.masters) > 1 {
			// until all of them vote: before, nobody takes the place of the first
			time.Sleep(time.Minute)
		}
		for i := range count {
			list = append(list, s.history(fmt.Sprint("history", i)))
			for _, w := range s.workers {
				if w.mount.ctx.Err() != nil {
					var err error
					w.mount, err = s.mountAt(w.ip)
					must(t, err)
				}
			}
		}
		for _, w := range s.workers {
			_ = w.mount.volume.Close(bg) // says again what a mount has lost that was cut off
		}
		s.stop()
	})
	return list
}

// history lets programs work in a directory of their own.
func (s *simulation) history(name string) *histories.History {
	p := &histories.Plan{Rand: s.rnd, Mounts: len(s.workers), Calls: 25, Victim: -1}
	var dirs [3]lcfs.Ino
	for i, dir := range []string{name, name + "/a", name + "/b"} {
		var err error
		dirs[i], err = s.workers[s.rnd.IntN(len(s.workers))].mount.createInode(dir, meta.TypeDir|0o755)
		must(s.T, err)
		p.Dirs[i] = uint64(dirs[i])
	}
	for _, w := range s.workers {
		_, err := w.mount.Look(name) // the kernel has found every directory that it speaks of
		must(s.T, err)
	}
	p.System = func(i int) histories.System { return &system{s.workers[i].mount, dirs} }
	pause := time.Duration(s.rnd.Int64N(int64(200 * time.Millisecond)))
	p.Pause = func(rnd *rand.Rand) {
		if rnd.IntN(2) == 0 {
			time.Sleep(time.Duration(rnd.Int64N(int64(pause + 1))))
		}
	}
	s.strike(p)
	if s.rnd.IntN(2) == 0 {
		p.Snapshot = func() (func(int) (histories.Past, error), bool) { return s.takeHistorySnapshot(name, dirs) }
	}
	s.addToTrace("%s", name)
	return histories.Run(p)
}

// strike plans what breaks during a history.
func (s *simulation) strike(p *histories.Plan) {
	worker, master := s.workers[s.rnd.IntN(len(s.workers))], s.masters[s.rnd.IntN(len(s.masters))]
	switch n := s.rnd.IntN(14); {
	case n < 2:
		p.Victim = s.rnd.IntN(len(s.workers))
		worker, silent := s.workers[p.Victim], s.rnd.IntN(2) == 0
		p.Strike = func() bool {
			s.addToTrace("mount %s dies, silently %v", worker.ip, silent)
			worker.mount.kill(silent)
			return true
		}
	case n < 4:
		p.Victim = s.rnd.IntN(len(s.workers))
		worker := s.workers[p.Victim]
		p.Strike = func() bool {
			s.isolateFor(bg, worker.ip, 10*time.Second)
			time.Sleep(time.Second) // its session may be ending
			return false
		}
	case n < 5:
		p.Strike = func() bool { s.slowDownMachine(bg, worker.ip); return false }
	case n < 7:
		p.Strike = func() bool { s.crashAndRestart(bg, master); return false }
	case n < 8 && len(s.masters) > 1:
		p.Strike = func() bool { s.isolateFor(bg, master.ip, 10*time.Second); return false }
	case n < 9:
		s.leaveAlone(p)
	case n < 10 && len(s.masters) > 1:
		p.Strike = func() bool { s.hamper(master); return false }
	case n < 12:
		rest := newPauser(p)
		p.Strike = func() bool {
			for range 4 { // nobody wants a lease for so long that the kernel may rely on them
				rest(3 * time.Second)
				time.Sleep(200 * time.Millisecond)
			}
			return false
		}
	case n < 13:
		p.Victim = s.rnd.IntN(len(s.workers))
		s.sleep(p, s.workers[p.Victim], master)
	}
}

// sleep has a mount be away for so long that the masters make a note of it, and at times
// others lead before it is back.
func (s *simulation) sleep(p *histories.Plan, w *worker, master *process) {
	rest, leads := newPauser(p), s.rnd.IntN(2) == 0
	p.Strike = func() bool {
		s.cutOff(w.ip)
		rest(16 * time.Second)
		time.Sleep(s.randomDuration(100 * time.Millisecond)) // the others go on
		if leads {
			s.crashAndRestart(bg, master)
		}
		s.addToTrace("%s is back", w.ip)
		s.net.EndCuts()
		time.Sleep(time.Second)
		return false
	}
}

// newPauser returns a function that has all programs pause.
func newPauser(p *histories.Plan) (rest func(time.Duration)) {
	var resting atomic.Bool
	work := p.Pause
	p.Pause = func(rnd *rand.Rand) {
		for work(rnd); resting.Load(); {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return func(d time.Duration) {
		resting.Store(true)
		time.Sleep(d)
		resting.Store(false)
	}
}

// leaveAlone has programs in two mounts pause while all mounts but the first are cut off. Then the
// first goes on alone, and soon the other is back, with what it remembers.
func (s *simulation) leaveAlone(p *histories.Plan) {
	p.Mounts, p.Victim = 2, 1
	rest := newPauser(p)
	p.Strike = func() bool {
		for _, w := range s.workers[1:] {
			s.cutOff(w.ip)
		}
		rest(13 * time.Second) // no session that is silent for 10 s counts as awake
		time.Sleep(s.randomDuration(time.Second))
		s.addToTrace("all are back")
		s.net.EndCuts()
		time.Sleep(time.Second)
		return false
	}
}

// hamper makes all masters but one slow: if that leads, changes take long, and others look
// meanwhile.
func (s *simulation) hamper(fast *process) {
	late := s.randomDuration(50 * time.Millisecond)
	s.addToTrace("all masters but %s are slow, by %v", fast.name, late)
	for _, m := range s.masters {
		if m != fast {
			s.net.Delay(m.ip, late)
		}
	}
	time.Sleep(s.randomDuration(5 * time.Second))
	s.net.EndDelays()
}

// TestKernelForgets has one mount look at a file until its kernel may keep what it is told, again
// and again. As soon as another mount has changed the file the first one must see it.
func TestKernelForgets(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, 1, 1, 1, 1)
		s := newSimulation(c, 1, 2)
		dir, err := s.workers[0].mount.createInode("dir", meta.TypeDir|0o755)
		must(t, err)
		_, err = s.workers[1].mount.Look("dir")
		must(t, err)
		writer, reader := &system{s.workers[0].mount, [3]lcfs.Ino{dir}}, &system{s.workers[1].mount, [3]lcfs.Ino{dir}}
		kept := 0
		for i := range 10 {
			name := fmt.Sprint("file", i)
			f, _, err := writer.Open(0, name, unix.O_CREAT|unix.O_RDWR)
			must(t, err)
			must(t, f.Close())
			for range 100 {
				_, err := reader.Stat(0, name)
				must(t, err)
				time.Sleep(30 * time.Millisecond)
			}
			if a, err := reader.lookup(0, name); err == nil && a.Trust > 0 {
				kept++
			}
			must(t, writer.Unlink(0, name))
			if _, err := reader.Stat(0, name); !errors.Is(err, unix.ENOENT) {
				t.Errorf("%s is still there: %v", name, err)
			}
		}
		if kept == 0 {
			t.Error("the kernel never kept anything")
		}
		for _, w := range s.workers {
			must(t, w.mount.volume.Close(bg))
		}
		s.stop()
	})
}
