package workload

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"lcfs/test/harness"
)

const most = 24 // names in a directory, about

// Program works in its own directory and keeps a model of that directory. It is not safe for
// concurrent use.
type Program struct {
	Mixed bool // it writes text and zeros between the random bytes

	*model
	fs     FS
	small  int // bytes of most files
	large  int // bytes of the others
	rnd    *rand.Rand
	random *rand.ChaCha8 // bytes that are nowhere else
	serial int           // of names
	syncs  int           // fsyncs that have returned
	doubts bool          // they promise nothing
}

// New returns a program that creates dir and works in it. The seed determines all its steps.
func New(fs FS, dir string, seed uint64, small, large int) *Program {
	p := &Program{model: newModel(dir, nil), fs: fs, small: small, large: large, rnd: rand.New(rand.NewPCG(seed, 0))}
	var key [32]byte
	for i := range key {
		key[i] = byte(p.rnd.Uint32())
	}
	p.random = rand.NewChaCha8(key)
	return p
}

// Wrong is a fault of the filesystem under test: the filesystem has lost or invented data.
type Wrong struct{ error }

// IsWrong reports whether err is Wrong, and not the error of a filesystem that does not answer.
func IsWrong(err error) bool {
	var w Wrong
	return errors.As(err, &w)
}

// Dir returns the program's directory.
func (p *Program) Dir() string { return p.dir }

// Syncs returns how many fsyncs have returned.
func (p *Program) Syncs() int { return p.syncs }

