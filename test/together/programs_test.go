package together

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lcfs/test/harness"
	"lcfs/test/harness/signals"
)

const (
	programs     = 4         // in each volume; the brief test shares them out
	namesPerArea = 5         // of one program
	longestWrite = 400 << 10 // bytes
	longestRest  = 1500 * time.Millisecond
)

// A program works on its own files, in a directory of each area.
type program struct {
	r       *rig
	number  int
	random  *rand.Rand
	mounts  []string // each call goes to one of these
	pending *write   // nil if all bytes are synced
}

// write is a range of a file that is still open.
type write struct {
	mount, path    string
	offset, length int
	began          time.Time
}

// startPrograms lets the programs, the copiers and the series work until stop is called, or the
// test fails.
func (r *rig) startPrograms() (stop func()) {
	var running sync.WaitGroup
	over := make(chan struct{})
	count := programs
	if !isSoak() {
		count /= len(r.volumes)
	}
	for _, v := range r.volumes {
		for i := range count {
			home, other := v.Mounts[i%2], v.Mounts[1-i%2] // so the first gets leases, and loses them
			p := v.newProgram(i, home, home, home, home, other)
			v.programs = append(v.programs, p)
			for _, area := range areas {
				r.Must(os.Mkdir(filepath.Join(v.Mounts[0], p.dir(area)), 0o755))
			}
			running.Go(func() { p.work(over, fmt.Sprint("program ", i), p.step, longestRest) })
		}
		running.Go(func() { v.copier.work(over, "a copier", v.copier.step, copierRest) })
		for _, area := range areas {
			r.Must(os.Mkdir(filepath.Join(v.Mounts[0], seriesDir(area)), 0o755))
		}
		sharer := v.newProgram(seriesProgram, v.Mounts...)
		running.Go(func() { sharer.work(over, "a series", sharer.runSeries, longestRest) })
	}
	return sync.OnceFunc(func() { close(over); running.Wait() })
}

func (r *rig) newProgram(number int, mounts ...string) *program {
	stream := uint64(r.firstMount<<8 + number + 1)
	return &program{r: r, number: number, random: rand.New(rand.NewPCG(r.seed, stream)), mounts: mounts}
}

// pause runs f between the steps of the programs. These keep their unsynced bytes.
func (r *rig) pause(f func()) {
	r.steps.Lock()
	defer r.steps.Unlock()
	r.stopIfFailed()
	f()
}

// settle runs f between the steps of the programs, when these have synced and closed their files.
// The programs with signals are not in the model, so they and their files are gone meanwhile.
func (r *rig) settle(f func()) {
	wereRunning := r.signalled != nil
	if wereRunning {
		r.stopSignalled()
	}
	r.pause(func() {
		for _, v := range r.volumes {
			for _, p := range v.programs {
				r.Must(p.sync())
			}
		}
		f()
	})
	if wereRunning {
		r.startSignalled()
	}
}

func (r *rig) startSignalled() {
	for _, v := range r.volumes {
		v.signalled = signals.Start(r, "signalled", v.Mounts...)
	}
}

func (r *rig) stopSignalled() {
	for _, v := range r.volumes {
		v.signalled.BeginStop()
	}
	for _, v := range r.volumes {
		r.note("  %s", v.signalled.Stop())
		v.signalled = nil
	}
}

func (p *program) work(over <-chan struct{}, name string, step func() error, rest time.Duration) {
	for !p.r.Failed() {
		p.r.steps.RLock()
		if err := step(); err != nil {
			p.r.note("%s fails", name)
			p.r.Errorf("%s: %v", name, err)
		}
		p.r.steps.RUnlock()
		select {
		case <-over:
			return
		case <-time.After(time.Duration(p.random.Int64N(int64(rest)))):
		}
	}
}

// step syncs the last write, does something to a file, and begins the next write.
func (p *program) step() error {
	if err := p.sync(); err != nil {
		return err
	}
	if path := p.choosePath(p.chooseArea()); p.r.now().files[path] != nil {
		uses := []func(string) error{p.read, p.read, p.read, p.walk, p.truncate, p.rename, p.copy, p.remove}
		if err := uses[p.random.IntN(len(uses))](path); err != nil {
			return err
		}
	}
	path, offset := p.choosePath(p.chooseArea()), 0
	if old := p.r.now().files[path]; old != nil {
		offset = p.random.IntN(min(len(old.content), longestWrite) + 1000) // at times behind a hole
	}
	length := 1 + p.random.IntN(longestWrite)
	if p.random.IntN(3) == 0 {
		length = 1 + length/100 // the commit carries so few bytes itself
	}
	return p.write(path, offset, length)
}

