package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// longestFile bounds the offsets at which tenants write, in bytes.
const longestFile = 40 << 10

// tenant is a program that works in projects. Its methods hold the model's lock.
type tenant struct {
	*worker // for its mount, which it may share with another tenant
	s       *projects
	rnd     *rand.Rand
}

// runSteps makes random calls. It ends early if its mount may have lost changes, and a call fails.
func (t *tenant) runSteps(steps int) {
	t.s.model.Lock()
	defer t.s.model.Unlock()
	for range steps {
		rest := time.Duration(t.rnd.ExpFloat64() * float64(150*time.Millisecond) * float64(t.rnd.IntN(2)))
		if t.rnd.IntN(100) == 0 { // so long that the mount returns its room
			rest = time.Duration(4+t.rnd.IntN(6)) * time.Second
		}
		t.s.runUnlocked(func() { time.Sleep(rest) })
		err := t.step()
		if err != nil && t.mount.canFlush() {
			t.s.Errorf("%s: a program got: %v", t.ip, err)
		}
		if err != nil || t.s.Failed() {
			return
		}
	}
}

func (t *tenant) step() error {
	own := func(d *document) bool { return d.owner == t }
	dir := t.s.randomFolder(t.rnd, t)
	d, ok := pickRandom(t.rnd, t.s.documents, own)
	other, _ := pickRandom(t.rnd, t.s.documents, own)
	switch n := t.rnd.IntN(100); {
	case n < 14 || !ok:
		return t.create(dir)
	case n < 16:
		return t.mkdir(dir)
	case n < 26:
		return t.move(d, dir, other)
	case n < 35:
		return t.unlink(d)
	case d.open == nil:
		return t.openAndChange(d, other)
	case n < 55:
		return t.close(d)
	case n < 60:
		return t.call("fsync", d, func(ctx context.Context, v *fs.Files) error { return v.FsyncFile(ctx, *d.open) })
	}
	return t.changeContent(d, other)
}