// Files lists the files that should exist.
func (p *Program) Files() []string {
	var names []string
	for name, f := range p.now {
		if f != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Content returns the expected content of the program's directory: the bytes of each file, and nil
// for a directory.
func (p *Program) Content() map[string][]byte {
	all := map[string][]byte{}
	for name, f := range p.now {
		if all[name] = nil; f != nil {
			all[name] = append([]byte{}, f.content()...)
		}
	}
	return all
}

// Check compares the content after a crash, seen through any mount, with the model. From then on,
// the model treats the content that Check found as durable.
func (p *Program) Check(fs FS) error {
	found, err := fs.Look(p.dir)
	if err != nil {
		return err
	}
	if err := p.checkAfterPowerCut(found); err != nil {
		return Wrong{fmt.Errorf("%s, after %d fsyncs: %w", p.dir, p.syncs, err)}
	}
	p.model, p.doubts = newModel(p.dir, found), false
	return nil
}

// Doubt voids the guarantee of fsync until the next Check, because the filesystem will go back to
// some moment after this call.
func (p *Program) Doubt() { p.doubts = true }

// Synced notes that everything is durable now.
func (p *Program) Synced() {
	p.sure = len(p.ops)
	for _, f := range p.now {
		if f != nil {
			*f = file{synced: f.content()}
		}
	}
}

// Late notes that the last change of names may have taken effect although earlier changes were
// lost. That happens if the mount was cut off for long and then continued.
func (p *Program) Late() { p.late = true }

// Run makes steps until one fails.
func (p *Program) Run() error {
	for {
		if err := p.Step(); err != nil {
			return err
		}
	}
}

// Step runs one random operation.
func (p *Program) Step() error {
	if _, ok := p.now[p.dir]; !ok {
		return p.mkdir(p.dir)
	}
	f := p.pickName(func(f *file) bool { return f != nil && f.whole == 0 })
	d := p.pickName(func(f *file) bool { return f == nil })
	do := p.rnd.IntN(14)
	switch {
	case len(p.now) > most || do == 0 && f != "":
		return p.remove()
	case f == "" || do <= 2:
		return p.create(p.newName(d), p.randomSize())
	case do <= 4: // append
		return p.write(f, len(p.now[f].content()), p.randomSize())
	case do == 5: // change in place
		if n := len(p.now[f].content()); n > 0 {
			off := p.rnd.IntN(n)
			return p.write(f, off, 1+p.rnd.IntN(min(n-off, p.small)))
		}
		return nil
	case do <= 7:
		return p.replaceByRename(f)
	case do == 8:
		return p.mkdir(p.newName(d))
	case do == 9 && d != p.dir:
		return p.rename(d, p.newName(p.dir))
	case do == 10:
		return p.rename(f, p.newName(p.dir))
	case do == 11:
		return p.checkContent(f)
	case do == 12:
		if c, ok := p.fs.(Copier); ok {
			return p.copy(c, f, p.newName(d))
		}
		return p.checkContent(f)
	default:
		return p.sync(d, nil)
	}
}

// Sync makes all names durable.
func (p *Program) Sync() error { return p.sync(p.dir, nil) }

// pickName draws one of the names that fit, "" if there is none.
func (p *Program) pickName(fits func(*file) bool) string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(p.now)) {
		if fits(p.now[name]) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return names[p.rnd.IntN(len(names))]
}

func (p *Program) newName(dir string) string {
	p.serial++
	return filepath.Join(dir, fmt.Sprint(p.serial))
}

func (p *Program) randomSize() int {
	if p.rnd.IntN(10) == 0 {
		return 1 + p.rnd.IntN(p.large)
	}
	return 1 + p.rnd.IntN(p.small)
}

func (p *Program) mkdir(name string) error {
	p.notePendingOp(op{to: name})
	return p.fs.Mkdir(name)
}

func (p *Program) rename(from, to string) error {
	p.notePendingOp(op{from: from, to: to})
	return p.fs.Rename(from, to)
}

// remove takes a file or an empty directory.
func (p *Program) remove() error {
	name := p.pickName(func(f *file) bool { return f != nil })
	for dir := range p.now {
		if p.now[dir] == nil && dir != p.dir && !slices.ContainsFunc(slices.Collect(maps.Keys(p.now)),
			func(n string) bool { return filepath.Dir(n) == dir }) {
			name = dir
		}
	}
	p.notePendingOp(op{from: name})
	return p.fs.Remove(name)
}

func (p *Program) create(name string, size int) error {
	p.notePendingOp(op{to: name, file: &file{}})
	return p.write(name, 0, size)
}

func (p *Program) copy(c Copier, from, to string) error {
	p.notePendingOp(op{to: to, file: &file{writes: []write{{data: p.now[from].content()}}}})
	return c.Copy(from, to)
}

// write writes in pieces and syncs the file, mostly.
func (p *Program) write(name string, off, size int) error {
	f, err := p.fs.Open(name, true)
	if err != nil {
		return err
	}
	model := p.now[name]
	for end := off + size; off < end && err == nil; {
		data := make([]byte, min(end-off, 1+p.rnd.IntN(1<<20)))
		if p.Mixed {
			harness.FillMixed(rand.New(p.random), data)
		} else {
			_, _ = p.random.Read(data) // never fails
		}
		model.writes = append(model.writes, write{off: off, data: data})
		_, err = f.WriteAt(data, int64(off))
		off += len(data)
	}
	if err == nil && p.rnd.IntN(4) > 0 {
		err = p.sync(name, f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		p.noteClose(model)
	}
	return err
}

// checkContent compares a file with what was written.
func (p *Program) checkContent(name string) error {
	got, err := p.fs.Read(name)
	if want := p.now[name].content(); err == nil && !bytes.Equal(got, want) {
		return Wrong{fmt.Errorf("%s: read %d bytes, want %d; the first other one is at %d", name, len(got), len(want),
			firstDifference(got, want))}
	}
	return err
}

// replaceByRename puts a new file in the place of another, as editors do.
func (p *Program) replaceByRename(name string) error {
	next := p.newName(p.dir)
	if err := p.create(next, p.randomSize()); err != nil {
		return err
	}
	p.now[next].whole = len(p.ops) + 1
	return p.rename(next, name)
}

// sync makes a file, or a directory, durable. f is it, if it is open.
func (p *Program) sync(name string, f File) error {
	if f == nil {
		var err error
		if f, err = p.fs.Open(name, false); err != nil {
			return err
		}
		defer f.Close()
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if p.syncs++; !p.doubts {
		p.noteSync(p.now[name])
	}
	return nil
}
