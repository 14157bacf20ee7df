package sim

import (
	"context"
	"os"
	"time"
)

// injectFaults breaks one thing after another until ctx ends: no more chunkservers in a round than
// a cluster has to bear, one master at a time, or everything at once. Masters also swap their
// addresses.
func (s *simulation) injectFaults(ctx context.Context) {
	if s.rnd.IntN(2) == 0 {
		s.rekey(ctx, s.workers[s.rnd.IntN(len(s.workers))])
	}
	rollbacks{s}.maybeRollBack(ctx)
	defer s.endHeldMoves()
	for s.holdMoves(s.victims); sleepUnlessDone(ctx, s.randomDuration(time.Second)); s.holdMoves(s.victims) {
		s.maybeSwapAddresses(ctx)
		master := s.masters[s.rnd.IntN(len(s.masters))]
		victim := s.victims[s.rnd.IntN(len(s.victims))]
		i := s.rnd.IntN(len(s.workers))
		worker, other := s.workers[i], s.workers[(i+1)%len(s.workers)]
		if s.coding != nil {
			s.coding.injectCodingFaults(ctx, victim)
		}
		if s.neighbours != nil {
			s.neighbours.injectFault(ctx, victim)
		}
		s.damageCache()
		s.changeCompression(ctx, worker.mount, worker.mount.volume.RootIno())
		switch n := s.rnd.IntN(100); {
		case n < 20:
			s.crashAndRestart(ctx, victim)
		case n < 35:
			s.crashAndRestart(ctx, master)
		case n < 43:
			s.isolateFor(ctx, victim.ip, 10*time.Second)
		case n < 51 && len(s.masters) > 1:
			s.isolateFor(ctx, master.ip, 10*time.Second)
		case n < 51: // for longer it would take the mounts for dead
			s.isolateFor(ctx, master.ip, time.Second)
		case n < 59:
			s.slowDownMachine(ctx, victim.ip)
		case n < 69:
			s.corruptFiles(victim)
		case n < 73:
			s.isolateFor(ctx, worker.ip, time.Second)
		case n < 93:
			s.isolateUntilSessionEnds(ctx, worker, other)
		case n < 98:
			if silent := s.rnd.IntN(2) == 0; worker.mount.ctx.Err() == nil {
				s.addToTrace("mount %s dies, silently %v", worker.ip, silent)
				worker.mount.kill(silent)
			}
		default:
			s.cutAllPower(ctx)
		}
	}
}

// randomDuration is a random duration, about d, and at most four times that.
func (s *simulation) randomDuration(d time.Duration) time.Duration {
	return time.Duration(min(4, s.rnd.ExpFloat64()) * float64(d))
}