// call makes a call for a file, or for no file if d is nil.
func (t *tenant) call(what string, d *document, f func(context.Context, *fs.Files) error) (err error) {
	m, began := t.mount, time.Now()
	t.s.runUnlocked(func() { err = m.callIfAlive(func() error { return f(m.ctx, m.files) }) })
	if d != nil {
		what += fmt.Sprint(", inode ", d.ino)
	}
	t.s.addToTrace("%s: %s: %v, after %v", t.ip, what, err, time.Since(began))
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// growWithinQuota makes a call that adds at most so much to a project. call adds the real growth to
// the model. If it leaves a part undone, it returns how much that part needs at least.
func (t *tenant) growWithinQuota(what string, in *project, most lcfs.Amount,
	call func() (lacking lcfs.Amount, err error)) error {
	growth, began := &doubt{Amount: most, in: in, by: t.mount, of: t}, time.Now()
	t.s.doubts = append(t.s.doubts, growth)
	lacking, err := call()
	if err != nil && lcfs.KindOf(err) != lcfs.Quota {
		return err
	}
	growth.ended = time.Now()
	if growth.Amount = (lcfs.Amount{}); lacking == (lcfs.Amount{}) {
		t.s.seen[what]++
		return err
	}
	if t.mount.canFlush() {
		t.s.checkQuotaRefusal(what, in, nil, lacking, t, began)
	}
	return nil
}

// noteShrink notes that the model has lost use, which the masters may still count.
func (t *tenant) noteShrink(in *project, by lcfs.Amount) *doubt {
	d := &doubt{Amount: by, in: in, by: t.mount, of: t, ended: time.Now(), lasts: journalDelay}
	t.s.doubts = append(t.s.doubts, d)
	return d
}

var oneFile, oneByte = lcfs.Amount{Files: 1}, lcfs.Amount{Bytes: 1}

// create creates an open file, with or without a name.
func (t *tenant) create(dir *folder) error {
	d, appends := &document{in: dir.in, owner: t, open: &fs.File{}}, t.rnd.IntN(6) == 0
	if t.rnd.IntN(8) > 0 {
		d.names = []name{{dir.ino, t.s.newName()}}
	}
	return t.growWithinQuota("create", dir.in, oneFile, func() (lcfs.Amount, error) {
		what := fmt.Sprint("create ", d.names, " in ", dir.ino)
		err := t.call(what, d, func(ctx context.Context, v *fs.Files) (err error) {
			if d.names == nil {
				_, *d.open, err = v.Tmpfile(ctx, dir.ino, meta.TypeFile|0o644, fs.Caller{}, appends)
			} else {
				_, *d.open, err = v.CreateFile(ctx, dir.ino, d.names[0].name, meta.TypeFile|0o644, fs.Caller{}, appends)
			}
			d.ino = d.open.Ino
			return err
		})
		if err != nil {
			return oneFile, err
		}
		t.s.documents = append(t.s.documents, d)
		return lcfs.Amount{}, nil
	})
}

// mkdir makes a directory that no other mount uses in this round, so that the mount gets its lease.
func (t *tenant) mkdir(dir *folder) error {
	f, name := &folder{in: dir.in, owner: t}, t.s.newName()
	return t.growWithinQuota("mkdir", dir.in, oneFile, func() (lcfs.Amount, error) {
		err := t.call(fmt.Sprint("mkdir ", name, " in ", dir.ino), nil, func(ctx context.Context, v *fs.Files) error {
			a, err := v.Create(ctx, dir.ino, name, meta.TypeDir|0o755, 0, fs.Caller{})
			f.ino = a.Ino
			return err
		})
		if err != nil {
			return oneFile, err
		}
		t.s.folders = append(t.s.folders, f)
		return lcfs.Amount{}, nil
	})
}

// move renames or links a file, perhaps over a name of another file. Only a rename of a file's one
// name may cross a border.
func (t *tenant) move(d *document, dir *folder, other *document) error {
	if len(d.names) == 0 {
		return nil
	}
	from, to, in, links := d.names[0], name{dir.ino, t.s.newName()}, dir.in, t.rnd.IntN(3) == 0
	replaces := !links && other != d && len(other.names) > 0 && t.rnd.IntN(2) == 0
	if replaces {
		to, in = other.names[0], other.in
	}
	joined := len(d.in.possibleBorders()) == 1 && slices.Equal(d.in.possibleBorders(), in.possibleBorders())
	crosses, weight := !links && len(d.names) == 1, lcfs.Amount{Bytes: countNonZero(d.content), Files: 1}
	growth, began := &doubt{in: in, by: t.mount, of: t}, time.Now()
	if crosses && !joined {
		growth.Amount, t.s.doubts = weight, append(t.s.doubts, growth)
	}
	err := t.call(fmt.Sprint("move ", from, " to ", to, ", link: ", links), d,
		func(ctx context.Context, v *fs.Files) (err error) {
			if links {
				_, err = v.Link(ctx, d.ino, to.dir, to.name)
				return err
			}
			return v.Rename(ctx, from.dir, from.name, to.dir, to.name, 0)
		})
	if err == nil || t.mount.canFlush() {
		growth.Amount, growth.ended = lcfs.Amount{}, time.Now()
	}
	switch {
	case lcfs.KindOf(err) == lcfs.CrossDomain && !joined && !crosses:
		t.s.seen["link across a border"]++
		return nil
	case lcfs.KindOf(err) == lcfs.Quota && !joined && crosses:
		if t.mount.canFlush() {
			t.s.checkQuotaRefusal("move", in, d.in, weight, t, began)
		}
		return nil
	case err != nil:
		return err
	case crosses && !joined:
		t.s.seen["move across a border"]++
		t.noteShrink(d.in, weight)
		d.in, d.names = in, nil
	case !slices.ContainsFunc(d.in.possibleBorders(), func(p *project) bool {
		return slices.Contains(in.possibleBorders(), p)
	}):
		return errors.New("a name has crossed a border")
	case !links:
		d.names = d.names[1:]
	}
	if d.names = append(d.names, to); replaces {
		if other.names = other.names[1:]; len(other.names) == 0 && (other.open == nil || !joined) {
			other.replaced = time.Now()
		}
		t.forgetIfUnreferenced(other)
	}
	return nil
}

// forgetIfUnreferenced takes a file out of the model if it has neither a name nor a handle.
func (t *tenant) forgetIfUnreferenced(d *document) {
	if len(d.names) > 0 || d.open != nil {
		return
	}
	t.s.documents = slices.DeleteFunc(t.s.documents, func(e *document) bool { return e == d })
	gone := t.noteShrink(d.in, lcfs.Amount{Bytes: countNonZero(d.content), Files: 1})
	if rest := time.Until(d.replaced.Add(replacedDelay)); rest > 0 {
		gone.lasts, gone.held = max(rest, journalDelay), true
	}
}

func (t *tenant) unlink(d *document) error {
	if len(d.names) == 0 {
		return nil
	}
	at := d.names[0]
	err := t.call("unlink", d, func(ctx context.Context, v *fs.Files) error { return v.Unlink(ctx, at.dir, at.name) })
	if err == nil {
		d.names = d.names[1:]
		t.forgetIfUnreferenced(d)
	}
	return err
}

func (t *tenant) close(d *document) error {
	err := t.call("close", d, func(ctx context.Context, v *fs.Files) error {
		defer v.Release(d.ino)
		return v.FlushFile(ctx, *d.open)
	})
	if err == nil {
		d.open = nil
		t.forgetIfUnreferenced(d)
	}
	return err
}

func (t *tenant) openAndChange(d, other *document) error {
	f, appends := &fs.File{}, len(d.content) < longestFile && t.rnd.IntN(6) == 0
	err := t.call("open", d, func(ctx context.Context, v *fs.Files) (err error) {
		*f, err = v.Open(ctx, d.ino, appends)
		return err
	})
	if err != nil {
		return err
	}
	d.open = f
	return t.changeContent(d, other)
}

// changeContent changes the content of an open file.
func (t *tenant) changeContent(d, other *document) error {
	off, length := t.rnd.Int64N(longestFile)*t.rnd.Int64N(2), 1+t.rnd.Int64N(longestFile/2)
	var err error
	switch n := t.rnd.IntN(10); {
	case n < 6:
		return t.write(d, off, length)
	case n < 8:
		return t.clone(other, d, off)
	case n < 9:
		err = t.call(fmt.Sprint("truncate to ", off), d, func(ctx context.Context, v *fs.Files) error {
			_, err := v.SetAttr(ctx, d.ino, fs.Change{Size: &off})
			return err
		})
		if err == nil {
			t.writeToModel(d, off, make([]byte, max(0, int64(len(d.content))-off)))
			d.content = d.content[:off]
		}
	default:
		err = t.call(fmt.Sprint("punch ", length, " at ", off), d, func(ctx context.Context, v *fs.Files) error {
			return v.Allocate(ctx, d.ino, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE,
				lcfs.Range{Off: off, Len: length})
		})
		if size := int64(len(d.content)); err == nil && off < size {
			t.writeToModel(d, off, make([]byte, min(length, size-off)))
		}
	}
	return err
}

// writeToModel changes the model of a file.
func (t *tenant) writeToModel(d *document, off int64, p []byte) {
	d.content = append(d.content, make([]byte, max(0, int(off)+len(p)-len(d.content)))...)
	var lost int64
	for i, b := range p {
		if b == 0 && d.content[int(off)+i] != 0 {
			lost++
		}
	}
	if copy(d.content[off:], p); lost > 0 {
		t.noteShrink(d.in, lcfs.Amount{Bytes: lost})
	}
}

// write may stop only at a hole, and only if the rest does not fit. It may fail only if no byte
// fits.
func (t *tenant) write(d *document, off, length int64) error {
	if d.open.Append {
		off = int64(len(d.content))
	}
	p, n := bytes.Repeat([]byte{byte(1 + t.rnd.IntN(255))}, int(length)), 0
	return t.growWithinQuota("write", d.in, lcfs.Amount{Bytes: length}, func() (lcfs.Amount, error) {
		err := t.call(fmt.Sprint("write ", length, " at ", off), d, func(ctx context.Context, v *fs.Files) (err error) {
			n, err = v.WriteSome(ctx, *d.open, off, p)
			return err
		})
		if n > 0 {
			t.writeToModel(d, off, p[:n])
		}
		rest := d.content[min(int(off)+n, len(d.content)):min(int(off)+len(p), len(d.content))]
		switch {
		case n == len(p) || err != nil && lcfs.KindOf(err) != lcfs.Quota:
			return lcfs.Amount{}, err
		case len(rest) > 0 && rest[0] != 0:
			return oneByte, fmt.Errorf("a write to inode %d has stopped after %d bytes, at a stored one", d.ino, n)
		case err == nil:
			return lcfs.Amount{Bytes: length - int64(n) - countNonZero(rest)}, nil
		}
		return oneByte, err
	})
}

// clone shares the bytes of a file with another one, in any project.
func (t *tenant) clone(from, to *document, at int64) error {
	if from == to || len(from.content) == 0 || to.open.Append {
		return nil
	}
	var n int64
	return t.growWithinQuota("clone", to.in, lcfs.Amount{Bytes: countNonZero(from.content)}, func() (lcfs.Amount, error) {
		err := t.call(fmt.Sprint("clone ", from.ino, " at ", at), to, func(ctx context.Context, v *fs.Files) error {
			a, err := v.GetAttr(ctx, from.ino)
			if err == nil {
				n, err = v.Copy(ctx, fs.Source{Ino: a.Ino, FID: a.FID}, 0, *to.open, at, int64(len(from.content)))
			}
			return err
		})
		if n > 0 {
			t.writeToModel(to, at, from.content[:n])
		}
		if lcfs.KindOf(err) == lcfs.Unsupported || n == int64(len(from.content)) {
			return lcfs.Amount{}, nil
		}
		return oneByte, err
	})
}