func (p *program) dir(area string) string { return fmt.Sprint(area, "/program-", p.number) }

func (p *program) chooseArea() string { return areas[p.random.IntN(len(areas))] }

// choosePath favours the first names, so that old files lie between the garbage of busy ones.
func (p *program) choosePath(area string) string {
	return fmt.Sprint(p.dir(area), "/", min(int(p.random.ExpFloat64()), namesPerArea-1))
}

// chooseTarget returns another path, which at times lies across the border of a project.
func (p *program) chooseTarget(path string) string {
	area := areaOf(path)
	if p.random.IntN(4) == 0 {
		area = p.chooseArea()
	}
	for {
		if to := fmt.Sprint(p.dir(area), "/", p.random.IntN(namesPerArea)); to != path {
			return to
		}
	}
}

func (p *program) chooseMount() string { return p.mounts[p.random.IntN(len(p.mounts))] }

// write leaves its file open, for sync.
func (p *program) write(path string, offset, length int) error {
	return p.writeWith(harness.FillMixed, path, offset, length)
}

func (p *program) writeWith(fill func(*rand.Rand, []byte), path string, offset, length int) error {
	w := &write{p.chooseMount(), path, offset, length, time.Now()}
	var content []byte
	if old := p.r.now().files[path]; old != nil {
		content = old.content
	}
	content = resizedCopy(content, max(len(content), offset+length))
	data := content[offset : offset+length]
	fill(p.random, data)
	p.store(path, content)
	p.pending = w
	_, err := p.r.call("Write", Args{Path: filepath.Join(w.mount, path), Offset: offset, Data: data})
	return err
}

// resizedCopy returns a copy of content, cut or filled with zeros.
func resizedCopy(content []byte, size int) []byte {
	return slices.Concat(content[:min(size, len(content))], make([]byte, max(0, size-len(content))))
}

func (p *program) store(path string, content []byte) {
	v := newVersion(content)
	p.r.update(func(m *model) { m.files[path] = v })
}

// sync ends the pending write, and counts the copies of its bytes.
func (p *program) sync() error {
	w := p.pending
	if w == nil {
		return nil
	}
	p.pending = nil
	if _, err := p.r.call("Sync", Args{Path: filepath.Join(w.mount, w.path)}); err != nil {
		return err
	}
	return p.r.checkSynced(w)
}

func (p *program) read(path string) error {
	at := filepath.Join(p.chooseMount(), path)
	sum, err := p.r.call("Read", Args{Path: at})
	if err == nil && sum != p.r.now().files[path].sum {
		return errors.New(at + " has other bytes than were written")
	}
	return err
}

// walk lists an area, and reads the program's directory there. A far mount then prefetches the
// directories in which the other programs write.
func (p *program) walk(path string) error {
	mount, area := p.chooseMount(), areaOf(path)
	if _, err := os.ReadDir(filepath.Join(mount, area)); err != nil {
		return err
	}
	return compareTree(mount, p.dir(area), p.r.now().files)
}

func (p *program) truncate(path string) error {
	size := p.random.IntN(longestWrite)
	p.store(path, resizedCopy(p.r.now().files[path].content, size))
	_, err := p.r.call("Truncate", Args{Path: filepath.Join(p.chooseMount(), path), Offset: size})
	return err
}

func (p *program) rename(path string) error {
	mount, to := p.chooseMount(), p.chooseTarget(path)
	p.r.update(func(m *model) {
		m.files[to] = m.files[path]
		delete(m.files, path)
	})
	_, err := p.r.call("Rename", Args{Path: filepath.Join(mount, path), To: filepath.Join(mount, to)})
	return err
}

func (p *program) copy(path string) error {
	mount, to := p.chooseMount(), p.chooseTarget(path)
	p.store(to, p.r.now().files[path].content)
	_, err := p.r.call("Copy", Args{Path: filepath.Join(mount, path), To: filepath.Join(mount, to)})
	return err
}

func (p *program) remove(path string) error {
	p.r.update(func(m *model) { delete(m.files, path) })
	_, err := p.r.call("Remove", Args{Path: filepath.Join(p.chooseMount(), path)})
	return err
}
