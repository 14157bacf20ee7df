package sim

import (
	"context"
	"os"
	"time"
)

// breakThings breaks one thing after another until ctx ends: no more chunkservers in a round than a
// cluster has to bear, one master at a time, or everything at once.
func (s *simulation) breakThings(ctx context.Context) {
	if s.rnd.IntN(2) == 0 {
		s.rekey(ctx, s.workers[s.rnd.IntN(len(s.workers))])
	}
	forgetting{s}.befall(ctx)
	for pause(ctx, s.some(time.Second)) {
		master := s.masters[s.rnd.IntN(len(s.masters))]
		victim := s.victims[s.rnd.IntN(len(s.victims))]
		i := s.rnd.IntN(len(s.workers))
		worker, other := s.workers[i], s.workers[(i+1)%len(s.workers)]
		if s.coding != nil {
			s.coding.interfere(ctx, victim)
		}
		switch n := s.rnd.IntN(100); {
		case n < 20:
			s.outage(ctx, victim)
		case n < 35:
			s.outage(ctx, master)
		case n < 43:
			s.isolate(ctx, victim.ip, 10*time.Second)
		case n < 51 && len(s.masters) > 1:
			s.isolate(ctx, master.ip, 10*time.Second)
		case n < 51: // for longer it would take the mounts for dead
			s.isolate(ctx, master.ip, time.Second)
		case n < 59:
			s.delay(ctx, victim.ip)
		case n < 69:
			s.rot(victim)
		case n < 73:
			s.isolate(ctx, worker.ip, time.Second)
		case n < 93:
			s.strand(ctx, worker, other)
		case n < 98:
			if silent := s.rnd.IntN(2) == 0; worker.mount.ctx.Err() == nil {
				s.note("mount %s dies, silently %v", worker.ip, silent)
				worker.mount.kill(silent)
			}
		default:
			s.blackout(ctx)
		}
	}
}

// some is a random duration, about d, and at most four times that.
func (s *simulation) some(d time.Duration) time.Duration {
	return time.Duration(min(4, s.rnd.ExpFloat64()) * float64(d))
}

// pause reports whether time has passed without ctx ending.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// loss is a seed for lossfs: one power cut in three loses all that was not synced, the others a
// part.
func (s *simulation) loss() uint64 { return s.rnd.Uint64() * s.rnd.Uint64N(3) }

// outage kills a process, or cuts its power, and starts it again later.
func (s *simulation) outage(ctx context.Context, p *process) {
	power := s.rnd.IntN(2) == 0
	s.note("%s is killed, power stays %v", p.name, power)
	p.kill(power, s.loss())
	s.comeBack(ctx, p)
}

// comeBack starts a process again after a while.
func (s *simulation) comeBack(ctx context.Context, p *process) {
	pause(ctx, s.some(8*time.Second))
	s.note("%s starts", p.name)
	p.start()
	select {
	case <-p.ready:
	case <-p.ended:
	case <-ctx.Done():
	}
}

// blackout cuts the power of everything at once.
func (s *simulation) blackout(ctx context.Context) {
	s.note("the power fails everywhere")
	for _, w := range s.workers {
		if w.mount.ctx.Err() == nil {
			w.mount.kill(true)
		}
	}
	for _, p := range s.processes() {
		p.host.kill(true)
	}
	for _, p := range s.processes() {
		if !p.dead {
			p.kill(false, s.loss())
		}
	}
	pause(ctx, s.some(time.Minute))
	s.note("the power is back")
	for _, p := range s.processes() {
		p.start()
	}
}

// isolate cuts a machine off for a while.
func (s *simulation) isolate(ctx context.Context, ip string, about time.Duration) {
	s.cutOff(ip)
	pause(ctx, s.some(about))
	s.note("%s is back", ip)
	s.net.set(func() { clear(s.net.cut) })
}

// rekey changes the volume's key. All mounts here may, and all that live seal again what is there,
// at once.
func (s *simulation) rekey(ctx context.Context, w *worker) {
	if w.mount.ctx.Err() != nil {
		return
	}
	// it may go on without anybody who waits
	ctx, cancel := context.WithTimeout(ctx, s.some(10*time.Second))
	defer cancel()
	s.note("%s changes the key: %v", w.ip, w.mount.volume.Rotate(ctx))
}

// strand cuts a mount off until another one has been given what this one had leases on, which ends
// its session. Its programs go on for a while with what it knows. They are taken for dead before it
// hears of the end: they would have to find out what was lost.
func (s *simulation) strand(ctx context.Context, w, other *worker) {
	if !w.mount.keeps() || !other.mount.keeps() {
		return
	}
	w.mount.doubted.Store(true)
	s.cutOff(w.ip)
	pause(ctx, s.some(2*time.Second))
	_, err := other.mount.Look(w.Dir())
	s.note("%s has looked at what %s is doing: %v", other.ip, w.ip, err)
	w.mount.stranded.Store(true)
	pause(ctx, s.some(5*time.Second))
	s.note("%s is back", w.ip)
	s.net.set(func() { clear(s.net.cut) })
}

func (s *simulation) cutOff(ip string) {
	s.note("%s is cut off", ip)
	s.net.set(func() {
		for _, other := range s.processes() {
			s.net.cut[[2]string{ip, other.ip}], s.net.cut[[2]string{other.ip, ip}] = true, true
		}
		for _, w := range s.workers {
			s.net.cut[[2]string{ip, w.ip}], s.net.cut[[2]string{w.ip, ip}] = true, true
		}
	})
}

// delay makes a machine slow for a while.
func (s *simulation) delay(ctx context.Context, ip string) {
	s.note("%s is slow", ip)
	s.net.set(func() { s.net.slow[ip] = s.some(500 * time.Millisecond) })
	pause(ctx, s.some(8*time.Second))
	s.net.set(func() { clear(s.net.slow) })
}

// rot changes a byte in each of some files on a chunkserver's disk.
func (s *simulation) rot(p *process) {
	if p.dead || !s.rots {
		return
	}
	n := 0
	for _, file := range s.chunks(p) {
		if s.rnd.IntN(2) != 0 && s.flip(file) {
			n++
		}
	}
	s.note("%d files rot on %s", n, p.name)
}

// flip changes a random byte of a file, and reports whether it could.
func (s *simulation) flip(file string) bool { return s.flipAt(file, s.rnd.Int64N) }

// flipAt is flip for the byte that offset chooses, given the file's size.
func (s *simulation) flipAt(file string, offset func(size int64) int64) bool {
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
