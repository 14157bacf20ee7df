package sim

import (
	"sync"
	"time"
)

// rollBackOnlyMaster has the only master start again from a copy of its disk that was made while
// programs went on, as after a return to a snapshot of its machine. Changes that were synced since
// may be gone, with all that came after them, and nothing else. At times a mount is away, and hears
// of it last.
func rollBackOnlyMaster(s *simulation) {
	s.Helper()
	master := s.masters[0]
	old := master.dirOnDisk() + "-old"
	var working sync.WaitGroup
	for _, w := range s.workers {
		w.Doubt()
		working.Go(func() {
			for w.mount.canFlush() && w.Step() == nil {
				// A step takes next to no virtual time: without pauses, seconds write gigabytes.
				time.Sleep(time.Duration(w.rnd.ExpFloat64() * float64(20*time.Millisecond)))
			}
		})
	}
	sleepUnlessDone(bg, s.randomDuration(2*time.Second))
	s.disk.Clone(master.dirOnDisk(), old, true, 0)
	s.addToTrace("the disk of %s is copied", master.name)
	sleepUnlessDone(bg, s.randomDuration(5*time.Second))
	away := s.workers[s.rnd.IntN(len(s.workers))]
	if s.rnd.IntN(2) == 0 {
		s.cutOff(away.ip)
	}
	sleepUnlessDone(bg, s.randomDuration(time.Second))
	for _, w := range s.workers {
		w.mount.doubted.Store(true)
		w.mount.stranded.Store(true)
	}
	master.killAndRevertTo(old, true, 0)
	master.start()
	s.addToTrace("%s starts with the copy", master.name)
	sleepUnlessDone(bg, s.randomDuration(20*time.Second))
	s.endFaults(false)
	working.Wait()
	for _, w := range s.workers {
		m := w.mount
		s.eventually("synced", func() error { return m.volume.Sync(bg) }) // it says first what was lost
		m.collectSyncErrors(m.volume.RootIno())
		w.Late()
		m.stranded.Store(false)
		m.doubted.Store(false)
	}
	for i, w := range s.workers {
		for _, by := range []*worker{s.workers[(i+1)%len(s.workers)], w} {
			if err := w.Check(by.mount); err != nil {
				s.Fatalf("%s, seen from %s after the master has gone back: %v", w.ip, by.ip, err)
			}
		}
	}
	s.removeLostAndFound(s.workers[0].mount)
	s.addToTrace("what is left fits together")
}