// sleepUnlessDone reports whether time has passed without ctx ending.
func sleepUnlessDone(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// lossSeed is a seed for lossfs: one power cut in three loses all that was not synced, the others a
// part.
func (s *simulation) lossSeed() uint64 { return s.rnd.Uint64() * s.rnd.Uint64N(3) }

// crashAndRestart kills a process, or cuts its power, and starts it again later.
func (s *simulation) crashAndRestart(ctx context.Context, p *process) {
	if !s.killInMove(p) {
		powerStays := s.rnd.IntN(2) == 0
		s.addToTrace("%s is killed, power stays %v", p.name, powerStays)
		p.kill(powerStays, s.lossSeed())
	}
	s.restartLater(ctx, p)
}

// restartLater starts a process again after a while.
func (s *simulation) restartLater(ctx context.Context, p *process) {
	sleepUnlessDone(ctx, s.randomDuration(8*time.Second))
	s.addToTrace("%s starts", p.name)
	p.start()
	select {
	case <-p.ready:
	case <-p.ended:
	case <-ctx.Done():
	}
}

// cutAllPower cuts the power of all machines at once.
func (s *simulation) cutAllPower(ctx context.Context) {
	s.addToTrace("the power fails everywhere")
	for _, w := range s.workers {
		if w.mount.ctx.Err() == nil {
			w.mount.kill(true)
		}
	}
	for _, p := range s.processes() {
		p.host.Kill(true)
	}
	for _, p := range s.processes() {
		if !p.dead {
			p.kill(false, s.lossSeed())
		}
	}
	sleepUnlessDone(ctx, s.randomDuration(time.Minute))
	s.addToTrace("the power is back")
	for _, p := range s.processes() {
		p.start()
	}
}

// isolateFor cuts a machine off for a while.
func (s *simulation) isolateFor(ctx context.Context, ip string, about time.Duration) {
	s.cutOff(ip)
	sleepUnlessDone(ctx, s.randomDuration(about))
	s.addToTrace("%s is back", ip)
	s.net.EndCuts()
}

// rekey changes the volume's key. All mounts here may, and all that live seal again what is there,
// at once.
func (s *simulation) rekey(ctx context.Context, w *worker) {
	if w.mount.ctx.Err() != nil {
		return
	}
	// it may go on without anybody who waits
	ctx, cancel := context.WithTimeout(ctx, s.randomDuration(10*time.Second))
	defer cancel()
	s.addToTrace("%s changes the key: %v", w.ip, w.mount.volume.Rotate(ctx))
}

// isolateUntilSessionEnds cuts a mount off until another one has been given what this one had
// leases on, which ends its session. Its programs go on for a while with what it knows. They are
// taken for dead before it hears of the end: they would have to find out what was lost.
func (s *simulation) isolateUntilSessionEnds(ctx context.Context, w, other *worker) {
	if !w.mount.canFlush() || !other.mount.canFlush() {
		return
	}
	w.mount.doubted.Store(true)
	s.cutOff(w.ip)
	sleepUnlessDone(ctx, s.randomDuration(2*time.Second))
	_, err := other.mount.Look(w.Dir())
	s.addToTrace("%s has looked at what %s is doing: %v", other.ip, w.ip, err)
	w.mount.stranded.Store(true)
	sleepUnlessDone(ctx, s.randomDuration(5*time.Second))
	s.addToTrace("%s is back", w.ip)
	s.net.EndCuts()
}

func (s *simulation) cutOff(ip string) {
	s.addToTrace("%s is cut off", ip)
	var others []string
	for _, other := range s.processes() {
		others = append(others, other.ip)
	}
	for _, w := range s.workers {
		others = append(others, w.ip)
	}
	s.net.Cut(ip, others...)
}

// slowDownMachine makes a machine slow for a while.
func (s *simulation) slowDownMachine(ctx context.Context, ip string) {
	s.addToTrace("%s is slow", ip)
	s.net.Delay(ip, s.randomDuration(500*time.Millisecond))
	sleepUnlessDone(ctx, s.randomDuration(8*time.Second))
	s.net.EndDelays()
}

// corruptFiles changes a byte in each of some files on a chunkserver's disk.
func (s *simulation) corruptFiles(p *process) {
	if p.dead || !s.rots {
		return
	}
	n := 0
	for _, file := range s.replicaFiles(p) {
		if s.rnd.IntN(2) != 0 && s.flipRandomByte(file) {
			n++
		}
	}
	s.addToTrace("%d files rot on %s", n, p.name)
}

// flipRandomByte changes a random byte of a file, and reports whether it could.
func (s *simulation) flipRandomByte(file string) bool { return s.flipByteAt(file, s.rnd.Int64N) }

// flipByteAt is flipRandomByte for the byte that offset chooses, given the file's size.
func (s *simulation) flipByteAt(file string, offset func(size int64) int64) bool {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return false // removed meanwhile
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false
	}
	b, at := make([]byte, 1), offset(info.Size())
	if _, err := f.ReadAt(b, at); err != nil {
		return false
	}
	_, err = f.WriteAt([]byte{b[0] ^ 1}, at)
	must(s.T, err)
	return true
}
